/**
 * The log cache: WAL entries in memory, indexed by stream. It holds every entry that is not in a data object yet, plus as
 * many recent entries as its size allows, so that tail reads need no store request.
 *
 * An entry is a byte range in its WAL segment's buffer; nothing is copied. Entries are evicted in arrival order, a whole
 * segment at a time, and only after the segment is uploaded.
 *
 * Invariants:
 * - A stream's entries are consecutive: each starts at the offset where the previous one ended. The only gaps are offsets
 *   that were permanently lost.
 * - Evicted entries are in committed data objects.
 * - `durableOffset` never decreases and never passes an entry whose segment is not durable.
 */
import { assert } from "../../lib/assert.ts";
import type { TimeSlicer } from "../../lib/async/time-slicer.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../../lib/identity/registration.ts";
import { TailFold } from "../records/tail-fold.ts";
import type { TailState } from "../records/tail-state.ts";
import { countWalEntries, decodeWalEntry, hasBase, type WalEntry } from "../wal/entry.ts";
import type { WalSegment } from "../wal/segment.ts";
import { describeSegment } from "../wal/segment-format.ts";

/**
 * Memory that an entry uses in addition to its bytes: the object, its slots in two arrays, a share of its stream's and
 * segment's objects, and allocator overhead. Measured from the resident memory of a million entries with small records.
 */
const ENTRY_OVERHEAD_BYTES = 400;

/** Memory that the cache would take for all the entries of a segment's body. */
export function cacheCostBytes(body: Uint8Array): number {
  return body.length + countWalEntries(body) * ENTRY_OVERHEAD_BYTES;
}

/** Called with null once the entry is durable, or with an error if it never will be. */
export type EntryCompletion = (error: Error | null) => void;

/** One WAL entry of one stream. */
export class LogEntry {
  constructor(
    readonly log: StreamLog,
    readonly cached: CachedSegment,
    /** Byte range in `segment.bytes`. */
    readonly start: number,
    readonly end: number,
    readonly changeNumber: number,
    /** Records `[baseOffset, nextOffset)`; equal for an entry without records. */
    readonly baseOffset: number,
    readonly nextOffset: number,
    /** Where its record batch begins in `segment.bytes`; -1 without records. */
    readonly batchStart: number,
    /** Cleared once called. */
    public completion: EntryCompletion | null,
  ) {}

  get segment(): WalSegment {
    return this.cached.segment;
  }

  /** Memory that the entry takes. */
  get costBytes(): number {
    return this.end - this.start + ENTRY_OVERHEAD_BYTES;
  }
}

/** The cached entries of one stream, oldest first. */
export class StreamLog {
  /** First offset that is not durable. */
  durableOffset: number;
  /** Change number of the last durable entry. */
  durableChangeNumber: number;
  /** Segment number, in this registration's WAL, of the stream's last entry; 0 before the first. */
  lastNumber = 0;
  /** True while a session serves the stream, which keeps the log even if it is empty. */
  isHeld = false;
  /** Where the next entry begins. */
  #nextOffset: number;
  #entries: (LogEntry | undefined)[] = [];
  /** Entries before this index are evicted. Their slots are cleared, because each would keep a whole segment in memory. */
  #head = 0;

  constructor(
    readonly streamId: number,
    tail: TailState,
  ) {
    this.durableOffset = tail.nextOffset;
    this.durableChangeNumber = tail.changeNumber;
    this.#nextOffset = tail.nextOffset;
  }

  get isEmpty(): boolean {
    return this.#head === this.#entries.length;
  }

  get last(): LogEntry | undefined {
    return this.#entries[this.#entries.length - 1];
  }

  get first(): LogEntry | undefined {
    return this.#entries[this.#head];
  }

  /** First cached offset, or the durable offset if nothing is cached. */
  get firstOffset(): number {
    return this.first?.baseOffset ?? this.durableOffset;
  }

  push(entry: LogEntry): void {
    assert(this.#nextOffset === entry.baseOffset, "entries of a stream are consecutive");
    assert(this.last === undefined || this.last.changeNumber < entry.changeNumber, "change numbers of a stream increase");
    this.#entries.push(entry);
    this.#nextOffset = entry.nextOffset;
  }

  /** Continues the log at `offset`, skipping lost offsets. The last entry must be durable. */
  skipTo(offset: number): void {
    assert(
      this.#nextOffset === this.durableOffset && offset >= this.durableOffset,
      "a log skips only forward, and only when it is fully durable",
    );
    this.durableOffset = offset;
    this.#nextOffset = offset;
  }

  /** Evicts the oldest entry, which must be `entry`. */
  evict(entry: LogEntry): void {
    assert(this.first === entry, "entries are evicted in order");
    this.#entries[this.#head] = undefined;
    this.#head += 1;
    if (this.isEmpty) {
      this.#entries = [];
      this.#head = 0;
    } else if (this.#head > 32 && this.#head * 2 > this.#entries.length) {
      this.#entries = this.#entries.slice(this.#head);
      this.#head = 0;
    }
  }

  /** Cached entries up to `last`, oldest first. */
  upTo(last: LogEntry): readonly LogEntry[] {
    const entries: LogEntry[] = [];
    for (let at = this.#head; at < this.#entries.length; at++) {
      const entry = this.#entries[at];
      if (entry !== undefined) entries.push(entry);
      if (entry === last) break;
    }
    return entries;
  }

  /** Yields entries starting with the one that contains `offset`, which must be at least `firstOffset`. */
  *from(offset: number): Generator<LogEntry> {
    let low = this.#head;
    let high = this.#entries.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      const entry = this.#entries[middle];
      if (entry !== undefined && entry.nextOffset <= offset) low = middle + 1;
      else high = middle;
    }
    for (let at = low; at < this.#entries.length; at++) {
      const entry = this.#entries[at];
      if (entry !== undefined) yield entry;
    }
  }
}

