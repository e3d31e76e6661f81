/**
 * The SQL store on Postgres, which the nodes of a multi-host cluster share.
 *
 * Invariants:
 * - Every call ends with a result or a timeout. A write without a response fails with `unknown_outcome`. A read without a
 *   response, or a call that was never sent, fails with `database_failed`.
 * - Each operation that locks out other nodes is a single statement (`schema.ts`), so no lock is held while the server waits
 *   for a node.
 * - With synchronous replication, `readLog` never returns a row that the standbys do not have.
 */

import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { assert } from "../../../lib/assert.ts";
import type { Clock } from "../../../lib/clock.ts";
import { type Random, randomBelow } from "../../../lib/random.ts";
import type {
  BatchInsert,
  BatchOutcome,
  Heartbeat,
  ImportPart,
  Lease,
  LogPage,
  LogRow,
  Presence,
  SnapshotHead,
  SnapshotRow,
  SnapshotWrite,
  SqlStore,
} from "../sql-store.ts";
import { HEARTBEAT_LOAD_BYTES_MAX, LOG_PAGE_BYTES } from "../sqlite/limits.ts";
import { AdaptiveTimeout } from "./adaptive-timeout.ts";
import { formatPostgresLocation, type PostgresConfig } from "./config.ts";
import type { PostgresOperation } from "./errors.ts";
import { PostgresListener } from "./notify-listener.ts";
import { PostgresPool } from "./pool.ts";
import {
  createPostgresSecret,
  POSTGRES_WAITS_FOR_STANDBY,
  preparePostgresSchema,
  readPostgresSchema,
  readPostgresSecret,
} from "./schema.ts";
import type { PostgresParameter, PostgresSession, PostgresTransaction, TransactionKind } from "./session.ts";
import { importIntoPostgres, readPostgresSnapshot, writePostgresSnapshot } from "./snapshot.ts";
import { readStandbys, type Standbys } from "./standbys.ts";
import { arrayLiteral, integer } from "./values.ts";

/** Log rows deleted per statement. */
export const POSTGRES_TRUNCATE_ROWS = 10_000;

/** Presence keys are drawn below this, so that they are exact in JSON. */
const PRESENCE_KEY_BOUND = 2 ** 52;

export interface PostgresStoreOptions {
  readonly config: PostgresConfig;
  readonly clock: Clock;
  readonly random: Random;
  /** Called once if a server is found that may lose committed data. */
  readonly onWarning?: (message: string) => void;
}

interface InsertColumns {
  readonly outcome: "inserted" | "exists" | "victim_alive";
  readonly at_index: number | null;
  readonly inserted_ms: number | null;
  readonly found_row_id: string | null;
  /** 1-based position in the list of fences. */
  readonly alive_victim: number | null;
  readonly previous_row_id: string | null;
}

interface PageColumns {
  readonly waits_for_standby: boolean;
  readonly head: number;
  readonly first: number | null;
  readonly previous_row_id: string | null;
  /** Null if the page is empty, as are the columns below. */
  readonly log_index: number | null;
  readonly at_ms: number;
  readonly row_id: string;
  readonly node_id: number;
  readonly node_epoch: number;
  readonly batch: number;
  readonly payload: Uint8Array;
}

interface LeaseColumns {
  readonly held: boolean;
  readonly holder_id: number | null;
  readonly holder_epoch: number | null;
  readonly lease_term: number;
  readonly expires_ms: number;
}

interface HeartbeatColumns {
  readonly node_id: number;
  readonly node_epoch: number;
  readonly counter: number;
  readonly applied_index: number;
  readonly recovering_node_id: number | null;
  readonly recovering_node_epoch: number | null;
  readonly load: string;
  readonly is_marked: boolean;
}

export class PostgresStore implements SqlStore {
  readonly description: string;
  readonly presence: Presence;
  readonly #pool: PostgresPool;
  /** A dedicated pool for heartbeats. Queued after slow calls, a heartbeat could be so late that the node gets fenced. */
  readonly #heartbeatPool: PostgresPool;
  readonly #heartbeatTimeout = new AdaptiveTimeout();
  readonly #fenceTimeout = new AdaptiveTimeout();
  readonly #clock: Clock;
  readonly #listener: PostgresListener;
  readonly #subscribers = new Set<() => void>();
  readonly #onWarning: (message: string) => void;
  #hasWarned = false;
  /**
   * A lower bound on the log's first index. Scans start here to skip truncated rows, which any open transaction keeps from
   * being vacuumed.
   */
  #first = 1;
  /** The index of this store's latest insert, used to ignore its own notification. */
  #insertedIndex = 0;

