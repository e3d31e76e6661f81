/**
 * A node's Postgres connection pool. Each call gets a connection to itself. With pipelining, a heartbeat could queue after an
 * insert that is waiting for a lock.
 *
 * Invariants:
 * - There are at most `connectionsMax` sessions, including those still connecting. Further calls wait in a bounded FIFO queue.
 * - A call that fails while waiting or connecting certainly had no effect.
 * - An ended session leaves the pool, and the next waiter opens a replacement.
 * - After a connection times out, the idle connections are not reused. They are probably dead too, and each would fail one
 *   query.
 */
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import { SQL_CALL_TIMEOUT_MS, SQL_CALLS_WAITING_MAX } from "../sqlite/limits.ts";
import { formatPostgresLocation, type PostgresConfig } from "./config.ts";
import { noResponseError, type PostgresOperation } from "./errors.ts";
import { PostgresSession } from "./session.ts";

export interface PostgresPoolOptions {
  readonly config: PostgresConfig;
  readonly clock: Clock;
  readonly onSession?: (session: PostgresSession) => void;
}

/** Hands a waiter a session, or null for a free slot in which the waiter opens its own. */
type Grant = (session: PostgresSession | null) => void;

export class PostgresPool {
  readonly #options: PostgresPoolOptions;
  readonly #idle: PostgresSession[] = [];
  readonly #waiting = new Set<Grant>();
  /** Sessions that are idle, in use, or being opened. */
  #count = 0;
  #connectionChanges = 0;
  #isClosed = false;
  /** Resolves when a closed pool has no session left. */
  readonly #drained = Promise.withResolvers<void>();

  constructor(options: PostgresPoolOptions) {
    this.#options = options;
  }

  /** Counts the connections that were opened, or closed unexpectedly. After either, another server may be the primary. */
  get connectionChanges(): number {
    return this.#connectionChanges;
  }

  /**
   * Runs `work` on a session, waiting up to `SQL_CALL_TIMEOUT_MS` for one. The query timeout starts only after that. Otherwise
   * a call that queued for long would mistake a busy server for a dead one and close connections, which would delay other
   * calls further.
   */
  async run<Result>(operation: PostgresOperation, work: (session: PostgresSession) => Promise<Result>): Promise<Result> {
    const session = await this.#acquire(operation, this.#options.clock.monotonicMs() + SQL_CALL_TIMEOUT_MS);
    try {
      return await work(session);
    } finally {
      this.#release(session);
    }
  }

  /** Rejects new calls, waits for those in flight, and closes the connections. */
  async close(): Promise<void> {
    if (!this.#isClosed) {
      this.#isClosed = true;
      for (const session of this.#idle.splice(0)) void this.#discard(session);
      if (this.#count === 0) this.#drained.resolve();
    }
    await this.#drained.promise;
  }

  async #acquire(operation: PostgresOperation, untilMs: number): Promise<PostgresSession> {
    const { config } = this.#options;
    if (this.#isClosed) throw new PicoError("database_failed", `${operation.name} rejected: the database is closed`);
    for (let session = this.#idle.pop(); session !== undefined; session = this.#idle.pop()) {
      if (!session.isEnded) return session;
      this.#count -= 1;
    }
    if (this.#count < config.connectionsMax) {
      this.#count += 1;
      return this.#open(untilMs);
    }
    if (this.#waiting.size >= SQL_CALLS_WAITING_MAX) {
      throw new PicoError(
        "database_failed",
        `${operation.name} rejected: ${SQL_CALLS_WAITING_MAX} calls are already waiting for the database`,
      );
    }
    const session = await this.#waitForSlot(operation, untilMs);
    return session !== null && !session.isEnded ? session : this.#open(untilMs);
  }

  #waitForSlot(operation: PostgresOperation, untilMs: number): Promise<PostgresSession | null> {
    const { clock, config } = this.#options;
    return new Promise((resolve, reject) => {
      const grant: Grant = (session) => {
        timer.cancel();
        resolve(session);
      };
      const timer = clock.schedule(untilMs - clock.monotonicMs(), () => {
        this.#waiting.delete(grant);
        const reason = `all ${config.connectionsMax} connections are busy`;
        reject(noResponseError({ ...operation, mayCommit: false }, reason, formatPostgresLocation(config)));
      });
      this.#waiting.add(grant);
    });
  }

  /** Opens a session in a slot that `#count` already includes. */
  async #open(untilMs: number): Promise<PostgresSession> {
    const { config, clock, onSession } = this.#options;
    const noteChange = (): void => {
      this.#connectionChanges += 1;
    };
    try {
      const session = await PostgresSession.open({ config, clock, untilMs, onClosed: noteChange });
      noteChange();
      onSession?.(session);
      return session;
    } catch (error) {
      this.#passSlot(null);
      throw error;
    }
  }

  #release(session: PostgresSession): void {
    if (session.hasTimedOut) this.#dropIdle();
    this.#passSlot(session.isEnded ? null : session);
  }

  #dropIdle(): void {
    for (const session of this.#idle.splice(0)) {
      session.end();
      void this.#discard(session);
    }
  }

  #passSlot(session: PostgresSession | null): void {
    const [next] = this.#waiting;
    if (next !== undefined) {
      this.#waiting.delete(next);
      next(session);
    } else if (session !== null && !this.#isClosed) {
      this.#idle.push(session);
    } else {
      void this.#discard(session);
    }
  }

  async #discard(session: PostgresSession | null): Promise<void> {
    await session?.close();
    this.#count -= 1;
    if (this.#isClosed && this.#count === 0) this.#drained.resolve();
  }
}
