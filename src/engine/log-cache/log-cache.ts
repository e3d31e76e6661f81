/**
 * The log cache: WAL segments in memory, indexed by stream. It holds every entry that is not in a data object yet, plus as
 * many recent entries as its size allows, so that tail reads need no store request. Uploaded entries that nobody reads
 * expire.
 *
 * The entries stay in their segments' buffers; nothing is copied. They are evicted in arrival order, a whole segment at a
 * time, and only after the segment is uploaded.
 *
 * Invariants:
 * - A stream's entries are consecutive: each starts at the offset where the previous one ended. The only gaps are offsets
 *   that were permanently lost.
 * - Evicted entries are in committed data objects.
 * - `durableOffset` never decreases and never passes an entry whose segment is not durable.
 */
import { assert } from "../../lib/assert.ts";
import { freeBuffer } from "../../lib/memory.ts";
import type { RecordBatchView } from "../records/record-batch-view.ts";
import type { TailChange, TailFold } from "../records/tail-fold.ts";
import type { TailState } from "../records/tail-state.ts";
import { entryEnd, entryStreamId, hasBase } from "../wal/entry.ts";
import type { WalSegment } from "../wal/segment.ts";
import { SEGMENT_HEADER_BYTES } from "../wal/segment-format.ts";
import { CachedSegment, segmentAt } from "./cached-segment.ts";
import type { WalInterval } from "./interval.ts";
import { StreamLog } from "./stream-log.ts";

/** Memory that an entry uses in addition to its bytes: a slot in an array that has room to grow. */
const ENTRY_OVERHEAD_BYTES = 16;
/** The objects of a stream's log and of its changes. Charged to its first entry in each interval, which has a base. */
const STREAM_OVERHEAD_BYTES = 400;
/** The header and the objects of a segment. Charged to its first entry. */
const SEGMENT_OVERHEAD_BYTES = 400;
/** Entries that one call of `evictSome` evicts, rounded up to whole segments. They take well under a millisecond. */
const EVICTED_ENTRIES_PER_STEP = 2048;
const MEASURED_BATCHES_MAX = 2048;
/** An uploaded segment expires once no reader has needed it, or an older one, for this many periods. */
export const UNUSED_PERIODS_MAX = 3;

/** Memory that the cache would take for all the entries of a segment's body. Reads only lengths and flags. */
export function cacheCostBytes(body: Uint8Array): number {
  let costBytes = body.length === 0 ? 0 : SEGMENT_OVERHEAD_BYTES + body.length;
  for (let at = 0; at < body.length; at = entryEnd(body, at)) costBytes += overheadOf(body, at);
  return costBytes;
}

function overheadOf(bytes: Uint8Array, start: number): number {
  return ENTRY_OVERHEAD_BYTES + (hasBase(bytes, start) ? STREAM_OVERHEAD_BYTES : 0);
}

export class LogCache {
  readonly #logs = new Map<number, StreamLog>();
  /** Oldest first, so uploaded segments come first. */
  readonly #segments: (CachedSegment | undefined)[] = [];
  /** Segments before this index are evicted and their slots cleared. */
  #head = 0;
  #endPosition = 0;
  /** The lowest position that was read or not yet uploaded in the current period, and in each of the last ones. */
  #usedFrom = 0;
  readonly #usedFromBefore = Array.from({ length: UNUSED_PERIODS_MAX }, () => 0);
  /** Segments that end at or before this position are expired. */
  #expiredUpTo = 0;
  #sizeBytes = 0;
  #entryCount = 0;
  /** Counters for metrics: pages served entirely from the cache, pages that needed data objects, and evicted entries. */
  hitCount = 0;
  missCount = 0;
  evictionCount = 0;

  /** A lower `sizeBytesMax` takes effect with the next eviction. */
  constructor(public sizeBytesMax: number) {}

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get entryCount(): number {
    return this.#entryCount;
  }

  get streamCount(): number {
    return this.#logs.size;
  }

  log(streamId: number): StreamLog | undefined {
    return this.#logs.get(streamId);
  }

  logs(): Iterable<StreamLog> {
    return this.#logs.values();
  }

