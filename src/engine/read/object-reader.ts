/**
 * Reads streams from data objects: first the head, then an index leaf, then a block. Each goes through the block cache and is
 * verified against the checksum that refers to it, so corrupt bytes are never returned as data. The cache holds blocks
 * decompressed, and all sizes and limits here count them so.
 *
 * Every read returns `object_missing` if the store does not have the object, since the caller's view may be stale. It throws
 * `corrupt` (with the details `objectKey`, `start` and `end`), `incompatible`, or the store's error.
 *
 * Invariant: the records returned belong to the requested stream and are in offset order. None that the object has between the
 * first and the last is omitted.
 */

import type { ObjectStore } from "../../io/storage/object-store.ts";
import { assert } from "../../lib/assert.ts";
import { Semaphore } from "../../lib/async/semaphore.ts";
import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import { ByteReader, concatBytes } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { PAGE_BYTES_MAX } from "../../lib/limits.ts";
import { type ObjectEntry, objectKey } from "../../metadata/state/entries.ts";
import { type BlockCodec, decompressBlock, inlineCodec } from "../objects/block-codec.ts";
import { checkHead, DataObjectHead, headStart } from "../objects/footer.ts";
import { DIRECTORY_ENTRY_BYTES, findPart, IndexEntries, type IndexEntry, isCompressed, PART_COUNT_BYTES } from "../objects/format.ts";
import { OBJECT_HEAD_READ_BYTES } from "../objects/limits.ts";
import { BATCH_HEADER_BYTES, RecordBatchView } from "../records/record-batch-view.ts";
import type { TailState } from "../records/tail-state.ts";
import { decodeTailState } from "../records/tail-state-format.ts";
import type { BlockCache } from "./block-cache.ts";
import { LARGE_READ_BYTES_MIN, LARGE_READS_BYTES_MAX } from "./limits.ts";

/** A large read fails after waiting this long to start. If the store hangs, the reads in flight hold the budget for 30 s or more. */
export const LARGE_READ_WAIT_MS = 20_000;

/** What a reader needs of an object's metadata entry. */
export type ReadableObject = Pick<ObjectEntry, "objectId" | "random" | "summary">;

export interface ReadAheadResult {
  /** The contiguous bytes from the offset onwards that are now cached or in flight. */
  readonly bytes: number;
  /** Whether those bytes reach the end of the stream's records in this object. */
  readonly isEnd: boolean;
}

/** A block that holds only records of one stream, all within `[from, to)`. */
export interface BlockSize {
  readonly from: number;
  readonly to: number;
  /** The records with their framing, before the block was compressed. */
  readonly storedBytes: number;
}

/** Record blocks of one stream, in order. */
interface BlockRun {
  readonly entries: IndexEntry[];
  /** An estimate of the stream's bytes in these blocks, from the requested offset onwards. */
  bytes: number;
  /** The block that follows, or null if the object has no more records of the stream. */
  readonly next: IndexEntry | null;
}

/** The object being read, with its precomputed keys. */
interface Target {
  readonly objectId: number;
  readonly key: string;
  readonly sizeBytes: number;
  /** The cache key of the object's head. */
  readonly headKey: string;
  /** The cache keys of the state leaves and state blocks that have been used, by position. A reused string is hashed only once. */
  readonly stateKeys: Map<number, string>;
}

/** Thrown if the store does not have the object. Always caught within this file. */
class MissingObject extends Error {}

export interface ObjectReaderOptions {
  /** @default inlineCodec */
  readonly codec?: BlockCodec | undefined;
  /** @default LARGE_READS_BYTES_MAX */
  readonly largeReadsBytesMax?: number | undefined;
}

export class ObjectReader {
  /** The parsed form of cached heads. Each read of a stream uses an object's head several times. */
  readonly #heads = new WeakMap<Uint8Array, DataObjectHead>();
  readonly #targets = new WeakMap<ReadableObject, Target>();
  /** Limits memory use when hundreds of readers request large records at the same time. */
  readonly #largeReads: Semaphore;
  readonly #codec: BlockCodec;

  constructor(
    private readonly store: ObjectStore,
    private readonly cache: BlockCache,
    private readonly clusterId: string,
    private readonly clock: Clock,
    { codec = inlineCodec, largeReadsBytesMax = LARGE_READS_BYTES_MAX }: ObjectReaderOptions = {},
  ) {
    this.#codec = codec;
    this.#largeReads = new Semaphore(largeReadsBytesMax);
  }

