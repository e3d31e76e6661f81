/**
 * The index of a queue's kept jobs, with which a lookup need not read their records. Its pages (`index-page.ts`) are the records of a hidden
 * stream, except for the newest, which is in memory until it is full.
 *
 * The index is only a cache. Nothing in the queue's state refers to it, and a lookup reads the records that no page covers. But no page may
 * cover an offset that the stream of kept jobs has yet to assign, as one can after a restore. So `prepare` comes before each append.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { ignorePicoError, isPicoError } from "../../../../lib/errors.ts";
import { KIB } from "../../../../lib/units.ts";
import type { StreamEntry } from "../../../../metadata/state/entries.ts";
import type { QueueContext } from "../../core/context.ts";
import { keptIndexName } from "../../definitions/kept-stream-names.ts";
import { decodePage, type IndexPage, PAGE_OFFSETS_MAX, PageBuilder } from "./index-page.ts";
import { fromKeptRecord } from "./kept-format.ts";

/** A page is stored once it has this many jobs, or their records have this size. That bounds what a load must read again. */
const PAGE_JOBS = 2048;
const PAGE_RECORD_BYTES = 1024 * KIB;
/** The records that are indexed at a time if pages are missing. */
const SCAN_OFFSETS = PAGE_OFFSETS_MAX / 8;
/** A page that cannot be stored grows, and is tried again with each batch. It is given up at this size. */
const UNSTORED_OFFSETS_MAX = PAGE_OFFSETS_MAX / 2;
const PAGES_PER_READ = 32;
/** A trim costs a command, so it waits until about this many pages are obsolete. */
const TRIM_PAGES = 16;

interface StoredPage {
  readonly page: IndexPage;
  readonly storedAtMs: number;
}

/** The page that is not stored yet. */
interface OpenPage {
  readonly streamId: number;
  readonly page: PageBuilder;
  recordBytes: number;
}

export class KeptIndex {
  /** Null until the first append, and after one whose offsets are not known. */
  #open: OpenPage | null = null;
  /** The trim point of the kept jobs when the index was last trimmed. */
  #trimmedForOffset = 0;

  constructor(
    private readonly context: QueueContext,
    /** Creates a hidden stream with the retention of kept jobs, unless it exists. */
    private readonly ensureStream: (name: string) => Promise<unknown>,
  ) {}