/** A cached WAL segment of any registration, with its entries in stored order. */
export class CachedSegment {
  readonly entries: LogEntry[] = [];
  isUploaded = false;

  constructor(
    readonly wal: RegistrationName,
    readonly segment: WalSegment,
    /** Monotonic time of its first entry. */
    readonly startedMs: number,
  ) {}

  get number(): number {
    return this.segment.number;
  }
}

export class LogCache {
  readonly #logs = new Map<number, StreamLog>();
  /** Oldest first, so uploaded segments come first. */
  readonly #segments: (CachedSegment | undefined)[] = [];
  /** Segments before this index are evicted and their slots cleared. */
  #head = 0;
  #sizeBytes = 0;
  #entryCount = 0;
  /** Counters for metrics: pages served entirely from the cache, pages that needed data objects, and evicted entries. */
  hitCount = 0;
  missCount = 0;
  evictionCount = 0;

  constructor(readonly sizeBytesMax: number) {}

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
    const log = this.#logs.get(streamId);
    const last = log?.last;
    if (log === undefined || last === undefined || last.cached.isUploaded) return null;
    return foldEntries(log.upTo(last), last.cached.wal).state();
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
    assert(log.last === undefined || log.last.cached.isUploaded, "a dropped log is fully uploaded");
    this.#remove(log);
  }

  #remove(log: StreamLog): void {
    if (this.#logs.get(log.streamId) === log) this.#logs.delete(log.streamId);
  }

  /** Adds the next segment. Segments of one WAL must arrive in ascending order. */
  addSegment(wal: RegistrationName, segment: WalSegment, nowMs: number): CachedSegment {
    const cached = new CachedSegment(wal, segment, nowMs);
    this.#segments.push(cached);
    return cached;
  }

  addEntry(cached: CachedSegment, entry: LogEntry): void {
    entry.log.push(entry);
    cached.entries.push(entry);
    this.#entryCount += 1;
    this.#sizeBytes += entry.costBytes;
  }

  /** Segments not yet uploaded, oldest first. */
  *pendingSegments(): Generator<CachedSegment> {
    for (let at = this.#head; at < this.#segments.length; at++) {
      const cached = this.#segments[at];
      if (cached !== undefined && !cached.isUploaded) yield cached;
    }
  }

  /** Evicts the oldest uploaded segments until the rest fits. */
  evict(): void {
    while (this.#sizeBytes > this.sizeBytesMax) {
      const oldest = this.#segments[this.#head];
      if (oldest === undefined || !oldest.isUploaded) break;
      this.#segments[this.#head] = undefined;
      this.#head += 1;
      this.#entryCount -= oldest.entries.length;
      this.evictionCount += oldest.entries.length;
      for (const entry of oldest.entries) {
        entry.log.evict(entry);
        this.#sizeBytes -= entry.costBytes;
        this.dropLogIfIdle(entry.log);
      }
    }
    if (this.#head > 64 && this.#head * 2 > this.#segments.length) {
      this.#segments.splice(0, this.#head);
      this.#head = 0;
    }
  }
}

/** Computes the tail state after consecutive entries of one stream, at least one of which must carry a base. */
function foldEntries(entries: readonly LogEntry[], wal: RegistrationName): TailFold {
  const { fold, rest } = startFold(entries, wal);
  for (const entry of rest) fold.apply(decode(entry, wal));
  return fold;
}

/** Like `foldEntries`, but yields to the event loop, since there may be hundreds of thousands of entries. */
export async function foldEntriesInSlices(entries: readonly LogEntry[], wal: RegistrationName, slices: TimeSlicer): Promise<TailFold> {
  const { fold, rest } = startFold(entries, wal);
  for (const entry of rest) {
    fold.apply(decode(entry, wal));
    const pause = slices.step(0);
    if (pause !== null) await pause;
  }
  return fold;
}

/** Returns a fold at the newest base, and the entries to apply, starting with the one that carries it. */
function startFold(entries: readonly LogEntry[], wal: RegistrationName): { readonly fold: TailFold; readonly rest: readonly LogEntry[] } {
  const from = entries.findLastIndex((entry) => hasBase(entry.segment.bytes, entry.start));
  const first = entries[from];
  if (first === undefined) {
    const streamId = entries[0]?.log.streamId ?? -1;
    throw new PicoError("corrupt", `WAL ${formatRegistration(wal)}: the first entry of stream ${streamId} has no tail state`, {
      where: `WAL ${formatRegistration(wal)}, stream ${streamId}`,
    });
  }
  const { base } = decode(first, wal);
  assert(base !== null, "the entry has the base that its flags promise");
  return { fold: new TailFold(base), rest: from === 0 ? entries : entries.slice(from) };
}

function decode(entry: LogEntry, wal: RegistrationName): WalEntry {
  return decodeWalEntry(entry.segment.bytes, entry.start, describeSegment(wal, entry.segment.number));
}