  /** Returns a reader of the same store that uses another cache. */
  withCache(cache: BlockCache): ObjectReader {
    return new ObjectReader(this.store, cache, this.clusterId, this.clock, { codec: this.#codec });
  }

  /** Names the object for error messages, by its key in the store. */
  describe(object: ReadableObject): string {
    return `data object ${objectKey(this.clusterId, object)}`;
  }

  /** False only if the object holds neither records nor the tail state of the stream. */
  mayContain(object: ReadableObject, streamId: number): Promise<boolean | "object_missing"> {
    return orMissing(async () => (await this.#head(this.#target(object))).mayContain(streamId));
  }

  /** Returns the stream's tail state in this object, or null if it has none. */
  readTailState(object: ReadableObject, streamId: number): Promise<TailState | null | "object_missing"> {
    return orMissing(async () => {
      const target = this.#target(object);
      const head = await this.#head(target);
      const leaf = stateLeafOf(head, streamId);
      if (leaf === null) return null;
      const entry = stateBlockOf(head, await this.#block(target, leaf), streamId);
      return tailStateIn(target, entry, await this.#block(target, entry), streamId);
    });
  }

  /** Like `readTailState`, but uses only the block cache. */
  cachedTailState(object: ReadableObject, streamId: number): TailState | null | "not_cached" {
    const target = this.#target(object);
    const headBytes = this.cache.get(target.headKey);
    if (headBytes === null) return "not_cached";
    const head = this.#headOf(target, headBytes);
    const leaf = stateLeafOf(head, streamId);
    if (leaf === null) return null;
    const leafBytes = this.cache.get(stateKey(target, leaf));
    if (leafBytes === null) return "not_cached";
    const entry = stateBlockOf(head, leafBytes, streamId);
    const block = this.cache.get(stateKey(target, entry));
    return block === null ? "not_cached" : tailStateIn(target, entry, block, streamId);
  }

  /**
   * Returns the stream's batches, starting with the one that contains `fromOffset` or, failing that, the first one after it.
   * Returns at least one batch if there is any, and about `bytesMax` bytes, but no more than `PAGE_BYTES_MAX` plus one batch.
   * A short result does not mean that there are no more: call again from its end. An empty result means that the object has no
   * records of the stream at or above `fromOffset`.
   */
  readBatches(
    object: ReadableObject,
    streamId: number,
    fromOffset: number,
    bytesMax: number,
  ): Promise<readonly RecordBatchView[] | "object_missing"> {
    return orMissing(async () => {
      const target = this.#target(object);
      const head = await this.#head(target);
      if (!head.mayContain(streamId)) return [];
      const bytesNeeded = Math.min(bytesMax, PAGE_BYTES_MAX);
      const batches: RecordBatchView[] = [];
      let { entries, next } = await this.#findRun(target, head, streamId, fromOffset, bytesNeeded);
      for (;;) {
        const only = entries.length === 1 ? entries[0] : undefined;
        const blocks = only === undefined ? await this.#blocks(target, entries) : [await this.#block(target, only)];
        for (const [i, entry] of entries.entries()) collectBatches(batches, target, entry, present(blocks[i]), streamId, fromOffset);
        if (batches.length > 0 || next === null) return batches;
        // The stream's records in these blocks end below the offset, so continue with the next block.
        entries = [next];
        next = null;
      }
    });
  }

  /** Lists the blocks that the index shows to hold only the stream's records within `[from, to)`, in order. Reads none of them. */
  listBlocks(object: ReadableObject, streamId: number, from: number, to: number): Promise<readonly BlockSize[] | "object_missing"> {
    return orMissing(async () => {
      const target = this.#target(object);
      const { entries } = await this.#findRun(target, await this.#head(target), streamId, from, Number.POSITIVE_INFINITY);
      return entries.flatMap(({ streamId: firstId, offset, logicalLength: length }, at) => {
        const next = entries[at + 1];
        if (firstId !== streamId || offset < from || next === undefined || next.offset > to) return [];
        return { from: offset, to: next.offset, storedBytes: length - BATCH_HEADER_BYTES - DIRECTORY_ENTRY_BYTES - PART_COUNT_BYTES };
      });
    });
  }

  /**
   * Prefetches about `bytes` of the stream in `[fromOffset, endOffset)` with one request, as far as the prefetch budget
   * allows. Waits for the index but not for the blocks, and a failure to fetch them is ignored. To keep requests large, it
   * fetches nothing if more than half of the bytes are already cached.
   */
  readAhead(
    object: ReadableObject,
    streamId: number,
    fromOffset: number,
    endOffset: number,
    bytes: number,
  ): Promise<ReadAheadResult | "object_missing"> {
    return orMissing(async () => {
      const target = this.#target(object);
      const head = await this.#head(target);
      if (!head.mayContain(streamId)) return { bytes: 0, isEnd: true };
      const { entries, next } = await this.#findRun(target, head, streamId, fromOffset, bytes);
      const wanted = entries.filter(({ offset }) => offset < endOffset);
      const known = wanted.slice(
        0,
        countWhile(wanted, ({ position }) => this.cache.has(blockKey(target, position))),
      );
      const started = lengthOf(known) * 2 > bytes ? [] : this.#prefetch(target, wanted.slice(known.length));
      return { bytes: lengthOf(known) + lengthOf(started), isEnd: next === null && known.length + started.length === entries.length };
    });
  }

  /** Prefetches the leading run of adjacent blocks, as far as the budget allows, and returns the blocks that it started. */
  #prefetch(target: Target, wanted: readonly IndexEntry[]): readonly IndexEntry[] {
    const neighbors = wanted.slice(
      0,
      countWhile(wanted, (entry, at) => at === 0 || isNextTo(wanted[at - 1], entry)),
    );
    const keys = neighbors.map(({ position, logicalLength }) => ({ key: blockKey(target, position), length: logicalLength }));
    const started = this.cache.prefetch(keys, (count) => this.#loadBlocks(target, neighbors.slice(0, count)));
    return neighbors.slice(0, started);
  }

  /** Finds about `bytes` of the stream's blocks, starting with the one that may contain `fromOffset`. */
  async #findRun(target: Target, head: DataObjectHead, streamId: number, fromOffset: number, bytes: number): Promise<BlockRun> {
    const run: BlockRun = { entries: [], bytes: 0, next: null };
    const firstLeafAt = Math.max(0, head.recordLeaves.lastAtOrBelow(streamId, fromOffset));
    for (let leafAt = firstLeafAt; leafAt < head.recordLeaves.count; leafAt++) {
      const leafEntry = head.recordLeaves.at(leafAt);
      if (leafEntry.streamId > streamId) break;
      const leaf = IndexEntries.ofLeaf(await this.#block(target, leafEntry), head.footer.version);
      const firstAt = leafAt === firstLeafAt ? Math.max(0, leaf.lastAtOrBelow(streamId, fromOffset)) : 0;
      for (let at = firstAt; at < leaf.count; at++) {
        const entry = leaf.at(at);
        if (entry.streamId > streamId) return run;
        const first = run.entries[0];
        if (first !== undefined) {
          if (run.entries.length === 1) run.bytes = usefulBytes(first, entry, streamId, fromOffset);
          if (run.bytes >= bytes) return { ...run, next: entry };
          run.bytes += entry.logicalLength;
        }
        run.entries.push(entry);
      }
    }
    return run;
  }

  #head(target: Target): DataObjectHead | Promise<DataObjectHead> {
    const found = this.cache.find(target.headKey);
    if (found instanceof Uint8Array) return this.#headOf(target, found);
    const fetched = found ?? this.cache.fetch([target.headKey], () => this.#loadHead(target)).then(([bytes]) => bytes);
    return fetched.then((bytes) => this.#headOf(target, present(bytes)));
  }

  #headOf(target: Target, bytes: Uint8Array): DataObjectHead {
    let head = this.#heads.get(bytes);
    if (head === undefined) {
      head = checked(target, target.sizeBytes - bytes.length, target.sizeBytes, (what) => new DataObjectHead(bytes, what));
      this.#heads.set(bytes, head);
    }
    return head;
  }

  /**
   * Loads the head with one ranged read, or with two if the filter and top index are large. Also caches the leaves that the
   * first read includes, which for most objects is all of them.
   */
  async #loadHead(target: Target): Promise<readonly Uint8Array[]> {
    const readFrom = Math.max(0, target.sizeBytes - OBJECT_HEAD_READ_BYTES);
    const end = await this.#read(target, readFrom, target.sizeBytes);
    const identity = { ...target, clusterId: this.clusterId };
    const start = checked(target, readFrom, target.sizeBytes, (what) => headStart(end, identity, what));
    const head = start >= readFrom ? end.subarray(start - readFrom) : concatBytes([await this.#read(target, start, readFrom), end]);
    checked(target, start, target.sizeBytes, (what) => checkHead(head, what));
    const { recordLeaves, stateLeaves } = new DataObjectHead(head, target.key);
    for (const leaves of [recordLeaves, stateLeaves]) {
      for (let at = leaves.count - 1; at >= 0; at--) {
        const { position, length, checksum } = leaves.at(at);
        if (position < readFrom) break;
        const leaf = end.subarray(position - readFrom, position - readFrom + length);
        // Skip a corrupt leaf. The reader that needs it fetches it again and gets the error.
        if (leaf.length === length && checksum64(leaf) === checksum) this.cache.offer(blockKey(target, position), leaf);
      }
    }
    return [head];
  }

  #block(target: Target, entry: IndexEntry): Uint8Array | Promise<Uint8Array> {
    const found = this.cache.find(blockKey(target, entry.position));
    // The common case is a cache hit, which needs no promise.
    if (found instanceof Uint8Array) return found;
    return Promise.resolve(found).then(async (block) => block ?? present((await this.#blocks(target, [entry]))[0]));
  }

  /** The blocks, from the cache or the store. */
  async #blocks(target: Target, needed: readonly IndexEntry[]): Promise<readonly Uint8Array[]> {
    const blocks: (Uint8Array | null)[] = needed.map(() => null);
    // Loops only if a prefetch of one of the blocks failed.
    while (blocks.includes(null)) await this.#fillBlocks(target, needed, blocks);
    return blocks.map(present);
  }

  /** Fills in the blocks that are null, with one request per run of adjacent uncached blocks. */
  async #fillBlocks(target: Target, needed: readonly IndexEntry[], blocks: (Uint8Array | null)[]): Promise<void> {
    const keyOf = (entry: IndexEntry) => blockKey(target, entry.position);
    const found = needed.map((entry, at) => blocks[at] ?? this.cache.find(keyOf(entry)));
    const runs: { readonly firstAt: number; readonly entries: IndexEntry[] }[] = [];
    for (const [at, entry] of needed.entries()) {
      if (found[at] !== null) continue;
      const run = runs.at(-1);
      if (run !== undefined && run.firstAt + run.entries.length === at && isNextTo(run.entries.at(-1), entry)) run.entries.push(entry);
      else runs.push({ firstAt: at, entries: [entry] });
    }
    const fetched = runs.map(({ entries }) => this.cache.fetch(entries.map(keyOf), () => this.#loadBlocks(target, entries)));
    const [foundBlocks, fetchedBlocks] = await Promise.all([Promise.all(found), Promise.all(fetched)]);
    for (const [at, block] of foundBlocks.entries()) blocks[at] = block;
    for (const [at, { firstAt }] of runs.entries()) {
      for (const [i, block] of (fetchedBlocks[at] ?? []).entries()) blocks[firstAt + i] = block;
    }
  }

  /** Reads adjacent blocks with one request, once there is memory for them. */
  async #loadBlocks(target: Target, entries: readonly IndexEntry[]): Promise<readonly Uint8Array[]> {
    const start = entries[0]?.position ?? 0;
    const end = entries.reduce((position, { length }) => position + length, start);
    const bytes = lengthOf(entries);
    if (bytes < LARGE_READ_BYTES_MIN) return this.#decode(target, entries, await this.#read(target, start, end));
    const timeout = new AbortController();
    const timer = this.clock.schedule(LARGE_READ_WAIT_MS, () => timeout.abort());
    const isAcquired = await this.#largeReads.acquire(timeout.signal, bytes);
    timer.cancel();
    if (!isAcquired) {
      const waited = `timed out after ${LARGE_READ_WAIT_MS / 1000} s waiting for other large reads`;
      throw new PicoError("storage_failed", `cannot read data object ${target.key}, bytes ${start} to ${end}: ${waited}`);
    }
    try {
      return await this.#decode(target, entries, await this.#read(target, start, end));
    } finally {
      this.#largeReads.release(bytes);
    }
  }

  /** Verifies the adjacent blocks in `stored`, and decompresses those that are compressed. */
  async #decode(target: Target, entries: readonly IndexEntry[], stored: Uint8Array): Promise<readonly Uint8Array[]> {
    const first = entries[0]?.position ?? 0;
    const slices = new TimeSlicer(this.clock);
    const blocks: Uint8Array[] = [];
    for (const entry of entries) {
      const [start, end] = [entry.position, entry.position + entry.length];
      const block = stored.subarray(start - first, end - first);
      const what = describeRange(target, start, end);
      try {
        if (checksum64(block) !== entry.checksum) throw new PicoError("corrupt", `${what}: the checksum does not match`, { where: what });
        blocks.push(isCompressed(entry) ? await decompressBlock(this.#codec, block, entry, what) : block);
      } catch (error) {
        throw located(error, target, start, end);
      }
      if (isCompressed(entry) && blocks.length < entries.length) await slices.step(entry.logicalLength);
    }
    return blocks;
  }

  async #read(target: Target, start: number, end: number): Promise<Uint8Array> {
    const bytes = await this.store.read(target.key, { start, end });
    if (bytes === null) throw new MissingObject();
    return checked(target, start, end, (what) => {
      if (bytes.length === end - start) return bytes;
      throw new PicoError("corrupt", `${what}: the store has only ${bytes.length} of these bytes`, { where: what });
    });
  }

  #target(object: ReadableObject): Target {
    assert(object.summary !== null, "only committed objects are read");
    let target = this.#targets.get(object);
    if (target === undefined) {
      const { objectId, summary } = object;
      target = {
        objectId,
        key: objectKey(this.clusterId, object),
        sizeBytes: summary.sizeBytes,
        headKey: `${objectId}:head`,
        stateKeys: new Map(),
      };
      this.#targets.set(object, target);
    }
    return target;
  }
}

function present(block: Uint8Array | null | undefined): Uint8Array {
  assert(block !== null && block !== undefined, "a successful fetch returns every requested block");
  return block;
}

async function orMissing<Result>(read: () => Promise<Result>): Promise<Result | "object_missing"> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof MissingObject) return "object_missing";
    throw error;
  }
}

/** Runs a check on bytes of an object, and adds the object's key and the byte range to any error that it throws. */
function checked<Result>(target: Target, start: number, end: number, check: (what: string) => Result): Result {
  try {
    return check(describeRange(target, start, end));
  } catch (error) {
    throw located(error, target, start, end);
  }
}

function describeRange(target: Target, start: number, end: number): string {
  return `data object ${target.key}, bytes ${start} to ${end}`;
}

function located(error: unknown, target: Target, start: number, end: number): unknown {
  if (!isPicoError(error)) return error;
  return new PicoError(error.code, error.message, { ...error.details, objectKey: target.key, start, end }, error.cause);
}

/** Returns the index leaf that may lead to the stream's tail state, or null if the object has none. */
function stateLeafOf(head: DataObjectHead, streamId: number): IndexEntry | null {
  const at = head.mayContain(streamId) ? head.stateLeaves.lastAtOrBelow(streamId, 0) : -1;
  return at < 0 ? null : head.stateLeaves.at(at);
}

function stateBlockOf(head: DataObjectHead, leafBytes: Uint8Array, streamId: number): IndexEntry {
  const leaf = IndexEntries.ofLeaf(leafBytes, head.footer.version);
  return leaf.at(leaf.lastAtOrBelow(streamId, 0));
}

function tailStateIn(target: Target, { position, length }: IndexEntry, block: Uint8Array, streamId: number): TailState | null {
  return checked(target, position, position + length, (what) => {
    const part = findPart(block, streamId, what);
    return part === null ? null : decodeTailState(new ByteReader(block, part.start, part.end, what));
  });
}

/** Estimates the stream's bytes in a block from an offset onwards, using the next block, which starts with the same stream. */
function usefulBytes(block: IndexEntry, next: IndexEntry, streamId: number, fromOffset: number): number {
  if (block.streamId !== streamId) return 0;
  if (fromOffset <= block.offset) return block.logicalLength;
  return (block.logicalLength * (next.offset - fromOffset)) / (next.offset - block.offset);
}

/** Appends the batches of the stream in a block that end above the offset. */
function collectBatches(
  batches: RecordBatchView[],
  target: Target,
  entry: IndexEntry,
  block: Uint8Array,
  streamId: number,
  fromOffset: number,
): void {
  checked(target, entry.position, entry.position + entry.length, (what) => {
    const part = findPart(block, streamId, what);
    for (let at = part?.start ?? 0; part !== null && at < part.end; ) {
      const batch = new RecordBatchView(block, at);
      if (batch.end > part.end) throw new PicoError("corrupt", `${what}: a batch extends past the end of its part`, { where: what });
      if (batch.endOffset > fromOffset) batches.push(batch);
      at = batch.end;
    }
  });
}

function lengthOf(entries: readonly IndexEntry[]): number {
  return entries.reduce((sum, { logicalLength }) => sum + logicalLength, 0);
}

/** Counts the leading items that satisfy the predicate. */
function countWhile<T>(items: readonly T[], holds: (item: T, at: number) => boolean): number {
  const at = items.findIndex((item, index) => !holds(item, index));
  return at < 0 ? items.length : at;
}

function blockKey({ objectId }: Target, position: number): string {
  return `${objectId}:${position}`;
}

function stateKey(target: Target, { position }: IndexEntry): string {
  let key = target.stateKeys.get(position);
  if (key === undefined) {
    key = blockKey(target, position);
    target.stateKeys.set(position, key);
  }
  return key;
}

function isNextTo(before: IndexEntry | undefined, entry: IndexEntry): boolean {
  return before !== undefined && before.position + before.length === entry.position;
}
