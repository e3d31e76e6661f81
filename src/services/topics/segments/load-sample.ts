/** A random sample of the keys recently appended to a segment, from which its owner chooses where to split it, and finds a hot key. */

import { type HashRange, hashKey } from "../../../domain/key-hash.ts";
import { type NewRecords, PackedRecords } from "../../../engine/records/packed-records.ts";
import type { Random } from "../../../lib/random.ts";
import { trafficWeight } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { HotKey } from "../topic-service.ts";
import { sizeOf } from "./merge-runs.ts";

/** The sample covers the current period and the one before it. */
const PERIOD_MS = 10_000;
const SAMPLES_PER_PERIOD = 512;
/** A full sample raises its minimum weight by this factor, and so drops about a fifth of its records. */
const THINNING_FACTOR = 1.25;
/** Fewer records say too little about the load, unless they all repeat one key. */
const SAMPLES_MIN = 32;
/** A key with more than this share of the load is hot: a split leaves most of the load in one child. */
const HOT_KEY_SHARE = 0.5;
/** Only this much of a hot key is kept and shown. */
export const HOT_KEY_BYTES_MAX = 1024;

/**
 * A sample of one period's records by weight. A record of at least `weightMin` is always in it. A lighter one is in it with a
 * probability in proportion to its weight, and then counts as `weightMin`.
 */
interface Period {
  readonly startMs: number;
  readonly hashes: number[];
  readonly weights: number[];
  weightMin: number;
}

interface HashShare {
  readonly hash: number;
  readonly share: number;
}

export interface Cut {
  /** The first hash of the upper child. */
  readonly at: number;
  /** The share of the load that the less busy child gets. */
  readonly smallerShare: number;
  /** The share of the load that one hot key carries, or null if there is none. */
  readonly hotKeyShare: number | null;
}

export class LoadSample {
  #periods: Period[] = [];
  /** The sample has only hashes, because keys may be large. So a key is copied from the first append after its hash was found hot. */
  #watched: { readonly hash: number; key: Uint8Array | null } | null = null;

  /** Where a cut lies in the gap between two hashes, as a fraction. It is drawn once, so that `cut` depends only on the sample. */
  readonly #gapFraction: number;

  constructor(private readonly random: Pick<Random, "fraction">) {
    this.#gapFraction = 0.25 + random.fraction() / 2;
  }

  /** `hashes` is as in `RoutedRecords`. Times are monotonic. */
  add(records: NewRecords, hashes: readonly number[], nowMs: number): void {
    const period = this.#currentPeriod(nowMs);
    for (let at = 0; at < hashes.length; at++) {
      const weight = weightAt(records, hashes, at);
      if (!this.#isSampled(weight, period)) continue;
      period.hashes.push(hashes[at] ?? 0);
      period.weights.push(Math.max(weight, period.weightMin));
      while (period.hashes.length > SAMPLES_PER_PERIOD) this.#thin(period);
    }
    if (this.#watched?.key === null) this.#watched.key = copyKey(records, hashes, this.#watched.hash);
  }

  #isSampled(weight: number, { weightMin }: Period): boolean {
    return weight >= weightMin || this.random.fraction() * weightMin < weight;
  }

  #thin(period: Period): void {
    const { hashes, weights } = period;
    period.weightMin *= THINNING_FACTOR;
    let keptCount = 0;
    for (let at = 0; at < hashes.length; at++) {
      const weight = weights[at] ?? 0;
      if (!this.#isSampled(weight, period)) continue;
      hashes[keptCount] = hashes[at] ?? 0;
      weights[keptCount] = Math.max(weight, period.weightMin);
      keptCount += 1;
    }
    hashes.length = keptCount;
    weights.length = keptCount;
  }

  #currentPeriod(nowMs: number): Period {
    const last = this.#periods.at(-1);
    if (last !== undefined && nowMs - last.startMs < PERIOD_MS) return last;
    const period: Period = { startMs: nowMs, hashes: [], weights: [], weightMin: 1 };
    this.#periods = last === undefined || nowMs - last.startMs >= 2 * PERIOD_MS ? [period] : [last, period];
    return period;
  }

