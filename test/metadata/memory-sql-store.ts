/** A `SqlStore` with fault injection, backed by the real SQLite statements on an in-memory database. */
import type { Database } from "bun:sqlite";
import type { RegistrationName } from "../../src/domain/identity/registration.ts";
import type {
  BatchInsert,
  BatchOutcome,
  Heartbeat,
  ImportPart,
  Lease,
  LogPage,
  SnapshotHead,
  SnapshotRow,
  SnapshotWrite,
  SqlStore,
} from "../../src/io/sql/sql-store.ts";
import { openMemoryDatabase } from "../../src/io/sql/sqlite/open.ts";
import { SqliteStatements } from "../../src/io/sql/sqlite/statements.ts";
import type { Clock } from "../../src/lib/clock.ts";
import { PicoError } from "../../src/lib/errors.ts";

/**
 * - `refuse`: the call definitely fails.
 * - `lose_request`: the outcome is unknown to the caller, and the call did not take effect.
 * - `lose_answer`: the outcome is unknown to the caller, and the call did take effect.
 * - `hang`: the call does not return until `unhang`.
 */
export type Fault = "refuse" | "lose_request" | "lose_answer" | "hang";

export type Method = Exclude<keyof SqlStore, "description" | "onAppended" | "close">;

/** A database that any number of stores can share. */
export class MemoryDatabase {
  readonly statements: SqliteStatements;
  /** Added to the clock's wall time. */
  clockOffsetMs = 0;

  constructor(
    clock: Clock,
    readonly database: Database = openMemoryDatabase(),
  ) {
    this.statements = new SqliteStatements(this.database, () => clock.nowMs() + this.clockOffsetMs);
  }
}

export class MemorySqlStore implements SqlStore {
  readonly description = "memory";
  /** Returns the fault to inject, if any. Called before each call. */
  faultOf: (method: Method) => Fault | null = () => null;
  /** Runs after a call takes effect and before it returns. */
  afterCall: (method: Method) => void = () => undefined;
  readonly calls: Method[] = [];
  readonly #wakes = new Set<() => void>();
  readonly #hung = new Set<() => void>();

  constructor(readonly shared: MemoryDatabase) {}

  open(clusterIdentity: string): Promise<{ readonly clusterIdentity: string }> {
    return this.#call("open", (statements) => statements.open(clusterIdentity));
  }

  clusterSecret(fresh: string): Promise<string> {
    return this.#call("clusterSecret", (statements) => statements.clusterSecret(fresh));
  }

  nowMs(): Promise<number> {
    return this.#call("nowMs", (statements) => statements.nowMs());
  }

  checkWrites(): Promise<void> {
    return this.#call("checkWrites", (statements) => statements.checkWrites());
  }

  async insertBatch(insert: BatchInsert): Promise<BatchOutcome> {
    const outcome = await this.#call("insertBatch", (statements) => statements.insertBatch(insert));
    for (const wake of this.#wakes) queueMicrotask(wake);
    return outcome;
  }

  readLog(after: number, limit: number): Promise<LogPage> {
    return this.#call("readLog", (statements) => statements.readLog(after, limit));
  }

  rowIdAt(index: number): Promise<string | null> {
    return this.#call("rowIdAt", (statements) => statements.rowIdAt(index));
  }

  async readSnapshot(onRows: (rows: readonly SnapshotRow[], head: SnapshotHead) => void | Promise<void>): Promise<SnapshotHead> {
    const pages: (readonly SnapshotRow[])[] = [];
    const head = await this.#call("readSnapshot", (statements) => statements.readSnapshot((rows) => pages.push(rows)));
    for (const rows of pages) await onRows(rows, head);
    return head;
  }

  importPart(part: ImportPart): Promise<void> {
    return this.#call("importPart", (statements) => statements.importPart(part));
  }

  writeSnapshot(write: SnapshotWrite): Promise<boolean> {
    return this.#call("writeSnapshot", (statements) => statements.writeSnapshot(write));
  }

  truncateLog(upTo: number, olderThanMs: number): Promise<number> {
    return this.#call("truncateLog", (statements) => statements.truncateLog(upTo, olderThanMs));
  }

  acquireLease(holder: RegistrationName, ttlMs: number): Promise<Lease> {
    return this.#call("acquireLease", (statements) => statements.acquireLease(holder, ttlMs));
  }

  releaseLease(holder: RegistrationName): Promise<void> {
    return this.#call("releaseLease", (statements) => statements.releaseLease(holder));
  }

  heartbeat(beat: Omit<Heartbeat, "isMarked">): Promise<{ readonly refused: boolean; readonly nowMs: number }> {
    return this.#call("heartbeat", (statements) => statements.heartbeat(beat));
  }

  readHeartbeats(): Promise<readonly Heartbeat[]> {
    return this.#call("readHeartbeats", (statements) => statements.readHeartbeats());
  }

  removeHeartbeat(registration: RegistrationName): Promise<void> {
    return this.#call("removeHeartbeat", (statements) => statements.removeHeartbeat(registration));
  }

  onAppended(wake: () => void): () => void {
    this.#wakes.add(wake);
    return () => this.#wakes.delete(wake);
  }

  async close(): Promise<void> {}

  /** Fails the hanging calls, as a timeout would. */
  unhang(): void {
    for (const reject of this.#hung) reject();
    this.#hung.clear();
  }

  async #call<T>(method: Method, run: (statements: SqliteStatements) => T): Promise<T> {
    this.calls.push(method);
    const fault = this.faultOf(method);
    if (fault === "hang") return new Promise<T>((_, reject) => this.#hung.add(() => reject(unknownOutcome(method))));
    if (fault === "refuse") throw new PicoError("database_failed", `${method} was rejected`);
    if (fault === "lose_request") throw unknownOutcome(method);
    const result = run(this.shared.statements);
    this.afterCall(method);
    if (fault === "lose_answer") throw unknownOutcome(method);
    return result;
  }
}

function unknownOutcome(method: Method): PicoError {
  return new PicoError("unknown_outcome", `${method} got no response`);
}