  get #index(): StreamEntry | null {
    return this.context.view.streamByName(keptIndexName(this.context.queueId));
  }

  /** Makes the index end at `tail`, which is that of the stream of kept jobs. */
  async prepare(stream: StreamEntry, tail: number): Promise<void> {
    const { streamId } = stream;
    if (this.#open?.streamId === streamId && this.#open.page.to === tail) return;
    this.#open = null;
    let from = Math.max(stream.startOffset, await this.#findEnd(stream, tail));
    while (tail - from > SCAN_OFFSETS) {
      const isStored = await this.#tryStore(streamId, await this.#scan(streamId, from, from + SCAN_OFFSETS));
      from = isStored ? from + SCAN_OFFSETS : tail - SCAN_OFFSETS;
    }
    // The size of those records is not known. Counting them as large stores the page with the next batch, so that no load reads them again.
    this.#open = { streamId, page: await this.#scan(streamId, from, tail), recordBytes: from < tail ? PAGE_RECORD_BYTES : 0 };
  }

  /** Returns the offset at which the stored pages end. An index that is ahead of the stream is deleted. */
  async #findEnd({ streamId }: StreamEntry, tail: number): Promise<number> {
    const index = this.#index;
    if (index === null) return 0;
    const indexTail = await this.context.records.tailOf(index.streamId);
    const [last] = await this.#readPages(index, streamId, Math.max(0, indexTail - 1), indexTail);
    if (last === undefined || last.page.to <= tail) return last?.page.to ?? 0;
    await this.context.cluster.deleteById(index.streamId);
    return 0;
  }

  /** Adds the jobs of a batch, which has been appended at `offset`. `recordBytes` is the size of their records. */
  async add(stream: StreamEntry, offset: number, batch: PageBuilder, recordBytes: number): Promise<void> {
    const open = this.#open;
    if (open === null || open.page.to !== offset) return;
    open.page.addPage(batch);
    open.recordBytes += recordBytes;
    if (open.page.to - open.page.from < PAGE_JOBS && open.recordBytes < PAGE_RECORD_BYTES) return;
    const isStored = await this.#tryStore(stream.streamId, open.page);
    if (!isStored && open.page.to - open.page.from < UNSTORED_OFFSETS_MAX) return;
    this.#open = { streamId: stream.streamId, page: new PageBuilder(open.page.to), recordBytes: 0 };
    if (isStored) await this.#trim(stream).catch(ignorePicoError);
  }

  /** A failure only makes lookups slower, so it must not hold up the jobs. */
  async #tryStore(streamId: number, page: PageBuilder): Promise<boolean> {
    const name = keptIndexName(this.context.queueId);
    try {
      await this.ensureStream(name);
      await this.context.cluster.append(name, [{ key: null, headers: [], body: page.encode(streamId) }]);
      return true;
    } catch (error) {
      if (!isPicoError(error)) throw error;
      return false;
    }
  }

  /** Removes the pages whose jobs have been trimmed before their time, for lack of space. Retention removes the others. */
  async #trim({ streamId, startOffset }: StreamEntry): Promise<void> {
    const index = this.#index;
    if (index === null || startOffset - this.#trimmedForOffset < TRIM_PAGES * PAGE_JOBS) return;
    const firstNeeded = await this.#findFirstPage(index, streamId, ({ page }) => page.to > startOffset);
    if (firstNeeded > index.startOffset) await this.context.cluster.trim(index.streamId, firstNeeded);
    this.#trimmedForOffset = startOffset;
  }

  /** Returns the offset in the index from which on `isReached` is true, by a binary search. */
  async #findFirstPage(index: StreamEntry, streamId: number, isReached: (stored: StoredPage) => boolean): Promise<number> {
    let low = index.startOffset;
    let high = await this.context.records.tailOf(index.streamId);
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const [stored] = await this.#readPages(index, streamId, middle, middle + 1);
      if (stored !== undefined && isReached(stored)) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  /**
   * Yields the offsets of the records that may have a name with this hash, newest first. It may leave out those that were appended before
   * `sinceMs`.
   */
  async *findOffsets(stream: StreamEntry, hash: number, sinceMs: number): AsyncGenerator<number> {
    const { streamId, startOffset } = stream;
    const tail = await this.context.records.tailOf(streamId);
    // The offsets from here on have been searched.
    let searchedFrom = tail;
    for await (const { page, storedAtMs } of this.#pagesNewestFirst(streamId)) {
      yield* this.#searchRecords(streamId, Math.max(startOffset, page.to), searchedFrom, hash);
      if (storedAtMs < sinceMs || page.to <= startOffset) return;
      for (const offset of page.offsetsOf(hash).reverse()) if (offset < searchedFrom) yield offset;
      searchedFrom = Math.min(searchedFrom, page.from);
    }
    yield* this.#searchRecords(streamId, startOffset, searchedFrom, hash);
  }

  /** Like `findOffsets`, for a range that no page covers. */
  async *#searchRecords(streamId: number, from: number, to: number, hash: number): AsyncGenerator<number> {
    for (let end = to; end > from; end -= SCAN_OFFSETS) {
      const page = await this.#scan(streamId, Math.max(from, end - SCAN_OFFSETS), end);
      yield* page.offsetsOf(hash).reverse();
    }
  }

  async *#pagesNewestFirst(streamId: number): AsyncGenerator<StoredPage> {
    if (this.#open?.streamId === streamId) yield { page: this.#open.page, storedAtMs: Number.POSITIVE_INFINITY };
    const index = this.#index;
    if (index === null) return;
    // Most lookups are for recent jobs, so the reads begin small.
    let count = 1;
    for (let to = await this.context.records.tailOf(index.streamId); to > index.startOffset; ) {
      const from = Math.max(index.startOffset, to - count);
      yield* (await this.#readPages(index, streamId, from, to)).reverse();
      await this.#letOthersRun();
      to = from;
      count = Math.min(PAGES_PER_READ, 4 * count);
    }
  }

  /** Reads the pages at the offsets `[from, to)` of the index. `streamId` is that of the kept jobs. */
  async #readPages(index: StreamEntry, streamId: number, from: number, to: number): Promise<StoredPage[]> {
    const pages: StoredPage[] = [];
    await this.#readEach(index.streamId, from, to, ({ body, timestampMs }) => {
      const page = decodePage(body, streamId);
      if (page !== null) pages.push({ page, storedAtMs: timestampMs });
    });
    return pages;
  }

  /** Builds the page for the offsets `[from, to)` from their records. */
  async #scan(streamId: number, from: number, to: number): Promise<PageBuilder> {
    const page = new PageBuilder(from);
    await this.#readEach(streamId, from, to, (record) => {
      const job = fromKeptRecord(record);
      if (job !== null) page.addJob(record.offset, this.context.queue, job.origin, job.record);
    });
    // An erasure may have left a gap at the end.
    page.to = to;
    return page;
  }

  async #readEach(streamId: number, from: number, to: number, visit: (record: StoredRecord) => void): Promise<void> {
    for (let next = from; next < to; ) {
      if (next > from) await this.#letOthersRun();
      const read = await this.context.records.readRange(streamId, next, to);
      for (const record of read.records) if (record.offset < to) visit(record);
      next = read.next;
    }
  }

  /** Reads from the cache never wait for I/O, so a long search would block other requests. */
  #letOthersRun(): Promise<void> {
    return new Promise((resolve) => this.context.clock.soon(resolve));
  }
}