  constructor(options: PostgresStoreOptions) {
    const { clock, random } = options;
    this.presence = { key: randomBelow(random, PRESENCE_KEY_BOUND), isHeld: (key) => this.#isPresenceHeld(key) };
    // Every connection holds the key, because any single one is closed when its query times out.
    const config: PostgresConfig = { ...options.config, presenceKey: this.presence.key };
    this.description = formatPostgresLocation(config);
    this.#clock = clock;
    this.#onWarning = options.onWarning ?? (() => undefined);
    const onSession = (session: PostgresSession) => this.#warnIfNotDurable(session);
    this.#pool = new PostgresPool({ config, clock, onSession });
    this.#heartbeatPool = new PostgresPool({ config: { ...config, connectionsMax: 1 }, clock, onSession });
    const onAppended = (index: number | null) => {
      if (index === null || index !== this.#insertedIndex) for (const wake of this.#subscribers) wake();
    };
    this.#listener = new PostgresListener({ config, clock, random, onAppended });
  }

  async open(clusterIdentity: string): Promise<{ readonly clusterIdentity: string }> {
    const identity = await this.#transact("open", "write", (transaction) => preparePostgresSchema(transaction, clusterIdentity));
    return { clusterIdentity: identity };
  }

  /** Returns null if no cluster has used the database. Creates nothing. */
  async schemaVersion(): Promise<number | null> {
    return (await this.#transact("schemaVersion", "read", readPostgresSchema))?.version ?? null;
  }

  /** Returns the 32 hex digits chosen when the schema was created, or null if no cluster has used the database. */
  async clusterIdentity(): Promise<string | null> {
    return (await this.#transact("clusterIdentity", "read", readPostgresSchema))?.clusterIdentity ?? null;
  }

  standbys(): Promise<Standbys> {
    return this.#pool.run({ name: "standbys", mayCommit: false }, readStandbys);
  }

  async clusterSecret(fresh: string): Promise<string> {
    const stored = await this.#transact("clusterSecret", "read", readPostgresSecret);
    return stored ?? this.#transact("clusterSecret", "write", (transaction) => createPostgresSecret(transaction, fresh));
  }

  async nowMs(): Promise<number> {
    return (await this.#readOne<{ now_ms: number }>("nowMs", "SELECT pico.now_ms() AS now_ms")).now_ms;
  }

  async checkWrites(): Promise<void> {
    await this.#write("checkWrites", "UPDATE pico.lease SET term = term");
  }

  async insertBatch(insert: BatchInsert): Promise<BatchOutcome> {
    const { rowId, proposer, batch, payload, fences } = insert;
    const parameters = [
      rowId,
      ...nameParameters(proposer),
      integer(batch),
      payload,
      arrayLiteral(fences.map(({ victim }) => victim.nodeId)),
      arrayLiteral(fences.map(({ victim }) => victim.nodeEpoch)),
      arrayLiteral(fences.map(({ counter }) => counter)),
    ];
    const isFence = fences.length > 0;
    const [row] = isFence
      ? await this.#writeUrgent<InsertColumns>(this.#pool, this.#fenceTimeout, "insertBatch", INSERT, parameters)
      : await this.#write<InsertColumns>("insertBatch", INSERT, parameters);
    assert(row !== undefined, "an insert returns one row");
    const outcome = toOutcome(row, insert);
    if (outcome.inserted) {
      this.#insertedIndex = outcome.index;
      // Deferred, so that a listener that throws cannot fail a successful insert.
      for (const wake of this.#subscribers) queueMicrotask(wake);
    }
    return outcome;
  }

  async readLog(after: number, limit: number): Promise<LogPage> {
    const parameters = [integer(after), integer(limit), LOG_PAGE_BYTES, integer(this.#first)];
    const operation: PostgresOperation = { name: "readLog", mayCommit: false };
    const rows = await this.#pool.run(operation, async (session) => {
      const page = await session.query<PageColumns>(operation, SELECT_PAGE, parameters);
      // Use the same session, so that the wait happens on the server that returned the rows.
      if (page[0]?.waits_for_standby && page[0].log_index !== null) await session.query(operation, AWAIT_STANDBYS);
      return page;
    });
    const [bounds] = rows;
    assert(bounds !== undefined, "a page query returns the log bounds");
    const { head } = bounds;
    const first = bounds.first ?? head + 1;
    this.#first = Math.max(this.#first, first);
    return { rows: rows.flatMap(toLogRow), previousRowId: bounds.previous_row_id, first, head };
  }

  async rowIdAt(index: number): Promise<string | null> {
    const [row] = await this.#read<{ row_id: string }>("rowIdAt", "SELECT row_id FROM pico.log WHERE log_index = $1", [integer(index)]);
    return row?.row_id ?? null;
  }

  readSnapshot(onRows: (rows: readonly SnapshotRow[], head: SnapshotHead) => void | Promise<void>): Promise<SnapshotHead> {
    return this.#transact("readSnapshot", "read", (transaction) => readPostgresSnapshot(transaction, onRows));
  }

  writeSnapshot(write: SnapshotWrite): Promise<boolean> {
    return this.#transact("writeSnapshot", "write", (transaction) => writePostgresSnapshot(transaction, write));
  }

  importPart(part: ImportPart): Promise<void> {
    return this.#transact("importPart", "write", (transaction) => importIntoPostgres(transaction, part));
  }

  async truncateLog(upTo: number, olderThanMs: number): Promise<number> {
    let total = 0;
    // Delete in chunks that each finish within the timeout. The log is valid after every chunk.
    for (let removed = POSTGRES_TRUNCATE_ROWS; removed === POSTGRES_TRUNCATE_ROWS; total += removed) {
      const parameters = [integer(upTo), integer(olderThanMs), integer(this.#first)];
      const [row] = await this.#write<{ removed: number; last: number | null }>("truncateLog", TRUNCATE_CHUNK, parameters);
      removed = row?.removed ?? 0;
      this.#first = Math.max(this.#first, (row?.last ?? 0) + 1);
    }
    return total;
  }

  async acquireLease(holder: RegistrationName, ttlMs: number): Promise<Lease> {
    const [row] = await this.#write<LeaseColumns>("acquireLease", "SELECT * FROM pico.acquire_lease($1, $2, $3)", [
      ...nameParameters(holder),
      integer(ttlMs),
    ]);
    assert(row !== undefined, "the lease row exists");
    return {
      held: row.held,
      holder: toRegistration(row.holder_id, row.holder_epoch),
      term: row.lease_term,
      expiresAtMs: row.expires_ms,
    };
  }

  async releaseLease(holder: RegistrationName): Promise<void> {
    await this.#write(
      "releaseLease",
      "UPDATE pico.lease SET node_id = NULL, node_epoch = NULL, expires_at_ms = 0 WHERE node_id = $1 AND node_epoch = $2",
      nameParameters(holder),
    );
  }

  async heartbeat(beat: Omit<Heartbeat, "isMarked">): Promise<{ readonly refused: boolean; readonly nowMs: number }> {
    assert(beat.counter >= 1, "heartbeats count from 1");
    assert(Buffer.byteLength(beat.load) <= HEARTBEAT_LOAD_BYTES_MAX, `load stats are at most ${HEARTBEAT_LOAD_BYTES_MAX} bytes`);
    const parameters = [
      ...nameParameters(beat.registration),
      integer(beat.counter),
      integer(beat.appliedIndex),
      ...(beat.recovering === null ? [null, null] : nameParameters(beat.recovering)),
      beat.load,
    ];
    const [row] = await this.#writeUrgent<{ refused: boolean; beat_ms: number }>(
      this.#heartbeatPool,
      this.#heartbeatTimeout,
      "heartbeat",
      HEARTBEAT,
      parameters,
    );
    assert(row !== undefined, "a heartbeat returns one row");
    return { refused: row.refused, nowMs: row.beat_ms };
  }

  async readHeartbeats(): Promise<readonly Heartbeat[]> {
    const rows = await this.#read<HeartbeatColumns>(
      "readHeartbeats",
      `SELECT node_id, node_epoch, counter, applied_index, recovering_node_id, recovering_node_epoch, load, is_marked
       FROM pico.heartbeats WHERE NOT is_removed ORDER BY node_id, node_epoch`,
    );
    return rows.map(toHeartbeat);
  }

  async removeHeartbeat(registration: RegistrationName): Promise<void> {
    await this.#write("removeHeartbeat", "SELECT pico.remove_heartbeat($1, $2)", nameParameters(registration));
  }

  /** The first subscription opens the LISTEN connection. */
  onAppended(wake: () => void): () => void {
    // Wrap the callback, so that subscribing the same function twice creates two subscriptions.
    const entry = () => wake();
    this.#subscribers.add(entry);
    this.#listener.start();
    return () => this.#subscribers.delete(entry);
  }

  /** Waits for calls in flight and closes the connections. */
  async close(): Promise<void> {
    this.#subscribers.clear();
    await Promise.all([this.#listener.stop(), this.#pool.close(), this.#heartbeatPool.close()]);
  }

  /**
   * The exclusive lock is granted only if no session holds the shared one, and ends with the statement. A statement with parameters
   * would hold it until the server gets a further message, so a frozen caller could keep the key's owner from reconnecting.
   */
  async #isPresenceHeld(key: number): Promise<boolean> {
    const text = `SELECT pg_try_advisory_xact_lock(${integer(key)}) AS is_free`;
    const row = await this.#readOne<{ is_free: boolean }>("isPresenceHeld", text);
    return !row.is_free;
  }

  #read<Row>(name: string, text: string, parameters: readonly PostgresParameter[] = []): Promise<readonly Row[]> {
    return this.#query<Row>({ name, mayCommit: false }, text, parameters);
  }

  async #readOne<Row>(name: string, text: string): Promise<Row> {
    const [row] = await this.#read<Row>(name, text);
    assert(row !== undefined, `${name} returns one row`);
    return row;
  }

  #write<Row>(name: string, text: string, parameters: readonly PostgresParameter[] = []): Promise<readonly Row[]> {
    return this.#query<Row>({ name, mayCommit: true }, text, parameters);
  }

  /** Runs a write that failover depends on, with a short adaptive timeout. */
  #writeUrgent<Row>(
    pool: PostgresPool,
    timeout: AdaptiveTimeout,
    name: string,
    text: string,
    parameters: readonly PostgresParameter[],
  ): Promise<readonly Row[]> {
    const operation: PostgresOperation = { name, mayCommit: true };
    return pool.run(operation, async (session) => {
      try {
        const rows = await session.query<Row>(operation, text, parameters, this.#clock.monotonicMs() + timeout.ms);
        timeout.recordSuccess();
        return rows;
      } finally {
        if (session.hasTimedOut) timeout.recordTimeout();
      }
    });
  }

  #query<Row>(operation: PostgresOperation, text: string, parameters: readonly PostgresParameter[]): Promise<readonly Row[]> {
    return this.#pool.run(operation, (session) => session.query<Row>(operation, text, parameters));
  }

