/**
 * Reads without a byte limit (`bytes=0`): the response runs from the first page to the tail as it was when the read began.
 * Offsets have no gaps, so the record count that starts a binary batch is known in advance.
 */
import { utf8Encoder } from "../../../lib/bytes.ts";
import type { ReadPage } from "../../../services/streams/stream-service.ts";
import { encodePicoBinaryItems, encodePicoJsonItems, isOversized, partsOf, picoJsonChunks } from "../codec/page-encoding.ts";
import type { EncodePart } from "../server/streamed-pages.ts";

export type PicoFormat = "json" | "binary" | "raw";

/** A binary batch counts its records in 32 bits. */
const BINARY_RECORDS_MAX = 2 ** 32 - 1;

/** Where the read ends: at the tail, after `recordsMax` records, or at the most that the format can count. */
export function lastOffsetOf(page: ReadPage, recordsMax: number, format: string): number {
  const countMax = Math.min(recordsMax || Number.POSITIVE_INFINITY, format === "binary" ? BINARY_RECORDS_MAX : Number.POSITIVE_INFINITY);
  return Math.min(page.info.nextOffset, page.from + countMax);
}

/** Encodes the pages of the range `[from, last)` as one body. */
export function picoPartEncoder(format: PicoFormat, from: number, last: number): EncodePart {
  return function* (page, isLast) {
    const isFirst = page.from === from;
    switch (format) {
      case "json":
        if (isOversized(page)) return picoJsonChunks(page, { isFirst, isLast });
        return [utf8Encoder.encode(`${isFirst ? "[" : ","}${yield* encodePicoJsonItems(page)}${isLast ? "]" : ""}`)];
      case "binary":
        return yield* encodePicoBinaryItems(page, isFirst ? last - from : null);
      case "raw":
        return partsOf(page);
    }
  };
}
