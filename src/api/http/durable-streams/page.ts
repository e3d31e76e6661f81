/** Pages of the Durable Streams protocol: the headers and bodies that catch-up reads and live reads share. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { runInline, type Steps, type WorkQueue } from "../../../lib/async/work-queue.ts";
import { EMPTY_BYTES } from "../../../lib/bytes.ts";
import { isJsonMime, mimeOf } from "../../../lib/encoding/mime.ts";
import { positionIn } from "../../../services/streams/read-position.ts";
import type { ReadPage, ReadRequest } from "../../../services/streams/stream-service.ts";
import { JsonArrayEncoder } from "../codec/json-array.ts";
import { PageCache, partsOf, runEncoder, SteppedPageCache } from "../codec/page-encoding.ts";
import { resumeBytes } from "../codec/text-carry.ts";
import { formatOffset } from "../server/durable-streams-offset.ts";
import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import { type Body, NO_STORE, sharedBody } from "../server/response.ts";
import { respondWhenEncoded } from "../server/response-budget.ts";
import { durableStreamsResponse } from "./responses.ts";

export interface DurableStreamsRead {
  readonly request: ReadRequest;
  /** From an offset that an event stream issued (`text-carry.ts`); usually empty. */
  readonly carry: Uint8Array;
  readonly cursor: string | undefined;
  /** The position came in `Last-Event-ID`, so a browser is reconnecting. */
  readonly isReconnect: boolean;
}

/** Where a response ends. */
export type PageEnd = Pick<ReadPage, "next" | "isUpToDate" | "isEnd">;

/** What `prepareDataParts` has encoded. */
const jsonParts = new WeakMap<ReadPage, readonly Uint8Array[]>();
/** Encoded once for all readers of a page. */
const jsonBodies = new SteppedPageCache(function* (page) {
  return sharedBody(yield* new JsonArrayEncoder().encode(page, true));
});
const rawBodies = new PageCache((page) => sharedBody(partsOf(page)));

export function isJson(page: ReadPage): boolean {
  return isJsonMime(mimeOf(page.info.settings.contentType));
}

export function isText(page: ReadPage): boolean {
  return mimeOf(page.info.settings.contentType).startsWith("text/") && !isJson(page);
}

/** Only text streams issue a carry, so it is ignored on others. So is the carry of an earlier stream of the same name. */
export function carryOf(read: DurableStreamsRead, page: ReadPage): Uint8Array {
  return read.carry.length > 0 && isText(page) && isResumed(read, page) ? read.carry : EMPTY_BYTES;
}

/** Whether the page starts at an offset that the reader has named. */
export function isResumed({ request }: DurableStreamsRead, page: ReadPage): boolean {
  return typeof positionIn(page.info.streamId, request.from) === "number";
}

/** The records' bytes, or a JSON array of them. The parts share memory with the page. */
export function dataParts(page: ReadPage): readonly Uint8Array[] {
  return isJson(page) ? (jsonParts.get(page) ?? runInline(new JsonArrayEncoder().encode(page, true))) : partsOf(page);
}

/** Does the work of `dataParts` for a large page in the queue. Returns the size of the parts. */
export async function prepareDataParts(work: WorkQueue, page: ReadPage): Promise<number> {
  if (isJson(page) && !jsonParts.has(page)) await runEncoder(work, page, encodeJsonParts(page));
  return dataParts(page).reduce((sum, part) => sum + part.length, 0);
}

function* encodeJsonParts(page: ReadPage): Steps<void> {
  jsonParts.set(page, yield* new JsonArrayEncoder().encode(page, true));
}

export function pageHeaders(end: PageEnd, nextCarry: Uint8Array = EMPTY_BYTES): ResponseHeaders {
  const head: ResponseHeaders = { "Stream-Next-Offset": formatOffset(end.next, nextCarry), "cache-control": NO_STORE };
  if (end.isUpToDate) head["Stream-Up-To-Date"] = "true";
  if (end.isEnd) head["Stream-Closed"] = "true";
  return head;
}

/** The headers of a single page that continues after `carry`. */
export function resumedPageHeaders(page: ReadPage, carry: Uint8Array): ResponseHeaders {
  return pageHeaders(page, carry.length === 0 || page.isEnd ? EMPTY_BYTES : resumeBytes(carry, partsOf(page)).carry);
}

/** A 200 response with a single page that continues after `carry`. */
export function pageResponse(
  work: WorkQueue,
  exchange: Exchange,
  page: ReadPage,
  carry: Uint8Array,
  head: ResponseHeaders,
): MaybePromise<Response> {
  const encode = (): MaybePromise<Body> => {
    if (isJson(page)) return jsonBodies.get(work, page);
    return carry.length === 0 ? rawBodies.get(page) : sharedBody(resumeBytes(carry, partsOf(page)).parts);
  };
  return respondWhenEncoded(exchange, page.sizeBytes, encode, (body) => dataResponse(exchange, page.info.settings.contentType, body, head));
}

/** Records are untrusted, so a browser that opens them gets a sandbox. */
export function dataResponse(exchange: Exchange, contentType: string, body: Body, head: ResponseHeaders): Response {
  head["content-type"] = contentType;
  head["content-security-policy"] = "sandbox";
  return durableStreamsResponse(exchange, 200, body, head);
}
