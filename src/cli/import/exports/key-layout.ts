/**
 * Finds out from exported rows how the original had placed its keys. No column says whether a segment was a partition, or how many there
 * were, and nothing else survives a query engine. Pure, and bounded in memory.
 *
 * Rows keep their partitions unless PicoMQ's own hash had placed them for another shape. That hash must then place them again, because it
 * also places the records that are appended later.
 */

import { HASH_SPACE, hashKey, partitionOf } from "../../../domain/key-hash.ts";
import { librdkafkaPartitionOf } from "../../../domain/librdkafka-partition.ts";
import { fingerprintOf, KEYS_MAX } from "../../append/key-rounds.ts";
import type { RecordOrigin } from "../input/reader.ts";
import type { StartTimes } from "./origin-order.ts";

/** A pattern counts if keys that were placed in another way would show it less often than this. */
const COINCIDENCE_MAX = 1e-3;
/** The same for a pattern in any one segment, of which there can be a thousand. */
const SEGMENT_COINCIDENCE_MAX = 1e-7;
/** More keys of one segment add no certainty. */
const SEGMENT_KEYS_MAX = 100;
/** Nodes take the time from the database, so their clocks differ by less than this. */
const CLOCK_SKEW_MS_MAX = 1000;

/** Whether a row goes to the partition that it came from, or to that of its key. */
export const PLACEMENTS = ["original", "key"] as const;
export type Placement = (typeof PLACEMENTS)[number];

interface SegmentSpan {
  readonly id: number;
  firstMs: number;
  lastMs: number;
  lowestHash: number;
  highestHash: number;
  /** Those of its first keys. */
  readonly hashes: Set<number>;
}

interface KeyPlace {
  segment: number;
  lastMs: number;
}

export class KeyLayout {
  /** False only if no key has two rows. */
  mayRepeatKeys = false;
  /** False only if each key is in order when the segments are appended one after another. */
  mayNeedRounds = false;
  /** Whether a key was seen in two segments. */
  hasMovedKeys = false;
  readonly #places = new Map<number, KeyPlace>();
  readonly #segments = new Map<number, SegmentSpan>();
  /** The partition counts, up to the target's, with which our hash gives every key's segment. */
  #fittingCounts: number[];
  /** Whether one of those counts gives each key's segment, as in a topic that has grown. */
  #fitsGrowth = true;
  #fitsLibrdkafka = true;

  /** `partitions` is the target's count, or null if it is elastic. */
  constructor(private readonly partitions: number | null) {
    this.#fittingCounts = Array.from({ length: partitions ?? 0 }, (_, at) => at + 1);
  }

  add(key: Uint8Array | null, { segment, timestampMs }: RecordOrigin): void {
    const span = this.#spanOf(segment, timestampMs);
    if (key === null) return;
    const fingerprint = fingerprintOf(key);
    const place = this.#places.get(fingerprint);
    if (place?.segment !== segment) this.#addPlacement(key, span);
    if (place === undefined && this.#places.size < KEYS_MAX) {
      this.#places.set(fingerprint, { segment, lastMs: timestampMs });
      return;
    }
    this.mayRepeatKeys = true;
    if (place === undefined) {
      this.mayNeedRounds = true;
      return;
    }
    this.hasMovedKeys ||= segment !== place.segment;
    this.mayNeedRounds ||= segment < place.segment || timestampMs < place.lastMs;
    place.segment = segment;
    place.lastMs = timestampMs;
  }

  get hasKeys(): boolean {
    return this.#places.size > 0;
  }

