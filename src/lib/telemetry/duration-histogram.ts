/**
 * A latency histogram with fixed buckets from about a microsecond to half an hour. Recording updates three numbers, allocates
 * nothing and never throws, so it is safe on hot paths.
 *
 * Each power of two is split into 16 buckets, so a reported percentile or maximum is at most 1/16 above the true value. Every
 * power of two in milliseconds is a bucket boundary, so counts at those bounds are exact.
 */

/** Buckets are measured in units of 1/1024 ms. */
const UNITS_PER_MS = 1024;
const UNITS_MAX = 2 ** 31 - 1;
const BUCKETS = 448;

/** Summarizes the durations recorded in one window. The percentiles are null if the window is empty. */
export interface DurationSummary {
  readonly count: number;
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
  readonly maxMs: number | null;
}

export class DurationHistogram {
  readonly #counts = new Float64Array(BUCKETS);
  #count = 0;
  #sumMs = 0;

  /** Durations recorded so far. */
  get count(): number {
    return this.#count;
  }

  get sumMs(): number {
    return this.#sumMs;
  }

  /** A negative or non-finite duration counts as 0. */
  record(durationMs: number): void {
    const ms = Number.isFinite(durationMs) ? Math.max(0, durationMs) : 0;
    const bucket = bucketOf(Math.min(Math.ceil(ms * UNITS_PER_MS) - 1, UNITS_MAX));
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
    this.#count += 1;
    this.#sumMs += ms;
  }

  /** Returns the number of durations at or below each bound. `boundsMs` must be ascending powers of two. */
  cumulativeCounts(boundsMs: readonly number[]): number[] {
    let bucket = 0;
    let count = 0;
    return boundsMs.map((boundMs) => {
      for (; bucket < BUCKETS && upperMs(bucket) <= boundMs; bucket++) count += this.#counts[bucket] ?? 0;
      return count;
    });
  }

  /** A copy of the counts, for `DurationWindow`. */
  counts(): Float64Array {
    return this.#counts.slice();
  }
}

/** A view of the durations recorded since the previous `take`. */
export class DurationWindow {
  #seen: Float64Array;

  constructor(private readonly histogram: DurationHistogram) {
    this.#seen = histogram.counts();
  }

  take(): DurationSummary {
    const counts = this.histogram.counts();
    const fresh = counts.map((count, bucket) => count - (this.#seen[bucket] ?? 0));
    this.#seen = counts;
    const count = fresh.reduce((sum, more) => sum + more, 0);
    const [p50Ms, p99Ms, maxMs] = [0.5, 0.99, 1].map((share) => valueAt(fresh, Math.ceil(count * share)));
    return { count, p50Ms: p50Ms ?? null, p99Ms: p99Ms ?? null, maxMs: maxMs ?? null };
  }
}

/** Returns the upper bound of the bucket that holds the given 1-based rank, or null if there is none. */
function valueAt(counts: Float64Array, rank: number): number | null {
  if (rank < 1) return null;
  let seen = 0;
  for (const [bucket, count] of counts.entries()) {
    seen += count;
    if (seen >= rank) return upperMs(bucket);
  }
  return null;
}

/** Below 16 units, each unit has its own bucket. Above that, the top five bits select the bucket. */
function bucketOf(units: number): number {
  if (units < 16) return Math.max(0, units);
  const octave = 31 - Math.clz32(units);
  return ((octave - 3) << 4) + ((units >> (octave - 4)) & 15);
}

function upperMs(bucket: number): number {
  if (bucket < 16) return (bucket + 1) / UNITS_PER_MS;
  return (((bucket & 15) + 17) * 2 ** ((bucket >> 4) - 1)) / UNITS_PER_MS;
}
