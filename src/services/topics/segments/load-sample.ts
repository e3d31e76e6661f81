/** A random sample of the keys recently appended to a segment, from which its owner chooses where to split it. */

import type { HashRange } from "../../../domain/key-hash.ts";
import { type NewRecords, PackedRecords } from "../../../engine/records/packed-records.ts";
import type { Random } from "../../../lib/random.ts";
import { trafficWeight } from "../../../metadata/membership/heartbeat-traffic.ts";
import { sizeOf } from "./merge-runs.ts";

/** The sample covers the current period and the one before it. */
const PERIOD_MS = 10_000;
const SAMPLES_PER_PERIOD = 512;
/** Fewer records say too little about the load. */
const SAMPLES_MIN = 32;
/** A key with more than this share of the load is hot: a split would leave most of the load in one child. */
const HOT_KEY_SHARE = 0.5;

/** A reservoir sample of one period's records. */
interface Period {
  readonly startMs: number;
  readonly hashes: number[];
  readonly weights: number[];
  seenCount: number;
}

export interface Cut {
  /** The first hash of the upper child. */
  readonly at: number;
  /** The share of the load that one hot key carries, or null if there is none. */
  readonly hotKeyShare: number | null;
}

export class LoadSample {
  #periods: Period[] = [];

  constructor(private readonly random: Pick<Random, "fraction">) {}

  /** `hashes` is as in `RoutedRecords`. Times are monotonic. */
  add(records: NewRecords, hashes: readonly number[], nowMs: number): void {
    const period = this.#currentPeriod(nowMs);
    const recordsPerHash = records.length / hashes.length;
    for (let at = 0; at < hashes.length; at++) {
      period.seenCount += 1;
      const slot = period.seenCount <= SAMPLES_PER_PERIOD ? period.seenCount - 1 : Math.floor(this.random.fraction() * period.seenCount);
      if (slot >= SAMPLES_PER_PERIOD) continue;
      const record = records instanceof PackedRecords ? undefined : records[at];
      period.hashes[slot] = hashes[at] ?? 0;
      period.weights[slot] = recordsPerHash * trafficWeight(1, record === undefined ? 0 : sizeOf(record));
    }
  }

  #currentPeriod(nowMs: number): Period {
    const last = this.#periods.at(-1);
    if (last !== undefined && nowMs - last.startMs < PERIOD_MS) return last;
    const period: Period = { startMs: nowMs, hashes: [], weights: [], seenCount: 0 };
    this.#periods = last === undefined || nowMs - last.startMs >= 2 * PERIOD_MS ? [period] : [last, period];
    return period;
  }

  /** Returns the median of the load, or the middle of the range if too little is known. The range must hold at least two hashes. */
  cut(range: HashRange): Cut {
    const middle = midpoint(range.lo, range.hi);
    if (this.#periods.reduce((count, { hashes }) => count + hashes.length, 0) < SAMPLES_MIN) return { at: middle, hotKeyShare: null };
    const loads = this.#loadsByHash();
    const total = loads.reduce((sum, [, weight]) => sum + weight, 0);
    const topShare = loads.reduce((top, [, weight]) => Math.max(top, weight), 0) / total;
    let best = { at: middle, imbalance: Number.POSITIVE_INFINITY };
    let below = 0;
    for (const [index, [hash, weight]] of loads.entries()) {
      const next = loads[index + 1]?.[0];
      below += weight;
      const imbalance = Math.abs(total - 2 * below);
      if (next !== undefined && imbalance < best.imbalance) best = { at: midpoint(hash, next + 1), imbalance };
    }
    return { at: best.at, hotKeyShare: topShare > HOT_KEY_SHARE ? topShare : null };
  }

  /** The estimated load of each sampled hash, by ascending hash. */
  #loadsByHash(): [hash: number, weight: number][] {
    const loads = new Map<number, number>();
    for (const { hashes, weights, seenCount } of this.#periods) {
      for (const [at, hash] of hashes.entries()) loads.set(hash, (loads.get(hash) ?? 0) + ((weights[at] ?? 0) * seenCount) / hashes.length);
    }
    return [...loads].sort(([left], [right]) => left - right);
  }
}

function midpoint(lo: number, hi: number): number {
  return Math.floor((lo + hi) / 2);
}
