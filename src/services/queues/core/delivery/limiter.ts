/**
 * Applies the settings that limit deliveries: `paused`, `concurrencyMax`, and `rateMax` per `ratePeriodMs`. One coordinator grants every
 * lease, so the limits apply across all workers and protocols.
 *
 * The rate is a sliding window, in which deliveries are counted in buckets of time. With a period of 1 s, for example, a bucket has the
 * deliveries of up to 40 ms, from `firstMs` to `lastMs`. They all count until 1040 ms after `lastMs`: the period, plus a margin.
 *
 * The window is stored in the same record as the leases that it counts. So a new coordinator knows the recent deliveries. It neither allows
 * a burst, nor has to wait out a whole period, which may be a day long. `delivery-times.ts` explains which times that record has.
 */

import { marginMsOf, slackMsOf } from "../../definitions/rate-margin.ts";
import type { RateUse } from "../../state/entries/retry-limit.ts";
import type { RateBucket } from "../../state/format/record.ts";
import type { QueueContext } from "../context.ts";

const BUCKETS_PER_PERIOD = 25;

export class Limiter {
  /**
   * For each bucket with leases that are not durable yet, the number of receives that wait for them. Such a bucket stays in the window
   * however long the write takes, because its jobs have not been delivered.
   */
  readonly #unstored = new Map<RateBucket, number>();
  /** Whether `noteStored` has changed a bucket's time only in memory. */
  #hasUnstoredTime = false;

  constructor(private readonly context: QueueContext) {
    context.state.entries.limitDeliveries(
      () => this.#allowance(),
      () => this.#rateUse(),
    );
    context.state.followSettings();
  }

  /** Whether the limits allow no further delivery now. */
  get isReached(): boolean {
    return this.#allowance() === 0;
  }

  /** When the next bucket leaves the window, so that more leases are allowed. It is infinite if no such time is known. */
  get nextDueAtMs(): number {
    return Math.min(...this.#window().map((bucket) => this.#expiryMsOf(bucket)));
  }

  /** How much later than its stored time a job may be delivered. It is infinite without a rate limit. */
  get slackMs(): number {
    const { rateMax, ratePeriodMs } = this.context.state.config.settings;
    return rateMax === null ? Number.POSITIVE_INFINITY : slackMsOf(ratePeriodMs);
  }

  /**
   * Counts the new leases of one receive, which are expected to be durable at `expectedAtMs`. Returns their bucket, which must be passed to
   * `noteStored`, or null if the queue has no rate limit.
   */
  noteLeased(count: number, nowMs: number, expectedAtMs: number): RateBucket | null {
    const { state } = this.context;
    const { rateMax, ratePeriodMs } = state.config.settings;
    if (rateMax === null) return null;
    const rate = this.#window();
    let bucket = rate.at(-1);
    if (bucket === undefined || nowMs >= bucket.firstMs + ratePeriodMs / BUCKETS_PER_PERIOD) {
      bucket = { firstMs: nowMs, lastMs: nowMs, count: 0 };
      rate.push(bucket);
    }
    bucket.lastMs = Math.max(bucket.lastMs, expectedAtMs);
    bucket.count += count;
    this.#unstored.set(bucket, (this.#unstored.get(bucket) ?? 0) + 1);
    state.setTotals({ rate });
    return bucket;
  }

  /** Gives the bucket a later time, because the write of its leases has taken longer than expected. */
  postpone(bucket: RateBucket, expectedAtMs: number): void {
    bucket.lastMs = Math.max(bucket.lastMs, expectedAtMs);
    this.context.state.setTotals({ rate: this.#window() });
  }

  /** Call it once the leases of a receive are durable. They count against the rate from now, when their workers get them. */
  noteStored(bucket: RateBucket, nowMs: number): void {
    const receivesLeft = (this.#unstored.get(bucket) ?? 0) - 1;
    if (receivesLeft > 0) {
      this.#unstored.set(bucket, receivesLeft);
      return;
    }
    this.#unstored.delete(bucket);
    bucket.lastMs = nowMs;
    this.#hasUnstoredTime = true;
  }

  /**
   * Makes the queue's next write include the time that `noteStored` has changed. The next lease normally stores that time. Call this
   * before the queue is unloaded, or the next load would go by the expected time, which may be much later.
   */
  storeWindow(): void {
    if (this.#hasUnstoredTime) this.context.state.setTotals({ rate: this.#window() });
    this.#hasUnstoredTime = false;
  }

  /** Returns how many more jobs may be reserved now. */
  #allowance(): number {
    const { config, entries } = this.context.state;
    const { paused, concurrencyMax } = config.settings;
    const byConcurrency = (concurrencyMax ?? Number.POSITIVE_INFINITY) - entries.counts.leased;
    const byRate = this.#rateLeft();
    // `includesAll` means that the queue is being deleted. Reserved jobs are about to be leased, so they count against both limits.
    return paused || this.context.withheld.includesAll ? 0 : Math.max(0, Math.min(byConcurrency, byRate) - entries.counts.reserved);
  }

  #rateUse(): RateUse {
    return { rateMax: this.context.state.config.settings.rateMax ?? Number.POSITIVE_INFINITY, left: this.#rateLeft() };
  }

  #rateLeft(): number {
    const { rateMax } = this.context.state.config.settings;
    return rateMax === null ? Number.POSITIVE_INFINITY : this.#window().reduce((left, { count }) => left - count, rateMax);
  }

  /** Returns the buckets that still count against the rate, oldest first. */
  #window(): RateBucket[] {
    const nowMs = this.context.nowMs();
    return this.context.state.totals.rate?.filter((bucket) => this.#expiryMsOf(bucket) > nowMs) ?? [];
  }

  /** Returns when the bucket leaves the window. That is infinite until its jobs have been delivered. */
  #expiryMsOf(bucket: RateBucket): number {
    const { ratePeriodMs } = this.context.state.config.settings;
    return this.#unstored.has(bucket) ? Number.POSITIVE_INFINITY : bucket.lastMs + ratePeriodMs + marginMsOf(ratePeriodMs);
  }
}
