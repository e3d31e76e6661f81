/** `GET /{name}` without `live`: pages of records (Pico 7). */
import { PicoError } from "../../lib/errors.ts";
import { OFFSET_MAX, PAGE_BYTES_MAX } from "../../lib/limits.ts";
import type { MaybePromise, ReadPage, ReadRequest } from "../../streams/stream-service.ts";
import { encodePicoBinaryItems, encodePicoJsonPage, PageCache, partsOf, SteppedPageCache } from "../codec/page-encoding.ts";
import type { WorkQueue } from "../codec/work-queue.ts";
import { refuseLive } from "../http/committed-read.ts";
import { type Exchange, type Head, queryOf } from "../http/exchange.ts";
import { readU64 } from "../http/header-values.ts";
import { isNotModified } from "../http/preconditions.ts";
import { type Body, sharedBody } from "../http/response.ts";
import { respondWhenEncoded, roomOf } from "../http/response-budget.ts";
import { type PagedRead, type PageSources, streamPages } from "../http/streamed-pages.ts";
import { rejectMisspelledPosition } from "../pipeline/misspellings.ts";
import { picoEtag } from "../wire/etag.ts";
import { parsePosition, toCount } from "../wire/integers.ts";
import { shorten } from "../wire/quote-input.ts";
import { badPart, checkPart } from "../wire/schema-check.ts";
import type { PicoContext } from "./context.ts";
import { followPico, longPollPico } from "./live.ts";
import { CACHEABLE, NO_STORE, picoAnswer } from "./responses.ts";
import { PICO_READ_PARAMETERS, picoReadQuery } from "./schemas.ts";
import { lastOffsetOf, type PicoFormat, picoPartEncoder } from "./unbounded-read.ts";
import { refuseUnbuiltParameters } from "./unsupported.ts";

const FORMATS: readonly string[] = ["json", "binary", "raw"] satisfies PicoFormat[];

/** A read as its query asks for it. */
export interface PicoRead {
  readonly from: ReadRequest["from"];
  /** 0: no bound. */
  readonly recordsMax: number;
  /** 0: no bound at all. */
  readonly bytesMax: number;
  /** Of one page, where there is no bound. */
  readonly pageBytesMax: number;
  /** Checked only where a page is encoded: a 304 comes first (Pico 7). */
  readonly format: string;
  readonly live: string | undefined;
  readonly cursor: string | undefined;
  /** The position came in a header, which no cache looks at. */
  readonly isHeaderPosition: boolean;
}

export function readFromPico(context: PicoContext, exchange: Exchange, name: string): MaybePromise<Response> {
  const read = parseRead(context, exchange);
  if (read.live === "sse") return followPico(context, exchange, name, read);
  if (read.live === "long-poll") return longPollPico(context, exchange, name, read);
  const page = context.service.read(pageRequest(name, read));
  if (page instanceof Promise) return page.then((ready) => pageAnswer(context, exchange, read, ready));
  return pageAnswer(context, exchange, read, page);
}

/** What is in data objects, whoever owns the stream. */
export async function readCommittedFromPico(context: PicoContext, exchange: Exchange, name: string): Promise<Response> {
  const read = parseRead(context, exchange);
  refuseLive(read.live);
  const { committed, work } = context;
  return pageAnswer({ service: committed, committed, work }, exchange, read, await committed.read(pageRequest(name, read)));
}

/** The first page of a read. */
export function pageRequest(name: string, read: PicoRead): ReadRequest {
  return { name, from: read.from, recordsMax: read.recordsMax, bytesMax: read.bytesMax === 0 ? read.pageBytesMax : read.bytesMax };
}

/** Headers of every page, live or not. */
export function pageHeaders(next: number, isUpToDate: boolean, isEnd: boolean): Head {
  const head: Head = { "Pico-Next-Seq": String(next) };
  if (isUpToDate) head["Pico-Up-To-Date"] = "true";
  if (isEnd) head["Pico-Closed"] = "true";
  return head;
}

/** Pages as bodies, made once for all who are answered with the same page. */
const jsonBodies = new SteppedPageCache(encodePicoJsonPage);
const binaryBodies = new SteppedPageCache(function* (page) {
  return sharedBody([yield* encodePicoBinaryItems(page, page.next - page.from)]);
});
const rawBodies = new PageCache((page) => sharedBody(partsOf(page)));

/** A 200 response with one page. Throws `bad_request` for an unknown format, and `unavailable` if a large page does not fit in memory. */
export function pageResponse(work: WorkQueue, exchange: Exchange, page: ReadPage, formatName: string, head: Head): MaybePromise<Response> {
  const format = checkFormat(formatName);
  addContentHeaders(head, page, format);
  const encode = (): MaybePromise<Body> =>
    format === "raw" ? rawBodies.get(page) : (format === "json" ? jsonBodies : binaryBodies).get(work, page);
  return respondWhenEncoded(exchange, page.sizeBytes, encode, (body) => picoAnswer(exchange, 200, body, head));
}

