/**
 * Tells a reader which offsets of a stream are aborted. A transaction state is final below its stable offset, so any state will do that
 * reaches the offset: that of the cached log, even if the stream has since moved, or that of the data objects. An offset that no state
 * reaches is never taken for committed.
 */
import { LruMap } from "../../lib/collections/lru-map.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { LogCache } from "../log-cache/log-cache.ts";
import { retainedRangeOf } from "../objects/retained-range.ts";
import type { TailState } from "../records/tail-state.ts";
import { NO_TRANSACTIONS, stableOffsetOf } from "../records/transactions.ts";
import { type AbortedSpan, abortedPageName, abortedPagesPrefixOf, decodeAbortedPage } from "./aborted-pages.ts";

/** A span counts as at least this much, so that those of deleted streams do not pile up. */
const SPAN_BYTES_MIN = 2048;
const OFFSET_BYTES = 8;
const PAGES_MAX = 32;

export interface AbortedOffsetsDeps {
  readonly cache: LogCache;
  readonly metadata: Metadata;
  readonly readTailState: (streamId: number) => Promise<TailState | null>;
  readonly readFirstBody: (entry: StreamEntry) => Promise<Uint8Array>;
}

export class AbortedOffsets {
  /** By stream id, from the uploaded tail states of streams that have no cached log. */
  readonly #stored: LruMap<number, AbortedSpan>;
  /** By the id of the page's stream. */
  readonly #pages = new LruMap<number, AbortedSpan>(PAGES_MAX);

  constructor(
    private readonly deps: AbortedOffsetsDeps,
    cacheBytes: number,
  ) {
    this.#stored = new LruMap(cacheBytes);
  }

  /** Returns a span that contains `offset`, or null if that needs `load`. */
  find(streamId: number, offset: number): AbortedSpan | null {
    const span = this.#latestInMemory(streamId, offset);
    return span !== null && offset >= span.from ? span : null;
  }

  /** Returns null if the stream is not known to have the offset. Throws `unavailable` if it is not stable yet. */
  async load(streamId: number, offset: number): Promise<AbortedSpan | null> {
    const span = await this.latest(streamId, offset);
    return span === null || offset >= span.from ? span : this.#loadPage(streamId, offset);
  }

  /** Like `load`, but returns the span of a tail state, which may start above `offset`. */
  async latest(streamId: number, offset: number): Promise<AbortedSpan | null> {
    const known = this.#latestInMemory(streamId, offset);
    if (known !== null) return known;
    const { transactions = NO_TRANSACTIONS, nextOffset = 0 } = (await this.deps.readTailState(streamId)) ?? {};
    const span = { from: transactions.pagedOffset, end: stableOffsetOf(transactions, nextOffset), ranges: transactions.aborted };
    // Even the largest span is cached, or it would be read again for each page.
    this.#stored.set(streamId, span, Math.min(Math.max(SPAN_BYTES_MIN, span.ranges.length * OFFSET_BYTES), this.#stored.capacity));
    if (offset < span.end) return span;
    if (offset >= Math.max(nextOffset, this.deps.cache.log(streamId)?.durableOffset ?? 0)) return null;
    throw unavailable(`offset ${offset} of stream ${streamId} waits for the end of a transaction`);
  }

  #latestInMemory(streamId: number, offset: number): AbortedSpan | null {
    const log = this.deps.cache.log(streamId);
    if (log !== undefined && offset < log.stableOffset) {
      const { pagedOffset, aborted } = log.durableTransactions ?? NO_TRANSACTIONS;
      return { from: pagedOffset, end: log.stableOffset, ranges: aborted };
    }
    const stored = this.#stored.get(streamId);
    return stored !== undefined && offset < stored.end ? stored : null;
  }

  /** Returns null if the offset has just been trimmed or compacted, and its page deleted. */
  async #loadPage(streamId: number, offset: number): Promise<AbortedSpan | null> {
    const { metadata } = this.deps;
    const isNeeded = (): boolean => offset >= (retainedRangeOf(metadata.view, streamId)?.start ?? Number.POSITIVE_INFINITY);
    try {
      const page = await this.#firstPageAbove(streamId, offset);
      if (page !== null && page.from <= offset) return page;
    } catch (error) {
      if (isNeeded()) throw error;
    }
    if (!isNeeded()) return null;
    const where = `stream ${streamId}, offset ${offset}`;
    throw new PicoError("corrupt", `${where} cannot be read: the page that tells whether it is aborted is missing`, { where });
  }

  /** Skips the pages that were never uploaded, as after a crash. A later attempt has written their offsets to another page. */
  async #firstPageAbove(streamId: number, offset: number): Promise<AbortedSpan | null> {
    const { metadata, readTailState, readFirstBody } = this.deps;
    const pageAfter = (name: string) => metadata.view.listStreams(abortedPagesPrefixOf(streamId), name, 1)[0];
    for (let entry = pageAfter(abortedPageName(streamId, offset)); entry !== undefined; entry = pageAfter(entry.name)) {
      const cached = this.#pages.get(entry.streamId);
      if (cached !== undefined) return cached;
      if (((await readTailState(entry.streamId))?.nextOffset ?? 0) === 0) continue;
      const page = decodeAbortedPage(entry.name, await readFirstBody(entry));
      this.#pages.set(entry.streamId, page);
      return page;
    }
    return null;
  }
}
