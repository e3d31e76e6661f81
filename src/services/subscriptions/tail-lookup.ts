/** Asks the owners of streams for their tails, and keeps asking those that do not respond. */
import { backoffMs } from "../../lib/async/backoff.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { ClusterStreams } from "../cluster/cluster-streams.ts";

const BATCH_SIZE = 256;
const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 10_000;

export interface TailLookupDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly cluster: Pick<ClusterStreams, "knownTails">;
  /** Returns every stream of interest. */
  readonly findAll: () => Promise<Iterable<number>>;
  readonly exists: (streamId: number) => boolean;
  /** Called after each batch, and once more when nothing is left to look up. */
  readonly onTails: (tails: ReadonlyMap<number, number>) => void;
  /** Called for a broken invariant. */
  readonly onFatal: (error: unknown) => void;
}

/** The lookups of one subscription. */
export class TailLookup {
  readonly #queued = new Set<number>();
  #failed: number[] = [];
  #isAllQueued = false;
  #running: Promise<void> | null = null;
  #retryTimer: Timer | null = null;
  #retryCount = 0;
  #isStopped = false;

  constructor(private readonly deps: TailLookupDeps) {}

  /** Every requested tail has been found. */
  get isComplete(): boolean {
    return this.#running === null && this.#failed.length === 0;
  }

  /** Resolves once each requested tail has been asked for. */
  async whenAttempted(): Promise<void> {
    await this.#running;
  }

  request(streamIds: Iterable<number> | "all"): void {
    if (streamIds === "all") this.#isAllQueued = true;
    else for (const streamId of streamIds) this.#queued.add(streamId);
    // Later, because the caller may be a listener of the command log, and other listeners may not have seen the row yet.
    this.#running ??= Promise.resolve()
      .then(() => this.#run())
      .catch(this.deps.onFatal);
  }

  stop(): void {
    this.#isStopped = true;
    this.#retryTimer?.cancel();
  }

  async #run(): Promise<void> {
    const { findAll, exists, onTails } = this.deps;
    while (!this.#isStopped && (this.#isAllQueued || this.#queued.size > 0)) {
      if (this.#isAllQueued) {
        this.#isAllQueued = false;
        this.#failed = [];
        this.#retryCount = 0;
        for (const streamId of await findAll()) this.#queued.add(streamId);
      }
      const batch = [...this.#queued.values().take(BATCH_SIZE)];
      for (const streamId of batch) this.#queued.delete(streamId);
      const tails = await this.deps.cluster.knownTails(batch);
      this.#failed.push(...batch.filter((streamId) => !tails.has(streamId) && exists(streamId)));
      onTails(tails);
    }
    this.#running = null;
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
