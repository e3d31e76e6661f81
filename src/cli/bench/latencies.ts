/** Append latencies in an HDR histogram: its memory is fixed, and its percentiles have three significant digits. */
import { createHistogram } from "node:perf_hooks";

/** Longer than the longest run, so every latency fits. */
const MICROSECONDS_MAX = 2 ** 41;

export interface LatencySummary {
  readonly p50Ms: number;
  readonly p90Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
}

export class Latencies {
  readonly #histogram = createHistogram({ lowest: 1, highest: MICROSECONDS_MAX, figures: 3 });
  /** The histogram rounds its own maximum up. */
  #maxMicroseconds = 0;

  record(latencyMs: number): void {
    const microseconds = Math.max(1, Math.round(latencyMs * 1000));
    this.#histogram.record(microseconds);
    this.#maxMicroseconds = Math.max(this.#maxMicroseconds, microseconds);
  }

  /** Returns null if nothing was recorded. */
  summarize(): LatencySummary | null {
    const histogram = this.#histogram;
    if (histogram.count === 0) return null;
    // A percentile is the upper bound of its bucket, which may exceed the exact maximum.
    const at = (percent: number) => Math.min(histogram.percentile(percent), this.#maxMicroseconds) / 1000;
    return { p50Ms: at(50), p90Ms: at(90), p99Ms: at(99), p999Ms: at(99.9), maxMs: this.#maxMicroseconds / 1000 };
  }

  reset(): void {
    this.#histogram.reset();
    this.#maxMicroseconds = 0;
  }
}