  get highestSegment(): number {
    return Math.max(0, ...this.#segments.keys());
  }

  fitsOwnHash(partitions: number): boolean {
    return this.#fittingCounts.includes(partitions);
  }

  /** Where the rows belong, or null if they do not show it. The target must have the partitions that their segments name. */
  placement(partitions: number): Placement | null {
    // Only the rows without a key could move, and they would lose their order.
    if (this.fitsOwnHash(partitions)) return "original";
    // A plain stream is segment 0 too.
    if (this.highestSegment === 0 && !this.#fitsLibrdkafka) return "key";
    if (this.#fitsLibrdkafka) return this.highestSegment > 0 || this.#isConclusive(partitions) ? "original" : null;
    const hadFewer = this.#fittingCounts.length > 0;
    if (hadFewer || (this.hasMovedKeys && this.#fitsGrowth) || this.hasRanges()) return "key";
    return this.#compareSegments();
  }

  /** Whether it is certain that the segments hold ranges of hashes, as those of an elastic topic do. */
  hasRanges(): boolean {
    return this.#keyedSpans().some(isNarrow);
  }

  /** Tells an elastic topic from partitions that a writer chose. With few keys, no segment shows a range by itself. */
  #compareSegments(): Placement | null {
    const spans = this.#keyedSpans();
    const hasPair = (test: (left: SegmentSpan, right: SegmentSpan) => boolean): boolean =>
      spans.some((left) => spans.some((right) => left !== right && test(left, right)));
    if (hasPair(sharesHashesAndTime)) return "original";
    // A split leaves two segments without common hashes, unless all keys happen to be on one side.
    const isUndivided = spans.length > 1 && !hasPair((left, right) => !sharesHashes(left, right));
    if (isUndivided) return this.#isConclusive(2) ? "original" : null;
    if (this.hasMovedKeys || areSeparated(spans)) return "key";
    const count = this.highestSegment + 1;
    const rangeOf = (hash: number): number => Math.floor((hash * count) / HASH_SPACE);
    const fitsEqualRanges = spans.every(({ id, lowestHash, highestHash }) => rangeOf(lowestHash) === id && rangeOf(highestHash) === id);
    return fitsEqualRanges && this.#isConclusive(count) ? "key" : null;
  }

  /** Returns the segments of an elastic topic that seem to have started before their parents ended. */
  startTimes(): StartTimes {
    const startTimes = new Map<number, number>();
    const spans = this.#keyedSpans().sort((left, right) => left.id - right.id);
    if (!this.hasRanges()) return startTimes;
    for (const [at, child] of spans.entries()) {
      const endsMs = spans
        .slice(0, at)
        .filter((parent) => sharesHashes(parent, child))
        .map(({ id, lastMs }) => Math.max(lastMs, startTimes.get(id) ?? 0))
        .filter((endMs) => endMs > child.firstMs && endMs - child.firstMs <= CLOCK_SKEW_MS_MAX);
      if (endsMs.length > 0) startTimes.set(child.id, Math.max(...endsMs));
    }
    return startTimes;
  }

  #spanOf(id: number, timestampMs: number): SegmentSpan {
    let span = this.#segments.get(id);
    if (span === undefined) {
      span = { id, firstMs: timestampMs, lastMs: timestampMs, lowestHash: HASH_SPACE, highestHash: 0, hashes: new Set() };
      this.#segments.set(id, span);
    }
    span.firstMs = Math.min(span.firstMs, timestampMs);
    span.lastMs = Math.max(span.lastMs, timestampMs);
    return span;
  }

  #addPlacement(key: Uint8Array, span: SegmentSpan): void {
    const hash = hashKey(key);
    span.lowestHash = Math.min(span.lowestHash, hash);
    span.highestHash = Math.max(span.highestHash, hash);
    if (span.hashes.size < SEGMENT_KEYS_MAX) span.hashes.add(hash);
    if (this.partitions === null) return;
    const fits = (count: number): boolean => partitionOf(hash, count) === span.id;
    if (!this.#fittingCounts.every(fits)) this.#fittingCounts = this.#fittingCounts.filter(fits);
    this.#fitsLibrdkafka &&= librdkafkaPartitionOf(key, this.partitions) === span.id;
    if (!this.#fitsGrowth || this.#fittingCounts.length > 0) return;
    let count = this.partitions;
    while (count > span.id && !fits(count)) count -= 1;
    this.#fitsGrowth = count > span.id;
  }

  #keyedSpans(): SegmentSpan[] {
    return [...this.#segments.values()].filter(({ hashes }) => hashes.size > 0);
  }

  /** Whether there are too many keys for all of them to be in the right one of `count` places by chance. */
  #isConclusive(count: number): boolean {
    return count ** -this.#places.size < COINCIDENCE_MAX;
  }
}

/** Whether the hashes lie closer together than those of a partition would, which are spread over the whole space. */
function isNarrow({ lowestHash, highestHash, hashes }: SegmentSpan): boolean {
  return hashes.size * ((highestHash - lowestHash) / HASH_SPACE) ** (hashes.size - 1) < SEGMENT_COINCIDENCE_MAX;
}

/** Whether no two segments share hashes, although there are too many keys for that to happen by chance. */
function areSeparated(spans: readonly SegmentSpan[]): boolean {
  const ordered = spans.toSorted((left, right) => left.lowestHash - right.lowestHash);
  // Of all orders of the hashes, the share in which those of each segment are next to each other.
  let chance = 1;
  let keyCount = 0;
  for (const [at, span] of ordered.entries()) {
    const previous = ordered[at - 1];
    if (previous !== undefined && sharesHashes(previous, span)) return false;
    chance *= at + 1;
    for (let count = 1; count <= span.hashes.size; count++) chance *= count / (keyCount + count);
    keyCount += span.hashes.size;
  }
  return chance < COINCIDENCE_MAX;
}

function sharesHashes(left: SegmentSpan, right: SegmentSpan): boolean {
  return left.lowestHash <= right.highestHash && right.lowestHash <= left.highestHash;
}

function sharesHashesAndTime(left: SegmentSpan, right: SegmentSpan): boolean {
  return sharesHashes(left, right) && left.firstMs < right.lastMs && right.firstMs < left.lastMs;
}
