/** Turns the running totals of queues into the rates that their history shows. Unlike a total, a rate returns to zero, so a series can end. */
import { SAMPLE_INTERVAL_MS } from "./coordinator-sampler.ts";
import type { QueueSample } from "./queue-sampler.ts";

const SAMPLES_PER_MINUTE = 60_000 / SAMPLE_INTERVAL_MS;
/** A queue is sampled within one interval of its creation, and the history reads that sample within another. */
const NEW_QUEUE_MS = 2 * SAMPLE_INTERVAL_MS;

type Sample = Pick<QueueSample, "queue" | "succeeded" | "failed"> & { readonly createdAtMs: number };
type Rates = readonly [succeededPerMinute: number, failedPerMinute: number];

export class OutcomeRates {
  #latest = new Map<string, { readonly sample: Sample; readonly rates: Rates }>();

  /** Call it once in each interval. It forgets the queues that are left out. */
  update(samples: readonly Sample[], nowMs: number): void {
    this.#latest = new Map(samples.map((sample) => [sample.queue, { sample, rates: this.#ratesUpTo(sample, nowMs) }]));
  }

  of(queue: string): Rates {
    return this.#latest.get(queue)?.rates ?? [0, 0];
  }

  #ratesUpTo(sample: Sample, nowMs: number): Rates {
    const known = this.#latest.get(sample.queue);
    // The sampler's round is late. A zero would look like a pause of the workers.
    if (known?.sample === sample) return known.rates;
    const isKnown = known?.sample.createdAtMs === sample.createdAtMs;
    const isNew = nowMs - sample.createdAtMs <= NEW_QUEUE_MS;
    if (!isKnown && !isNew) return [0, 0];
    const before = isKnown ? known.sample : undefined;
    return [perMinute(before?.succeeded, sample.succeeded), perMinute(before?.failed, sample.failed)];
  }
}

/** A restore may lower a total. */
function perMinute(from = 0, to = 0): number {
  return Math.max(0, to - from) * SAMPLES_PER_MINUTE;
}