  #transact<Result>(name: string, kind: TransactionKind, body: (transaction: PostgresTransaction) => Promise<Result>): Promise<Result> {
    const operation: PostgresOperation = { name, mayCommit: kind === "write" };
    return this.#pool.run(operation, (session) => session.transaction(operation, kind, body));
  }

  #warnIfNotDurable({ durabilityRisk: risk }: PostgresSession): void {
    if (risk === null || this.#hasWarned) return;
    this.#hasWarned = true;
    this.#onWarning(
      `${this.description} runs with ${risk.settings}: a power failure may lose commits or the whole database; ${risk.remedy}`,
    );
  }
}

const INSERT = "SELECT * FROM pico.insert_batch($1, $2, $3, $4, $5, $6::integer[], $7::bigint[], $8::bigint[])";

const HEARTBEAT = "SELECT * FROM pico.heartbeat($1, $2, $3, $4, $5, $6, $7)";

/**
 * Reads a page and the log's bounds in one statement, so they are consistent. Always returns at least one row, which carries
 * the bounds. The first log row is included regardless of its size.
 */
const SELECT_PAGE = `
  WITH bounds AS (
    SELECT coalesce((SELECT max(log_index) FROM pico.log), 0) AS head, (SELECT min(log_index) FROM pico.log WHERE log_index >= $4) AS first,
      (SELECT row_id FROM pico.log WHERE log_index = $1) AS previous_row_id),
  page AS (
    SELECT log_index, at_ms, row_id, node_id, node_epoch, batch, payload, octet_length(payload) AS bytes,
      sum(octet_length(payload)) OVER (ORDER BY log_index) AS bytes_so_far
    FROM pico.log WHERE log_index > $1 ORDER BY log_index LIMIT $2)
  SELECT head, first, previous_row_id, log_index, at_ms, row_id, node_id, node_epoch, batch, payload,
    ${POSTGRES_WAITS_FOR_STANDBY} AS waits_for_standby
  FROM bounds LEFT JOIN page ON bytes_so_far <= $3 OR bytes_so_far = bytes
  ORDER BY log_index`;

