/**
 * The interface to the SQL database that nodes share. It is implemented on SQLite (in a worker thread) and on Postgres, and
 * `test/io/sql/sql-store-contract.ts` runs against both. The simulator runs the SQLite statements on an in-memory database with
 * its own clock.
 *
 * Contract:
 * - Log indexes start at 1, have no gaps and are totally ordered. Once `readLog` has returned a row, no row with a lower index
 *   will appear.
 * - Every method is one transaction, and resolves only once its effect would survive a power failure.
 * - `database_failed` and `storage_full` mean that nothing happened. `unknown_outcome` means that the call may have taken
 *   effect. `insertBatch` is idempotent, so retrying it resolves an unknown outcome.
 * - All times come from the database's clock, in ms since 1970.
 */
import type { RegistrationName } from "../../domain/identity/registration.ts";

/** One row of the command log: a batch of commands of one registration. */
export interface LogRow {
  /** Position in the log, starting at 1. */
  readonly index: number;
  /** The database's time at insert. It can decrease between rows if that clock steps back. */
  readonly atMs: number;
  /** 32 hex digits chosen by the proposer, to distinguish two batches with the same number. */
  readonly rowId: string;
  readonly proposer: RegistrationName;
  /** Sequence number within the registration. Batch 0 holds its `register` command. */
  readonly batch: number;
  /** Encoded commands (`metadata/commands/command-format.ts`). */
  readonly payload: Uint8Array;
}

export interface BatchInsert {
  readonly rowId: string;
  readonly proposer: RegistrationName;
  readonly batch: number;
  readonly payload: Uint8Array;
  /**
   * The registrations that this batch fences. Their heartbeat rows are marked in the same transaction, so their next heartbeat
   * is rejected. `counter` is the last observed heartbeat counter, or 0 if there was no row. Null marks the row
   * unconditionally, which is allowed only if the proposer holds a lock that shows the victim is dead.
   */
  readonly fences: readonly { readonly victim: RegistrationName; readonly counter: number | null }[];
}

export type BatchOutcome =
  /** `previousRowId` is the id of the preceding row, or empty for the first row. */
  | { readonly inserted: true; readonly index: number; readonly atMs: number; readonly previousRowId: string }
  /** A row with this (proposer, batch) exists. It is from an earlier attempt if `rowId` matches, otherwise from another process. */
  | { readonly inserted: false; readonly reason: "exists"; readonly index: number; readonly rowId: string }
  /** A victim's heartbeat counter changed, so it must not be fenced. Nothing was inserted. */
  | { readonly inserted: false; readonly reason: "victim_alive"; readonly victim: RegistrationName };

/** A page of the log. All fields come from one consistent read. */
export interface LogPage {
  readonly rows: readonly LogRow[];
  /** The row id at index `after`, or null if that row is truncated or does not exist. */
  readonly previousRowId: string | null;
  /** The lowest index still in the log, or head + 1 if the log is empty. A reader below `first` - 1 must reload a snapshot. */
  readonly first: number;
  /** Highest index ever inserted; 0 for an empty log. */
  readonly head: number;
}

/** One stored row of the metadata state. Key and value are opaque to the store, and keys are unique. */
export interface SnapshotRow {
  readonly key: string;
  readonly value: Uint8Array;
}

/** An array, or a `RowBuffer` for many rows. It can be iterated repeatedly. */
export interface SnapshotRows extends Iterable<SnapshotRow> {
  readonly length: number;
}

export interface SnapshotHead {
  /** The applied index that the snapshot represents, or 0 before the first snapshot. */
  readonly index: number;
  /** Row id of the log row at `index`; empty for 0. */
  readonly rowId: string;
  readonly rowCount: number;
  /** Order-independent sum of the row checksums, modulo 2^64 (`metadata/state/state-hash.ts`). */
  readonly rowSum: bigint;
}

export interface SnapshotWrite {
  /** The index of the snapshot being replaced, for compare-and-set. */
  readonly expectedIndex: number;
  readonly head: SnapshotHead;
  readonly upserts: SnapshotRows;
  readonly deletes: readonly string[];
}

export interface ImportPart {
  /** Rows whose keys have not been imported yet. */
  readonly snapshotRows: readonly SnapshotRow[];
  /** Set in the part that holds the last snapshot rows, otherwise null. */
  readonly snapshotHead: SnapshotHead | null;
  /** In ascending order. The first imported row may have any index. */
  readonly logRows: readonly LogRow[];
}

/** All the metadata of a cluster. The log begins with the row at the snapshot's index. */
export interface DatabaseDump extends ImportPart {
  readonly clusterIdentity: string;
  readonly snapshotHead: SnapshotHead;
}

export interface Lease {
  /** Whether the caller holds it until `expiresAtMs` (database time). */
  readonly held: boolean;
  readonly holder: RegistrationName | null;
  /** Increases whenever the holder changes. */
  readonly term: number;
  readonly expiresAtMs: number;
}

