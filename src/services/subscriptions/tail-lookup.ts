/** Asks the owners of streams for their tails, and keeps asking those that do not respond. */
import { backoffMs } from "../../lib/async/backoff.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";

const BATCH_SIZE = 256;
const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 10_000;

export interface TailLookupDeps {
  readonly clock: Clock;
  readonly random: Random;
  /** Leaves out the streams whose owners do not respond. */
  readonly findTails: (streamIds: readonly number[]) => Promise<ReadonlyMap<number, number>>;
  readonly exists: (streamId: number) => boolean;
  /** Called after each batch, and once more when nothing is left to look up. */
  readonly onTails: (tails: ReadonlyMap<number, number>) => void;
  /** Called for a broken invariant. */
  readonly onFatal: (error: unknown) => void;
}

/** A queue of lookups, which are made in the order of their requests. */
export class TailLookup {
  readonly #queued = new Set<number>();
  #failed: number[] = [];
  #isRunning = false;
  #retryTimer: Timer | null = null;
  #retryCount = 0;
  #isStopped = false;

  constructor(private readonly deps: TailLookupDeps) {}

  /** Every requested tail has been found. */
  get isComplete(): boolean {
    return !this.#isRunning && this.#failed.length === 0;
  }

  /** Some requested tail has not been asked for yet. */
  get isRunning(): boolean {
    return this.#isRunning;
  }

  request(streamIds: Iterable<number>): void {
    for (const streamId of streamIds) this.#queued.add(streamId);
    if (this.#isRunning) return;
    this.#isRunning = true;
    // Later, because the caller may be a listener of the command log, and other listeners may not have seen the row yet.
    Promise.resolve()
      .then(() => this.#run())
      .catch(this.deps.onFatal);
  }

  /** Forgets the requests that are waiting. */
  clear(): void {
    this.#queued.clear();
    this.#failed = [];
    this.#retryCount = 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#retryTimer?.cancel();
  }

  async #run(): Promise<void> {
    const { findTails, exists, onTails } = this.deps;
    while (!this.#isStopped && this.#queued.size > 0) {
      const batch = [...this.#queued.values().take(BATCH_SIZE)];
      for (const streamId of batch) this.#queued.delete(streamId);
      const tails = await findTails(batch);
      this.#failed.push(...batch.filter((streamId) => !tails.has(streamId) && exists(streamId)));
      onTails(tails);
    }
    this.#isRunning = false;
    if (this.#isStopped) return;
    this.#scheduleRetry();
    onTails(new Map());
  }

  #scheduleRetry(): void {
    const { clock, random } = this.deps;
    if (this.#failed.length === 0) this.#retryCount = 0;
    // A retry that was scheduled for earlier failures is replaced only by a sooner one.
    if (this.#retryCount > 0 && this.#retryTimer !== null) return;
    this.#retryTimer?.cancel();
    this.#retryTimer = null;
    if (this.#failed.length === 0) return;
    this.#retryTimer = clock.schedule(backoffMs(random, ++this.#retryCount, RETRY_MS_MIN, RETRY_MS_MAX), () => {
      this.#retryTimer = null;
      this.request(this.#failed.splice(0));
    });
  }
}
