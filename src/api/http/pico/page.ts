/** Requests and encodes one page of a Pico read. Shared by catch-up and live reads. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { BufferPool } from "../../../lib/buffer-pool.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { ReadPage, ReadRequest } from "../../../services/streams/stream-service.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { collectPieces } from "../codec/chunks.ts";
import {
  encodePicoBinaryItems,
  encodePicoJsonPage,
  isOversized,
  PageCache,
  partsOf,
  picoJsonChunks,
  SteppedPageCache,
} from "../codec/page-encoding.ts";
import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import { type Body, encodeSharedBody, sharedBody } from "../server/response.ts";
import { respondWhenEncoded } from "../server/response-budget.ts";
import type { PicoContext } from "./context.ts";
import type { DecodeMode } from "./decoded-read.ts";
import { picoResponse } from "./responses.ts";

export type PicoFormat = "json" | "binary" | "raw";

/** Response bodies, encoded once for all readers of a page. */
const jsonBodies = new SteppedPageCache<Body>(function* (page) {
  return isOversized(page) ? sharedBody(yield* collectPieces(picoJsonChunks(page))) : yield* encodePicoJsonPage(page);
});
const binaryBodies = binaryBodyCache({ withEventTimes: false });
const timedBinaryBodies = binaryBodyCache({ withEventTimes: true });
const rawBodies = new PageCache((page) => sharedBody(partsOf(page)));

function binaryBodyCache({ withEventTimes }: Pick<PicoRead, "withEventTimes">): SteppedPageCache<Body, BufferPool> {
  return new SteppedPageCache((page, buffers) =>
    encodeSharedBody(buffers, (loan) => encodePicoBinaryItems(page, page.recordCount, withEventTimes, loan)),
  );
}

const FORMATS: readonly string[] = ["json", "binary", "raw"] satisfies PicoFormat[];

/** The parsed parameters of a read. */
export interface PicoRead {
  readonly from: ReadRequest["from"];
  /** 0 means no limit. */
  readonly recordsMax: number;
  /** 0 means no limit, so the response may span many pages. */
  readonly bytesMax: number;
  /** The size of each page if `bytesMax` is 0. */
  readonly pageBytesMax: number;
  /** Validated only when a page is encoded, because a 304 takes precedence over an invalid format. */
  readonly format: string;
  /** Whether a binary page has event times. A JSON page always has. */
  readonly withEventTimes: boolean;
  readonly decode: DecodeMode | null;
  readonly live: string | undefined;
  readonly cursor: string | undefined;
  /** True if the position came from `Last-Event-ID`, which is not part of a cache key. */
  readonly isHeaderPosition: boolean;
  /** See `turn-page.ts`. */
  readonly isTurn: boolean;
}

/** Builds the request for the first page of a read. */
export function pageRequest(name: string, read: PicoRead): ReadRequest {
  return { name, from: read.from, recordsMax: read.recordsMax, bytesMax: read.bytesMax === 0 ? read.pageBytesMax : read.bytesMax };
}

/** What a response covers, which is one page or several. */
export type PageSpan = Pick<ReadPage, "from" | "next" | "recordCount" | "isUpToDate" | "isEnd">;

/** The number of offsets in the span that have no record. With it, a client can tell a gap from a lost record. */
export function skippedCountOf({ from, next, recordCount }: PageSpan): number {
  return next - from - recordCount;
}

/** Headers of every page, live or not. */
export function pageHeaders(span: PageSpan): ResponseHeaders {
  const { next, isUpToDate, isEnd } = span;
  const head: ResponseHeaders = { "Pico-Next-Seq": String(next) };
  const skippedCount = skippedCountOf(span);
  if (skippedCount > 0) head["Pico-Skipped"] = String(skippedCount);
  if (isUpToDate) head["Pico-Up-To-Date"] = "true";
  if (isEnd) head["Pico-Closed"] = "true";
  return head;
}

export const FORMAT_TYPES = { json: "application/json", binary: "application/vnd.picomq.batch" } as const;

export function checkFormat(format: string): PicoFormat {
  if (isFormat(format)) return format;
  throw new PicoError("bad_request", `parameter format must be json, binary or raw; it is ${quoteInput(format)}`, { what: "format" });
}

function isFormat(format: string): format is PicoFormat {
  return FORMATS.includes(format);
}

/**
 * A 200 response with one page, whose memory the body does not share. Throws `bad_request` for an unknown format, and `unavailable` if a
 * large page does not fit in memory.
 */
export function pageResponse(
  { work, buffers }: Pick<PicoContext, "work" | "buffers">,
  exchange: Exchange,
  page: ReadPage,
  read: Pick<PicoRead, "format" | "withEventTimes">,
  head: ResponseHeaders,
): MaybePromise<Response> {
  const format = checkFormat(read.format);
  addContentHeaders(head, page, format);
  if (format === "binary") addPayloadCount(head, payloadCountOf(page));
  const respond = (body: Body) => picoResponse(exchange, 200, body, head);
  const encode = (): MaybePromise<Body> => {
    if (format === "raw") return rawBodies.get(page);
    if (format === "json") return jsonBodies.get(work, page);
    return (read.withEventTimes ? timedBinaryBodies : binaryBodies).get(work, page, buffers);
  };
  return respondWhenEncoded(exchange, page.sizeBytes, encode, respond);
}

/** A binary page does not mark its claim checks. If this many of its bodies look like one, a client knows that all of those are real. */
export function addPayloadCount(head: ResponseHeaders, count: number): void {
  if (count > 0) head["Pico-Payload-Count"] = String(count);
}

function payloadCountOf(page: ReadPage): number {
  let count = 0;
  for (const { batch, from, to } of page.slices) {
    if (!batch.mayHaveReferences) continue;
    const cursor = batch.cursorAt(from);
    do {
      if (cursor.isReference) count += 1;
    } while (cursor.offset + 1 < to && cursor.next());
  }
  return count;
}

export function addContentHeaders(head: ResponseHeaders, page: ReadPage, format: PicoFormat): void {
  head["content-type"] = format === "raw" ? page.info.settings.contentType : FORMAT_TYPES[format];
  if (format === "raw") head["content-security-policy"] = "sandbox";
}