export interface Heartbeat {
  readonly registration: RegistrationName;
  /** Increases with each heartbeat, starting at 1. It is 0 if the registration was fenced before its first heartbeat. */
  readonly counter: number;
  readonly appliedIndex: number;
  /** The registration that this node is recovering, if any. */
  readonly recovering: RegistrationName | null;
  /** Load stats for operators and the balancer: opaque JSON of at most 4 KiB. */
  readonly load: string;
  /** Whether a fence has marked the row, so that further heartbeats are rejected. */
  readonly isMarked: boolean;
}

/** A random number that each of a process's database connections holds as a lock, so that others can see whether any is left. */
export interface Presence {
  /** This process's number. */
  readonly key: number;
  /** Whether any connection holds the number. Only a hint: a live process may be reconnecting, and a dead one's connections may linger. */
  isHeld(key: number): Promise<boolean>;
}

/** The read-only subset of the store that is needed to load the metadata state. */
export type MetadataReader = Pick<SqlStore, "description" | "readLog" | "readSnapshot" | "rowIdAt" | "readHeartbeats">;

export interface SqlStore {
  /** For messages, without secrets: `sqlite:data/meta.db`. */
  readonly description: string;
  /** Absent if the database has no connections, as with SQLite. */
  readonly presence?: Presence;

  /**
   * Creates or upgrades the schema and returns the database's cluster identity. A new database gets `clusterIdentity` (32 hex
   * digits); an existing one keeps its own. Throws `incompatible` if the schema is newer than this program's.
   */
  open(clusterIdentity: string): Promise<{ readonly clusterIdentity: string }>;

  /**
   * Returns the secret that nodes use to authenticate each other, storing `fresh` if there is none yet. The secret is not in
   * the log or in snapshots, so it is never mirrored.
   */
  clusterSecret(fresh: string): Promise<string>;

  /** The database's clock. */
  nowMs(): Promise<number>;

  /** Performs a no-op update to check that the database accepts writes. */
  checkWrites(): Promise<void>;

  insertBatch(insert: BatchInsert): Promise<BatchOutcome>;

  /** Returns rows with an index above `after`, in order: at most `limit` rows and about `LOG_PAGE_BYTES`. */
  readLog(after: number, limit: number): Promise<LogPage>;

  /** Returns the row id at `index`, or null if the row is truncated or does not exist. */
  rowIdAt(index: number): Promise<string | null>;

  /** Reads the head and all rows consistently. To bound memory, rows arrive in pages and `onRows` is awaited for each. */
  readSnapshot(onRows: (rows: readonly SnapshotRow[], head: SnapshotHead) => void | Promise<void>): Promise<SnapshotHead>;

  /** Returns false and writes nothing if another snapshot was written first (compare-and-set). */
  writeSnapshot(write: SnapshotWrite): Promise<boolean>;

  /**
   * Imports part of a restored log and snapshot. Rows keep their indexes, times and row ids. Throws `corrupt` if a node has
   * used the database or the rows do not directly follow those already imported. An import of several parts is not atomic, so
   * a partially imported database must be discarded.
   */
  importPart(part: ImportPart): Promise<void>;

  /**
   * Deletes log rows up to index `upTo` that are below the stored snapshot's index and older than `olderThanMs`. Rows more
   * than `olderThanMs` in the future count as old, because the clock was wrong when they were written. Returns the number
   * deleted.
   */
  truncateLog(upTo: number, olderThanMs: number): Promise<number>;

  /**
   * Acquires or renews the lease if it is free, expired, already the caller's, or held by a defunct registration. A
   * registration is defunct if a fence has marked its heartbeat row or a later incarnation of its node has a row; a defunct
   * caller never gets the lease. A lease that expires more than two `ttlMs` from now was written while the clock was ahead,
   * and counts as expired.
   */
  acquireLease(holder: RegistrationName, ttlMs: number): Promise<Lease>;
  /** Releases the lease if the caller holds it. */
  releaseLease(holder: RegistrationName): Promise<void>;

  /**
   * Stores the heartbeat. It is rejected and not stored if the row was marked by a fence or removed, or if a later incarnation
   * of the node has a row.
   */
  heartbeat(beat: Omit<Heartbeat, "isMarked">): Promise<{ readonly refused: boolean; readonly nowMs: number }>;
  readHeartbeats(): Promise<readonly Heartbeat[]>;
  /** Removes the heartbeat row of an ended registration. Its late heartbeats are permanently rejected. */
  removeHeartbeat(registration: RegistrationName): Promise<void>;

  /**
   * Calls `wake` when rows may have been appended. This is only a hint: calls may be missed or spurious. Returns a function
   * that unsubscribes.
   */
  onAppended(wake: () => void): () => void;

  close(): Promise<void>;
}

/** The random bytes in the argument of `clusterSecret`. */
export const CLUSTER_SECRET_BYTES = 32;