  /**
   * Returns the cut that divides the load most evenly, or the middle of the range if too little is known. A cut next to a hot key
   * leaves no other sampled hash on that side, so two splits leave the key with only the little load that the sample has missed.
   */
  cut(range: HashRange): Cut {
    const middle = midpoint(range.lo, range.hi);
    const shares = this.#sharesByHash();
    if (shares.length === 0) return { at: middle, smallerShare: 0.5, hotKeyShare: null };
    const hot = shares.find(isHot);
    let best = { at: middle, smallerShare: 0 };
    let below = 0;
    for (const [index, lower] of shares.entries()) {
      const upper = shares[index + 1];
      below += lower.share;
      const smallerShare = Math.min(below, 1 - below);
      if (upper !== undefined && smallerShare > best.smallerShare) best = { at: this.#boundaryBetween(lower, upper), smallerShare };
    }
    return { ...best, hotKeyShare: hot?.share ?? null };
  }

  /** Tokens that may not read see the boundaries too. So one must not equal a key's hash, or be computable from the hashes of two. */
  #boundaryBetween(lower: HashShare, upper: HashShare): number {
    return lower.hash + Math.ceil((upper.hash - lower.hash) * this.#gapFraction);
  }

  /** Returns null if no key is hot. Otherwise keeps the key in memory, until `forgetHotKey` or until it is no longer found hot. */
  watchHotKey(): HotKey | null {
    const hot = this.#sharesByHash().find(isHot);
    if (hot?.hash !== this.#watched?.hash) this.#watched = hot === undefined ? null : { hash: hot.hash, key: null };
    return hot === undefined ? null : { share: hot.share, key: this.#watched?.key ?? null };
  }

  forgetHotKey(): void {
    this.#watched = null;
  }

  /** The estimated share of each sampled hash, by ascending hash. Empty if too little is known. */
  #sharesByHash(): HashShare[] {
    const loads = new Map<number, number>();
    for (const { hashes, weights } of this.#periods) {
      for (const [at, hash] of hashes.entries()) loads.set(hash, (loads.get(hash) ?? 0) + (weights[at] ?? 0));
    }
    const sampleCount = this.#periods.reduce((count, { hashes }) => count + hashes.length, 0);
    // A few large appends a second can overload a segment. If their key went unnoticed, the segment would be halved again and again.
    const repeatsOneKey = loads.size === 1 && sampleCount > 1;
    if (sampleCount < SAMPLES_MIN && !repeatsOneKey) return [];
    const total = loads.values().reduce((sum, load) => sum + load, 0);
    return Array.from(loads, ([hash, load]) => ({ hash, share: load / total })).sort((left, right) => left.hash - right.hash);
  }
}

function isHot({ share }: HashShare): boolean {
  return share > HOT_KEY_SHARE;
}

/** The weight of the records with the hash at this index. A single hash stands for all records. */
function weightAt(records: NewRecords, hashes: readonly number[], at: number): number {
  if (records instanceof PackedRecords) return trafficWeight(records.length, records.sizeBytes) / hashes.length;
  const record = records[at];
  if (hashes.length > 1 && record !== undefined) return trafficWeight(1, sizeOf(record));
  return records.reduce((sum, each) => sum + trafficWeight(1, sizeOf(each)), 0);
}

/** Copies, because the key is a view of the whole request. Returns null if no record has a key with this hash. */
function copyKey(records: NewRecords, hashes: readonly number[], hash: number): Uint8Array | null {
  const key = records instanceof PackedRecords ? null : (records[hashes.indexOf(hash)]?.key ?? null);
  return key === null || hashKey(key) !== hash ? null : Uint8Array.from(key.subarray(0, HOT_KEY_BYTES_MAX));
}

function midpoint(lo: number, hi: number): number {
  return Math.floor((lo + hi) / 2);
}