/**
 * If a commit's wait for the standbys is cancelled, its rows still become visible, and readers cannot detect that. Locking a
 * row writes to the Postgres WAL, so this statement's commit waits until the standbys have everything before it. Nothing else
 * locks this row. The lock is exclusive, so that while no standby responds only one connection stays blocked and the others
 * hit the lock timeout.
 */
const AWAIT_STANDBYS = "SELECT 1 FROM pico.pico_schema FOR UPDATE";

/**
 * Deletes only a prefix of the log, even if the clock stepped back and left later rows older or earlier rows in the future.
 * Indexes have no gaps, so an index range bounds the row count. The newest row is kept, because the next insert derives its
 * index from it.
 */
const TRUNCATE_CHUNK = `
  WITH removed AS (
    DELETE FROM pico.log WHERE log_index >= $3 AND log_index <= $1 AND log_index < (SELECT snapshot_index FROM pico.snapshot_head)
      AND log_index < (SELECT max(log_index) FROM pico.log)
      AND log_index < (SELECT min(log_index) FROM pico.log WHERE log_index >= $3) + ${POSTGRES_TRUNCATE_ROWS}
      AND log_index < coalesce((SELECT min(log_index) FROM pico.log
        WHERE log_index >= $3 AND at_ms > pico.now_ms() - $2::bigint AND at_ms <= pico.now_ms() + $2::bigint), $1 + 1)
    RETURNING log_index)
  SELECT count(*) AS removed, max(log_index) AS last FROM removed`;

