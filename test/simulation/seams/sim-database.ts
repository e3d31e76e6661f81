/**
 * The simulated database: the real SQLite statements on an in-memory database, under a clock of its own
 * that can be stepped. What is in it is durable. `SimSqlStore` is the way of one process to it.
 *
 * As Postgres it answers as the functions of `sql/postgres/schema.ts` do where these differ: calls of one node come by several
 * connections and pass each other, and a row has its time before others can see it.
 */
import type { Database } from "bun:sqlite";
import { formatRegistration, type RegistrationName } from "../../../src/lib/identity/registration.ts";
import type { BatchInsert, BatchOutcome, Heartbeat, ImportPart, LogPage, LogRow, SnapshotWrite } from "../../../src/sql/sql-store.ts";
import { openMemoryDatabase } from "../../../src/sql/sqlite/open.ts";
import { SqliteStatements } from "../../../src/sql/sqlite/statements.ts";
import type { Prng } from "../world/prng.ts";
import { WALL_ORIGIN_MS } from "../world/sim-clock.ts";
import type { World } from "../world/world.ts";

export type DatabaseKind = "sqlite" | "postgres";

/** Of a row that is committed only some time after it got its time. */
const LATE_COMMIT_CHANCE = 0.3;

export class SimDatabase {
  #statements: SqliteStatements;
  #connection: Database;
  /** Its clock is ahead of true time by so much. */
  offsetMs = 0;
  /** By how much its clock was set back so far, all times together. */
  setBackMs = 0;
  /** How often it was lost. */
  lossCount = 0;
  /** Called after each row that was added, with that row. */
  onRow: (row: LogRow, isOfDead: boolean) => void = () => {};
  /** Called after each fence that was put for a counter that stood still. */
  onFence: (victim: RegistrationName) => void = () => {};
  /** Called after each heartbeat that was taken. */
  onBeat: (beat: Omit<Heartbeat, "isMarked">) => void = () => {};
  /** Called after it was lost. */
  onLost: () => void = () => {};
  /** Called after each snapshot that was written. */
  onSnapshot: (write: SnapshotWrite) => void = () => {};
  /** Answers of the statements, until what they read is written: all nodes ask the same, again and again. Pages are by `after`. */
  readonly #pages = new Map<number, { readonly limit: number; readonly page: LogPage }>();
  #heartbeats: readonly Heartbeat[] | null = null;
  readonly #wakes = new Set<() => void>();
  readonly #prng: Prng;
  /** True time of the last commit of a row. */
  #committedMs = 0;
  /** How long ago the row that is being inserted got its time. */
  #rowAgeMs = 0;
  /** By registration, what its heartbeats have told so far. */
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

  /** What it holds is gone for good, and an empty one is in its place. */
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

  nowMs(): number {
    return Math.floor(WALL_ORIGIN_MS + this.world.nowMs + this.offsetMs);
  }

  stepClock(byMs: number): void {
    this.offsetMs += byMs;
    if (byMs < 0) this.setBackMs -= byMs;
  }

  /** `sentMs`: true time at which the call left its process, which may be dead by now. */
  insertBatch(insert: BatchInsert, sentMs: number, isOfDead: boolean): BatchOutcome {
    this.#rowAgeMs = this.#drawRowAgeMs(sentMs);
    const outcome = this.statements.insertBatch(insert);
    this.#rowAgeMs = 0;
    if (outcome.inserted) {
      this.#pages.clear();
      if (insert.fences.length > 0) this.#heartbeats = null;
      this.#committedMs = this.world.nowMs;
      for (const { victim, counter } of insert.fences) if (counter !== null) this.onFence(victim);
      // The nodes read what is stored, and the states are compared.
      const { rowId, proposer, batch, payload } = insert;
      this.onRow({ index: outcome.index, atMs: outcome.atMs, rowId, proposer, batch, payload }, isOfDead);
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

  /** A server gives a row its time behind the lock that orders all inserts, and holds that until the commit. */
  #drawRowAgeMs(sentMs: number): number {
    if (this.kind !== "postgres" || !this.world.faultsOn || !this.#prng.chance(LATE_COMMIT_CHANCE)) return 0;
    return Math.floor(this.#prng.fraction() * (this.world.nowMs - Math.max(sentMs, this.#committedMs)));
  }

  heartbeat(beat: Omit<Heartbeat, "isMarked">): { readonly refused: boolean; readonly nowMs: number } {
    this.#heartbeats = null;
    const answer = this.statements.heartbeat(this.kind === "postgres" ? this.#unpassed(beat) : beat);
    if (!answer.refused) this.onBeat(beat);
    return answer;
  }

  /** One that comes late, behind a later one of its registration, takes nothing back. */
  #unpassed(beat: Omit<Heartbeat, "isMarked">): Omit<Heartbeat, "isMarked"> {
    const key = formatRegistration(beat.registration);
    const kept = this.#beats.get(key);
    if (kept !== undefined && kept.counter > beat.counter) this.world.trace.count("heartbeat passed by a later one");
    const counter = Math.max(beat.counter, kept?.counter ?? 0);
    const appliedIndex = Math.max(beat.appliedIndex, kept?.appliedIndex ?? 0);
    this.#beats.set(key, { counter, appliedIndex });
    return { ...beat, counter, appliedIndex };
  }

  writeSnapshot(write: SnapshotWrite): boolean {
    const isWritten = this.statements.writeSnapshot(write);
    if (isWritten) this.onSnapshot(write);
    return isWritten;
  }

  /** `wake` is called at each insert. Returns a function that ends it. */
  watch(wake: () => void): () => void {
    this.#wakes.add(wake);
    return () => this.#wakes.delete(wake);
  }

  close(): void {
    this.#connection.close();
  }
}
