/**
 * The simulated database: the real SQLite statements on an in-memory database, with its own clock that can be stepped. Its
 * contents count as durable. Each process accesses it through a `SimSqlStore`.
 *
 * With the kind `postgres`, it imitates the functions in `src/io/sql/postgres/schema.ts` where they differ from SQLite: a node's
 * calls use several connections and can be reordered, and a row gets its timestamp before it becomes visible.
 */
import type { Database } from "bun:sqlite";
import { formatRegistration, type RegistrationName } from "../../../src/domain/identity/registration.ts";
import type { BatchInsert, BatchOutcome, Heartbeat, ImportPart, LogPage, LogRow, SnapshotWrite } from "../../../src/io/sql/sql-store.ts";
import { openMemoryDatabase } from "../../../src/io/sql/sqlite/open.ts";
import { SqliteStatements } from "../../../src/io/sql/sqlite/statements.ts";
import type { Prng } from "../world/prng.ts";
import { WALL_ORIGIN_MS } from "../world/sim-clock.ts";
import type { World } from "../world/world.ts";

export type DatabaseKind = "sqlite" | "postgres";

/** Probability that a row commits some time after it got its timestamp. */
const LATE_COMMIT_CHANCE = 0.3;

export class SimDatabase {
  #statements: SqliteStatements;
  #connection: Database;
  /** How far the database clock is ahead of true time. */
  offsetMs = 0;
  /** The total by which the clock has been set back. */
  setBackMs = 0;
  /** How many times the database has been lost. */
  lossCount = 0;
  /** Called with each inserted log row. */
  onRow: (row: LogRow, isFromDeadProcess: boolean) => void = () => {};
  /** Called after each fence that is based on a stalled heartbeat counter. */
  onFence: (victim: RegistrationName) => void = () => {};
  /** Called after each accepted heartbeat. */
  onBeat: (beat: Omit<Heartbeat, "isMarked">) => void = () => {};
  /** Called after the database is lost. */
  onLost: () => void = () => {};
  /** Called after each snapshot that was written. */
  onSnapshot: (write: SnapshotWrite) => void = () => {};
  /** Caches query results until the next write, because all nodes repeat the same queries. Pages are keyed by `after`. */
  readonly #pages = new Map<number, { readonly limit: number; readonly page: LogPage }>();
  #heartbeats: readonly Heartbeat[] | null = null;
  readonly #wakes = new Set<() => void>();
  readonly #prng: Prng;
  /** True time of the last commit of a row. */
  #committedMs = 0;
  /** The age of the timestamp of the row being inserted. */
  #rowAgeMs = 0;
  /** The highest values that each registration's heartbeats have reported. */
  readonly #beats = new Map<string, Pick<Heartbeat, "counter" | "appliedIndex">>();

  constructor(
    private readonly world: World,
    readonly kind: DatabaseKind = "sqlite",
  ) {
    this.#prng = world.prng.branch("database");
    this.#connection = openMemoryDatabase();
    this.#statements = new SqliteStatements(this.#connection, () => this.nowMs() - this.#rowAgeMs);
  }

  get statements(): SqliteStatements {
    return this.#statements;
  }

  /** Replaces the database with an empty one. */
  lose(): void {
    this.lossCount += 1;
    this.#connection.close();
    this.#connection = openMemoryDatabase();
    this.#statements = new SqliteStatements(this.#connection, () => this.nowMs() - this.#rowAgeMs);
    this.#beats.clear();
    this.#heartbeats = null;
    this.#pages.clear();
    this.onLost();
  }

  /** Returns every page, including the free ones. */
  serialize(): Uint8Array {
    return this.#connection.serialize();
  }

  nowMs(): number {
    return Math.floor(WALL_ORIGIN_MS + this.world.nowMs + this.offsetMs);
  }

  stepClock(byMs: number): void {
    this.offsetMs += byMs;
    if (byMs < 0) this.setBackMs -= byMs;
  }

  /** `sentMs` is the true time at which the process sent the call. The process may have died since. */
  insertBatch(insert: BatchInsert, sentMs: number, isFromDeadProcess: boolean): BatchOutcome {
    this.#rowAgeMs = this.#drawRowAgeMs(sentMs);
    const outcome = this.statements.insertBatch(insert);
    this.#rowAgeMs = 0;
    if (outcome.inserted) {
      this.#pages.clear();
      if (insert.fences.length > 0) this.#heartbeats = null;
      this.#committedMs = this.world.nowMs;
      for (const { victim, counter } of insert.fences) if (counter !== null) this.onFence(victim);
      // Report the row as sent. Nodes read it as stored, so comparing states also checks the storage.
      const { rowId, proposer, batch, payload } = insert;
      this.onRow({ index: outcome.index, atMs: outcome.atMs, rowId, proposer, batch, payload }, isFromDeadProcess);
      for (const wake of this.#wakes) wake();
    }
    return outcome;
  }

  readLog(after: number, limit: number): LogPage {
    const known = this.#pages.get(after);
    if (known?.limit === limit) return known.page;
    const page = this.statements.readLog(after, limit);
    this.#pages.set(after, { limit, page });
    return page;
  }

  readHeartbeats(): readonly Heartbeat[] {
    this.#heartbeats ??= this.statements.readHeartbeats();
    return this.#heartbeats;
  }

  removeHeartbeat(registration: RegistrationName): void {
    this.#heartbeats = null;
    this.statements.removeHeartbeat(registration);
  }

  truncateLog(upTo: number, olderThanMs: number): number {
    this.#pages.clear();
    return this.statements.truncateLog(upTo, olderThanMs);
  }

  importPart(part: ImportPart): void {
    this.#pages.clear();
    this.statements.importPart(part);
  }

  /** Postgres assigns a row's timestamp after taking the lock that orders inserts, and holds that lock until the commit. */
  #drawRowAgeMs(sentMs: number): number {
    if (this.kind !== "postgres" || !this.world.faultsOn || !this.#prng.chance(LATE_COMMIT_CHANCE)) return 0;
    return Math.floor(this.#prng.fraction() * (this.world.nowMs - Math.max(sentMs, this.#committedMs)));
  }

  heartbeat(beat: Omit<Heartbeat, "isMarked">): { readonly refused: boolean; readonly nowMs: number } {
    this.#heartbeats = null;
    const result = this.statements.heartbeat(this.kind === "postgres" ? this.#keepMonotonic(beat) : beat);
    if (!result.refused) this.onBeat(beat);
    return result;
  }

  /** Keeps a heartbeat that arrives out of order from lowering the stored values. */
  #keepMonotonic(beat: Omit<Heartbeat, "isMarked">): Omit<Heartbeat, "isMarked"> {
    const key = formatRegistration(beat.registration);
    const previous = this.#beats.get(key);
    if (previous !== undefined && previous.counter > beat.counter) this.world.trace.count("heartbeat out of order");
    const counter = Math.max(beat.counter, previous?.counter ?? 0);
    const appliedIndex = Math.max(beat.appliedIndex, previous?.appliedIndex ?? 0);
    this.#beats.set(key, { counter, appliedIndex });
    return { ...beat, counter, appliedIndex };
  }

  writeSnapshot(write: SnapshotWrite): boolean {
    const isWritten = this.statements.writeSnapshot(write);
    if (isWritten) this.onSnapshot(write);
    return isWritten;
  }

  /** Calls `wake` after each insert. Returns a function that unsubscribes. */
  watch(wake: () => void): () => void {
    this.#wakes.add(wake);
    return () => this.#wakes.delete(wake);
  }

  close(): void {
    this.#connection.close();
  }
}
