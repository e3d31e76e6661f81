/** The `SqlStore` of one process. Each method is one call to the simulated database through a `ServiceLink`. */

import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { AdaptiveTimeout } from "../../../src/io/sql/postgres/adaptive-timeout.ts";
import type {
  BatchInsert,
  BatchOutcome,
  Heartbeat,
  ImportPart,
  Lease,
  LogPage,
  Presence,
  SnapshotHead,
  SnapshotRow,
  SnapshotWrite,
  SqlStore,
} from "../../../src/io/sql/sql-store.ts";
import { isPicoError, PicoError } from "../../../src/lib/errors.ts";
import type { SimProcess } from "../world/process.ts";
import type { ExitHints } from "./exit-hints.ts";
import type { ServiceLink } from "./service-link.ts";
import type { SimDatabase } from "./sim-database.ts";

/** The number of snapshot rows per callback. */
const SNAPSHOT_PAGE_ROWS = 100;
/** Probability that a wake-up notification is lost while faults are on. */
const LOSE_WAKE_CHANCE = 0.2;

export class SimSqlStore implements SqlStore {
  readonly description = "sim://database";
  readonly presence?: Presence;
  readonly #lossCount: number;
  readonly #heartbeatTimeout = new AdaptiveTimeout();
  readonly #fenceTimeout = new AdaptiveTimeout();

  constructor(
    private readonly database: SimDatabase,
    private readonly link: ServiceLink,
    private readonly process: SimProcess,
    hints?: ExitHints,
  ) {
    this.#lossCount = database.lossCount;
    if (hints === undefined) return;
    this.presence = { key: hints.add(process), isHeld: (key) => this.#call(`isPresenceHeld ${key}`, "read", () => hints.isHeld(key)) };
  }

  open(clusterIdentity: string): Promise<{ readonly clusterIdentity: string }> {
    return this.#call("open", "write", () => this.database.statements.open(clusterIdentity));
  }

  clusterSecret(fresh: string): Promise<string> {
    return this.#call("clusterSecret", "write", () => this.database.statements.clusterSecret(fresh));
  }

  nowMs(): Promise<number> {
    return this.#call("nowMs", "read", () => this.database.nowMs());
  }

  checkWrites(): Promise<void> {
    return this.#call("checkWrites", "write", () => this.database.statements.checkWrites());
  }

  insertBatch(insert: BatchInsert): Promise<BatchOutcome> {
    const sent = { ...insert, payload: insert.payload.slice() };
    const sentMs = this.link.service.world.nowMs;
    const operate = () => this.database.insertBatch(sent, sentMs, this.process.isDead);
    const name = `insertBatch ${insert.batch}`;
    return insert.fences.length > 0 ? this.#callWithAdaptiveTimeout(this.#fenceTimeout, name, operate) : this.#call(name, "write", operate);
  }

  readLog(after: number, limit: number): Promise<LogPage> {
    return this.#call(`readLog ${after}`, "read", () => this.database.readLog(after, limit));
  }

  rowIdAt(index: number): Promise<string | null> {
    return this.#call(`rowIdAt ${index}`, "read", () => this.database.statements.rowIdAt(index));
  }

  async readSnapshot(onRows: (rows: readonly SnapshotRow[], head: SnapshotHead) => void | Promise<void>): Promise<SnapshotHead> {
    const { head, rows } = await this.#call("readSnapshot", "read", () => {
      const read: SnapshotRow[] = [];
      const head = this.database.statements.readSnapshot((page) => read.push(...page));
      return { head, rows: read };
    });
    for (let at = 0; at < rows.length; at += SNAPSHOT_PAGE_ROWS) await onRows(rows.slice(at, at + SNAPSHOT_PAGE_ROWS), head);
    return head;
  }

  writeSnapshot(write: SnapshotWrite): Promise<boolean> {
    return this.#call(`writeSnapshot ${write.head.index}`, "write", () => this.database.writeSnapshot(write));
  }

  importPart(part: ImportPart): Promise<void> {
    return this.#call("importPart", "write", () => this.database.importPart(part));
  }

  truncateLog(upTo: number, olderThanMs: number): Promise<number> {
    return this.#call(`truncateLog ${upTo}`, "write", () => this.database.truncateLog(upTo, olderThanMs));
  }

  acquireLease(holder: RegistrationName, ttlMs: number): Promise<Lease> {
    return this.#call("acquireLease", "write", () => this.database.statements.acquireLease(holder, ttlMs));
  }

  releaseLease(holder: RegistrationName): Promise<void> {
    return this.#call("releaseLease", "write", () => this.database.statements.releaseLease(holder));
  }

  heartbeat(beat: Omit<Heartbeat, "isMarked">): Promise<{ readonly refused: boolean; readonly nowMs: number }> {
    return this.#callWithAdaptiveTimeout(this.#heartbeatTimeout, `heartbeat ${beat.counter}`, () => this.database.heartbeat(beat));
  }

  readHeartbeats(): Promise<readonly Heartbeat[]> {
    return this.#call("readHeartbeats", "read", () => this.database.readHeartbeats());
  }

  removeHeartbeat(registration: RegistrationName): Promise<void> {
    return this.#call("removeHeartbeat", "write", () => this.database.removeHeartbeat(registration));
  }

  /** Notifications may be delayed or lost. */
  onAppended(wake: () => void): () => void {
    const { service } = this.link;
    const end = this.database.watch(() => {
      const isLost = service.world.faultsOn && service.prng.chance(LOSE_WAKE_CHANCE);
      if (isLost || this.process.isDead) return;
      const delayMs = service.prng.around(service.faults.delayMs);
      service.world.scheduler.schedule(delayMs, `${this.process.name} database wake`, () => this.process.deliver(wake));
    });
    this.process.onDeath(end);
    return end;
  }

  async close(): Promise<void> {
    this.link.close();
  }

  /** On Postgres, calls that failover depends on use a short adaptive timeout, so the next call can overtake them. */
  async #callWithAdaptiveTimeout<T>(timeout: AdaptiveTimeout, name: string, effect: () => T): Promise<T> {
    if (this.database.kind !== "postgres") return this.#call(name, "write", effect);
    try {
      const result = await this.#call(name, "write", effect, timeout.ms);
      timeout.recordSuccess();
      return result;
    } catch (error) {
      if (isPicoError(error, "unknown_outcome")) timeout.recordTimeout();
      throw error;
    }
  }

  /** A late call must not reach a database that has replaced the one this store opened. */
  #call<T>(name: string, kind: "read" | "write", effect: () => T, timeoutMs?: number): Promise<T> {
    const operate = () => {
      if (this.database.lossCount !== this.#lossCount) throw new PicoError("unavailable", "this database was lost and has been replaced");
      return effect();
    };
    return this.link.call(name, kind, operate, timeoutMs);
  }
}