function addContentHeaders(head: Head, page: ReadPage, format: PicoFormat): void {
  head["content-type"] = format === "raw" ? page.info.settings.contentType : FORMAT_TYPES[format];
  if (format === "raw") head["content-security-policy"] = "sandbox";
}

function parseRead(context: PicoContext, exchange: Exchange): PicoRead {
  const pageBytes = Math.min(context.settings.pageBytes, PAGE_BYTES_MAX);
  const lastEventId = exchange.headers["last-event-id"] ?? "";
  const query = queryOf(exchange);
  if (query.raw !== "") {
    checkPart(picoReadQuery, query.pick(PICO_READ_PARAMETERS));
    refuseUnbuiltParameters(query);
    if (lastEventId === "") rejectMisspelledPosition(query, "seq");
  }
  const seq = query.get("seq");
  const live = query.get("live");
  // `EventSource` reconnects with its first URL, so there the header is newer than the parameter.
  const isHeaderPosition = lastEventId !== "" && (seq === undefined || live === "sse");
  const bytes = readU64("parameter", "bytes", query.get("bytes"));
  const pageBytesMax = bytes === null ? PAGE_BYTES_MAX : roomOf(exchange).shareBytes;
  return {
    from: isHeaderPosition ? readLastEventId(lastEventId) : seq === undefined ? 0 : readSeq(seq),
    recordsMax: toCount(readU64("parameter", "count", query.get("count")) ?? 0n),
    bytesMax: bytes === null ? pageBytes : Math.min(toCount(bytes), pageBytesMax),
    pageBytesMax,
    format: query.get("format") || "json",
    live,
    cursor: query.get("cursor"),
    isHeaderPosition,
  };
}

function readSeq(text: string): ReadRequest["from"] {
  if (text.toLowerCase() === "now") return "tail";
  const position = parsePosition(text);
  if (position === null) throw badPart("parameter", "seq", "a position in signed 64-bit decimal digits, or now", text);
  if (position > OFFSET_MAX) throw badPart("parameter", "seq", `at most ${OFFSET_MAX}, as no stream is longer`, text);
  return position;
}

function readLastEventId(text: string): number {
  const position = parsePosition(text);
  if (position === null) throw badPart("header", "last-event-id", "a position in signed 64-bit decimal digits", text);
  return Math.min(position, OFFSET_MAX);
}

function pageAnswer(sources: PageSources, exchange: Exchange, read: PicoRead, page: ReadPage): MaybePromise<Response> {
  if (read.bytesMax === 0 && !page.isUpToDate) {
    const last = lastOffsetOf(page, read.recordsMax, read.format);
    if (last > page.next) return unboundedAnswer(sources, exchange, read, { page, last });
  }
  const head = pageHeaders(page.next, page.isUpToDate, page.isEnd);
  if (isUnchanged(exchange, read, page, page.next, head)) return picoAnswer(exchange, 304, null, head);
  return pageResponse(sources.work, exchange, page, read.format, head);
}

/** The whole rest of the stream, page by page, never gathered in memory. */
function unboundedAnswer(sources: PageSources, exchange: Exchange, read: PicoRead, paged: PagedRead): Response {
  const { page, last } = paged;
  const isUpToDate = last === page.info.nextOffset;
  const head = pageHeaders(last, isUpToDate, isUpToDate && page.info.isClosed);
  if (isUnchanged(exchange, read, page, last, head)) return picoAnswer(exchange, 304, null, head);
  const format = checkFormat(read.format);
  addContentHeaders(head, page, format);
  return picoAnswer(exchange, 200, streamPages(sources, paged, picoPartEncoder(format, page.from, last), roomOf(exchange)), head);
}

const FORMAT_TYPES = { json: "application/json", binary: "application/vnd.picomq.batch" } as const;

/** Adds what caches need to `head`; true if the client has this page. */
function isUnchanged(exchange: Exchange, read: PicoRead, page: ReadPage, next: number, head: Head): boolean {
  const isCacheable = next < page.info.nextOffset && next > page.from && !read.isHeaderPosition && read.from !== "tail";
  head["cache-control"] = isCacheable ? CACHEABLE : NO_STORE;
  if (isCacheable) head.vary = "Origin";
  const isClosedEmpty = page.isEnd && next === page.from;
  const etag = picoEtag(page.info.name, read.format, { streamId: page.info.streamId, from: page.from, next, isClosedEmpty });
  head.etag = etag;
  return isNotModified(exchange.headers, etag);
}

function checkFormat(format: string): PicoFormat {
  if (isFormat(format)) return format;
  throw new PicoError("bad_request", `parameter format must be json, binary or raw; it is ${shorten(format)}`, { what: "format" });
}

function isFormat(format: string): format is PicoFormat {
  return FORMATS.includes(format);
}