  /**
   * Returns the stream's log, creating an empty one at the durable state `tail` if there is none.
   *
   * A log with a lower change number than `tail` is replaced: another node has owned the stream since, and the old entries
   * are evicted with their segments. A log with the same change number but a lower offset skips to the offset of `tail`.
   */
  openLog(streamId: number, tail: TailState): StreamLog {
    let log = this.#logs.get(streamId);
    if (log === undefined || (!log.isHeld && log.durableChangeNumber < tail.changeNumber)) {
      log = new StreamLog(streamId, tail);
      this.#logs.set(streamId, log);
    } else if (!log.isHeld && log.durableChangeNumber === tail.changeNumber && log.durableOffset < tail.nextOffset) {
      log.skipTo(tail.nextOffset);
    }
    return log;
  }

  /** Returns the tail state after the stream's cached entries, or null if they are all uploaded. */
  pendingTailState(streamId: number): TailState | null {
    const changes = this.#logs.get(streamId)?.changes ?? null;
    return changes === null || changes.last.isUploaded ? null : changes.tail.state();
  }

  /** The streams with entries that are not uploaded yet. */
  pendingStreamIds(): readonly number[] {
    const streamIds: number[] = [];
    for (const log of this.#logs.values()) if (!log.isUploaded) streamIds.push(log.streamId);
    return streamIds;
  }

  /** Scans the uploaded segments, so a caller that measures many streams in one turn passes the result to `pendingBytes`. */
  firstPendingPosition(): number {
    const [firstPending] = this.pendingSegments();
    return firstPending?.position ?? 0;
  }

  /** Returns the size of the stream's batches that end above `from` and are not uploaded yet. Of very many, it measures a sample. */
  pendingBytes(streamId: number, from: number, firstPosition?: number): number {
    const log = this.#logs.get(streamId);
    if (log === undefined || log.isUploaded) return 0;
    const positions = log.positionsBetween(firstPosition ?? this.firstPendingPosition(), Number.POSITIVE_INFINITY);
    const stride = Math.ceil(positions.length / MEASURED_BATCHES_MAX);
    let bytes = 0;
    for (let at = 0; at < positions.length; at += stride) {
      const position = positions[at] ?? 0;
      const batch = segmentAt(this.#segments, this.#head, position).batchAt(position);
      if (batch.endOffset > from) bytes += batch.byteLength * Math.min(stride, positions.length - at);
    }
    return bytes;
  }

  /** Returns the offset of the stream's first cached record, or null if there is none. */
  firstOffset(streamId: number): number | null {
    const log = this.#logs.get(streamId);
    return log === undefined || log.batchCount === 0 ? null : this.batch(log, 0).baseOffset;
  }

  /** Returns a cached batch of the stream. Index 0 is the oldest, so an eviction invalidates indexes, but not batches. */
  batch(log: StreamLog, index: number): RecordBatchView {
    const position = log.positionAt(index);
    this.#usedFrom = Math.min(this.#usedFrom, position);
    const cached = segmentAt(this.#segments, this.#head, position);
    cached.isShared = true;
    return cached.batchAt(position);
  }

  /** Returns the index of the stream's first cached batch that ends after `offset`, or `log.batchCount` if there is none. */
  findBatch(log: StreamLog, offset: number): number {
    // Most readers are at the tail. Each batch has a record, so the distance from the tail bounds the search.
    let low = Math.max(0, log.batchCount - Math.max(0, log.nextOffset - offset));
    let high = log.batchCount;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.batch(log, middle).endOffset <= offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Stops serving the stream's present records below `endOffset`, which must be uploaded. Records that are added later are served. */
  noteErased(streamId: number, endOffset: number): void {
    const log = this.#logs.get(streamId);
    if (log !== undefined) log.erasedEnd = Math.min(endOffset, log.durableOffset);
  }

  /** Drops a log that has no session and no entries. */
  dropLogIfIdle(log: StreamLog): void {
    if (!log.isHeld && log.isEmpty) this.#remove(log);
  }

  /**
   * Drops the log of a fully uploaded stream that moves to another node. If the stream came back, its new entries would
   * not follow these. The entries' memory is freed when their segments are evicted.
   */
  forgetLog(streamId: number): void {
    const log = this.#logs.get(streamId);
    if (log === undefined) return;
    assert(log.isUploaded, "a dropped log is fully uploaded");
    this.#remove(log);
  }

  #remove(log: StreamLog): void {
    if (this.#logs.get(log.streamId) === log) this.#logs.delete(log.streamId);
  }

  /** Adds the next segment, and makes room for it. Segments of one WAL must arrive in ascending order. */
  addSegment(interval: WalInterval, segment: WalSegment): CachedSegment {
    this.evictSome();
    const cached = new CachedSegment(interval.wal, segment, this.#endPosition);
    this.#endPosition = cached.endPosition;
    this.#segments.push(cached);
    interval.segments.push(cached);
    return cached;
  }

  /**
   * Adds the next entry of the newest segment, which is in `interval`, and applies its `change` to `tail`. `batchStart` (null without records) and
   * `end` count from the start of the segment. The cache keeps `tail` until the upload, so nothing else may advance it.
   */
  addEntry(interval: WalInterval, log: StreamLog, tail: TailFold, change: TailChange, batchStart: number | null, end: number): void {
    const cached = interval.segments[interval.segments.length - 1];
    assert(cached?.endPosition === this.#endPosition, "entries are added to the newest segment");
    interval.note(log, tail, cached);
    tail.apply(change);
    log.push(change, batchStart === null ? null : cached.position + batchStart, cached.position + end);
    const start = cached.end;
    const costBytes = end - start + overheadOf(cached.segment.bytes, start) + (cached.entryCount === 0 ? SEGMENT_OVERHEAD_BYTES : 0);
    cached.end = end;
    cached.entryCount += 1;
    cached.costBytes += costBytes;
    this.#endPosition = cached.endPosition;
    this.#entryCount += 1;
    this.#sizeBytes += costBytes;
  }

  /** Segments not yet uploaded, oldest first. */
  *pendingSegments(): Generator<CachedSegment> {
    for (const cached of this.#segments) if (cached?.isUploaded === false) yield cached;
  }

  /** Ends a period. The next eviction includes the segments that have expired. */
  expireUnused(): void {
    this.#usedFromBefore.shift();
    this.#usedFromBefore.push(this.#usedFrom);
    this.#expiredUpTo = Math.min(...this.#usedFromBefore);
    const lastUploaded = this.#segments.findLast((cached) => cached?.isUploaded !== false);
    this.#usedFrom = lastUploaded?.endPosition ?? this.#expiredUpTo;
  }

  /** Evicts the oldest uploaded segments until the rest fits and none is expired. */
  evict(): void {
    while (this.evictSome());
  }

  /** Does a short part of `evict`. Returns true if there may be more to evict. */
  evictSome(): boolean {
    const goal = this.evictionCount + EVICTED_ENTRIES_PER_STEP;
    for (let oldest = this.#segments[this.#head]; oldest?.isUploaded === true; oldest = this.#segments[this.#head]) {
      if (this.#sizeBytes <= this.sizeBytesMax && oldest.endPosition > this.#expiredUpTo) break;
      if (this.evictionCount >= goal) return true;
      this.#evictOldest(oldest);
    }
    return false;
  }

  #evictOldest(oldest: CachedSegment): void {
    const { bytes } = oldest.segment;
    for (let at = SEGMENT_HEADER_BYTES; at < oldest.end; ) {
      const log = this.#logs.get(entryStreamId(bytes, at));
      at = entryEnd(bytes, at);
      if (log === undefined || log.isEmpty) continue;
      log.evict(oldest.position + at);
      this.dropLogIfIdle(log);
    }
    if (!oldest.isShared) freeBuffer(bytes);
    this.#entryCount -= oldest.entryCount;
    this.evictionCount += oldest.entryCount;
    this.#sizeBytes -= oldest.costBytes;
    this.#segments[this.#head] = undefined;
    this.#head += 1;
    if (this.#head > 64 && this.#head * 2 > this.#segments.length) {
      this.#segments.splice(0, this.#head);
      this.#head = 0;
    }
  }
}
