/**
 * Measures a node's append rates over a sliding window, in total and for its busiest streams. An append costs one map update.
 *
 * Memory is bounded however many streams are active: when too many are counted, the less busy half is dropped. The totals stay
 * exact. A stream's rate is never too high, and is too low only for a stream that is small among thousands.
 */

import { TRAFFIC_WINDOW_MS } from "../../../domain/limits.ts";
import {
  type AppendRates,
  TRAFFIC_STREAMS_MAX,
  type TrafficReport,
  trafficWeight,
} from "../../../metadata/membership/heartbeat-traffic.ts";

/** Minimum length of an interval. It is below the time between two heartbeats, so that each carries a new report. */
const INTERVAL_MS_MIN = 500;
/** Maximum number of streams counted in the open interval. */
export const METERED_STREAMS_MAX = 4096;
/** Streams kept from each closed interval. More than a report lists, because the busiest differ from one interval to the next. */
const INTERVAL_STREAMS_MAX = 4 * TRAFFIC_STREAMS_MAX;

interface Counts {
  records: number;
  bytes: number;
}

interface Interval {
  readonly startMs: number;
  readonly endMs: number;
  readonly total: Counts;
  readonly hidden: Counts;
  readonly byStreamId: ReadonlyMap<number, Counts>;
}

export class TrafficMeter {
  /** Gets each stream's counts at the end of an interval, also those that no report lists. */
  onCounted: ((name: string, counts: Counts) => void) | null = null;
  #total: Counts = { records: 0, bytes: 0 };
  #hidden: Counts = { records: 0, bytes: 0 };
  #byName = new Map<string, Counts>();
  /** When the open interval started. Null before the first report. */
  #startMs: number | null = null;
  #intervals: Interval[] = [];
  #report: TrafficReport = { recordsPerSec: 0, bytesPerSec: 0, streams: [] };

  /** Streams counted in the open interval. */
  get streamCount(): number {
    return this.#byName.size;
  }

  count(name: string, records: number, bytes: number): void {
    this.#total.records += records;
    this.#total.bytes += bytes;
    const counts = this.#byName.get(name);
    if (counts !== undefined) {
      counts.records += records;
      counts.bytes += bytes;
      return;
    }
    if (this.#byName.size >= METERED_STREAMS_MAX) keepBusiest(this.#byName, METERED_STREAMS_MAX / 2);
    this.#byName.set(name, { records, bytes });
  }

  /** Like `count`, for a hidden stream. Its appends load the node like any others, but are no client's. */
  countHidden(name: string, records: number, bytes: number): void {
    this.#hidden.records += records;
    this.#hidden.bytes += bytes;
    this.count(name, records, bytes);
  }

  /**
   * Returns the rates over the window that ends at the monotonic time `nowMs`, or at most half a second earlier. The meter has no
   * timer, so this must be called regularly. `streamIdOf` returns null for a stream that no longer exists.
   */
  report(nowMs: number, streamIdOf: (name: string) => number | null): TrafficReport {
    this.#startMs ??= nowMs;
    if (nowMs - this.#startMs < INTERVAL_MS_MIN) return this.#report;
    for (const [name, counts] of this.#byName) this.onCounted?.(name, counts);
    keepBusiest(this.#byName, INTERVAL_STREAMS_MAX);
    const byStreamId = new Map<number, Counts>();
    for (const [name, counts] of this.#byName) {
      const streamId = streamIdOf(name);
      if (streamId !== null) byStreamId.set(streamId, counts);
    }
    const windowStartMs = nowMs - TRAFFIC_WINDOW_MS;
    this.#intervals = this.#intervals.filter(({ endMs }) => endMs > windowStartMs);
    this.#intervals.push({ startMs: this.#startMs, endMs: nowMs, total: this.#total, hidden: this.#hidden, byStreamId });
    this.#startMs = nowMs;
    this.#total = { records: 0, bytes: 0 };
    this.#hidden = { records: 0, bytes: 0 };
    this.#byName = new Map();
    this.#report = summarize(this.#intervals, windowStartMs);
    return this.#report;
  }
}

function summarize(intervals: readonly Interval[], windowStartMs: number): TrafficReport {
  const total: Counts = { records: 0, bytes: 0 };
  const hidden: Counts = { records: 0, bytes: 0 };
  const sums = new Map<number, Counts>();
  for (const interval of intervals) {
    // The oldest interval may lie partly before the window.
    const fraction = Math.min(1, (interval.endMs - windowStartMs) / (interval.endMs - interval.startMs));
    addTo(total, interval.total, fraction);
    addTo(hidden, interval.hidden, fraction);
    for (const [streamId, counts] of interval.byStreamId) {
      const sum = sums.get(streamId) ?? { records: 0, bytes: 0 };
      sums.set(streamId, addTo(sum, counts, fraction));
    }
  }
  keepBusiest(sums, TRAFFIC_STREAMS_MAX);
  const busiest = [...sums].sort(([, left], [, right]) => weigh(right) - weigh(left));
  const streams = busiest.map(([streamId, counts]) => ({ streamId, ...toRates(counts) }));
  return { ...toRates(total), ...(hidden.records > 0 && { hidden: toRates(hidden) }), streams };
}

function addTo(sum: Counts, { records, bytes }: Counts, fraction: number): Counts {
  sum.records += records * fraction;
  sum.bytes += bytes * fraction;
  return sum;
}

/** Rounds to a tenth of a record and to whole bytes, which keeps the heartbeat short. */
function toRates({ records, bytes }: Counts): AppendRates {
  const seconds = TRAFFIC_WINDOW_MS / 1000;
  return { recordsPerSec: Math.round((records / seconds) * 10) / 10, bytesPerSec: Math.round(bytes / seconds) };
}

function weigh({ records, bytes }: Counts): number {
  return trafficWeight(records, bytes);
}

/** Deletes all but the `count` busiest entries. Among equals, the oldest go first. */
function keepBusiest<Key>(entries: Map<Key, Counts>, count: number): void {
  const excess = entries.size - count;
  if (excess <= 0) return;
  const weights = new Float64Array(entries.size);
  let at = 0;
  for (const counts of entries.values()) weights[at++] = weigh(counts);
  const cutoff = weights.sort()[excess - 1] ?? 0;
  let tiesLeft = excess - weights.indexOf(cutoff);
  for (const [key, counts] of entries) {
    const weight = weigh(counts);
    if (weight < cutoff || (weight === cutoff && tiesLeft-- > 0)) entries.delete(key);
  }
}
