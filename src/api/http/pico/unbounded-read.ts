/**
 * Reads without a byte limit (`bytes=0`): the response runs from the first page to the tail as it was when the read began.
 *
 * Its headers, and the start of a binary batch, tell how many records follow. Without gaps, the offsets give that number. Otherwise
 * the pages are walked twice, and the response is aborted if compaction removes some of its records in between.
 */
import { takeTurn } from "../../../lib/async/work-queue.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { unavailable } from "../../../lib/errors.ts";
import type { ReadPage } from "../../../services/streams/stream-service.ts";
import { encodePicoBinaryItems, encodePicoJsonItems, isOversized, partsOf, picoJsonChunks } from "../codec/page-encoding.ts";
import type { Exchange } from "../server/exchange.ts";
import { budgetOf } from "../server/response-budget.ts";
import { type EncodePart, type PageSources, readNextPage, streamedPageBytes } from "../server/streamed-pages.ts";
import type { PageSpan, PicoFormat } from "./page.ts";

/** A binary batch counts its records in 32 bits. */
const BINARY_RECORDS_MAX = 2 ** 32 - 1;

/** The read ends after `recordsMax` records, or at the most that the format can count. */
export function recordsMaxOf(recordsMax: number, format: string): number {
  return Math.min(recordsMax || Number.POSITIVE_INFINITY, format === "binary" ? BINARY_RECORDS_MAX : Number.POSITIVE_INFINITY);
}

/** What the response covers, on a stream without gaps. */
export function denseSpanOf(first: ReadPage, recordsMax: number): PageSpan {
  const next = Math.min(first.info.nextOffset, first.from + recordsMax);
  return spanOf(first, next, next - first.from);
}

/** Reads all pages to find what the response covers. */
export async function measureSpan(sources: PageSources, exchange: Exchange, first: ReadPage, recordsMax: number): Promise<PageSpan> {
  const { name, streamId, nextOffset: end } = first.info;
  const { signal } = exchange.request;
  let { next, recordCount } = first;
  while (next < end && recordCount < recordsMax) {
    // Cached pages are read without waiting, so let other requests run in between.
    await takeTurn(sources.work);
    if (signal.aborted) throw unavailable("the client has closed the connection");
    const limits = { recordsMax: Math.min(recordsMax - recordCount, end - next), bytesMax: streamedPageBytes(budgetOf(exchange)) };
    const page = await readNextPage(sources, streamId, { name, from: next, end, ...limits });
    next = page.next;
    recordCount += page.recordCount;
  }
  return spanOf(first, next, recordCount);
}

function spanOf({ from, info }: ReadPage, next: number, recordCount: number): PageSpan {
  const isUpToDate = next === info.nextOffset;
  return { from, next, recordCount, isUpToDate, isEnd: isUpToDate && info.isClosed };
}

/** Encodes the pages of the span as one body. */
export function picoPartEncoder(format: PicoFormat, { from, recordCount }: PageSpan, withEventTimes: boolean): EncodePart {
  let sentCount = 0;
  return function* (page, isLast) {
    const isFirst = sentCount === 0;
    sentCount += page.recordCount;
    if (isLast && sentCount !== recordCount) throw unavailable("the stream was compacted during the read");
    switch (format) {
      case "json": {
        if (isOversized(page)) return picoJsonChunks(page, { isFirst, isLast });
        const items = page.recordCount === 0 ? "" : `${isFirst ? "[" : ","}${yield* encodePicoJsonItems(page)}`;
        return [utf8Encoder.encode(isLast ? `${sentCount === 0 ? "[" : items}]` : items)];
      }
      case "binary":
        return yield* encodePicoBinaryItems(page, page.from === from ? recordCount : null, withEventTimes);
      case "raw":
        return partsOf(page);
    }
  };
}