function nameParameters({ nodeId, nodeEpoch }: RegistrationName): readonly [number, number] {
  return [integer(nodeId), integer(nodeEpoch)];
}

function toOutcome(row: InsertColumns, { fences }: BatchInsert): BatchOutcome {
  const { outcome, at_index: index, inserted_ms: atMs, found_row_id: rowId, alive_victim: alive } = row;
  if (outcome === "victim_alive") {
    const victim = fences[(alive ?? 0) - 1]?.victim;
    assert(victim !== undefined, "the live victim is one of the batch's fences");
    return { inserted: false, reason: "victim_alive", victim };
  }
  assert(index !== null, "the outcome includes the row index");
  if (outcome === "exists") {
    assert(rowId !== null, "the outcome includes the row id");
    return { inserted: false, reason: "exists", index, rowId };
  }
  assert(atMs !== null, "the outcome includes the insert time");
  return { inserted: true, index, atMs, previousRowId: row.previous_row_id ?? "" };
}

function toLogRow(row: PageColumns): LogRow[] {
  if (row.log_index === null) return [];
  return [
    {
      index: row.log_index,
      atMs: row.at_ms,
      rowId: row.row_id,
      proposer: { nodeId: row.node_id, nodeEpoch: row.node_epoch },
      batch: row.batch,
      payload: row.payload,
    },
  ];
}

function toRegistration(nodeId: number | null, nodeEpoch: number | null): RegistrationName | null {
  return nodeId === null || nodeEpoch === null ? null : { nodeId, nodeEpoch };
}

function toHeartbeat(row: HeartbeatColumns): Heartbeat {
  return {
    registration: { nodeId: row.node_id, nodeEpoch: row.node_epoch },
    counter: row.counter,
    appliedIndex: row.applied_index,
    recovering: toRegistration(row.recovering_node_id, row.recovering_node_epoch),
    load: row.load,
    isMarked: row.is_marked,
  };
}
