/**
 * Catch-up reads of the Durable Streams protocol.
 *
 * The official clients take the first response of a non-live read for the whole stream, so a response spans many pages. Its
 * headers must name the offset at which it ends. The pages are therefore walked twice: once to find that offset, and again, usually
 * from the caches, as the client takes them. A request holds one page at a time, and the first one.
 */

import type { ResponseBudget } from "../../../domain/memory/response-budget.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { takeTurn } from "../../../lib/async/work-queue.ts";
import { unavailable } from "../../../lib/errors.ts";
import { isRelativePosition, isTaggedPosition } from "../../../services/streams/read-position.ts";
import type { ReadPage } from "../../../services/streams/stream-service.ts";
import { JsonArrayEncoder } from "../codec/json-array.ts";
import { partsOf } from "../codec/page-encoding.ts";
import { resumeBytes } from "../codec/text-carry.ts";
import { durableStreamsEtag } from "../server/etag.ts";
import { type Exchange, needsContentLength, type ResponseHeaders } from "../server/exchange.ts";
import { isNotModified } from "../server/preconditions.ts";
import { bodyOf, CACHEABLE } from "../server/response.ts";
import { budgetOf } from "../server/response-budget.ts";
import { type EncodePart, type PageSources, readNextPage, streamedPageBytes, streamPages } from "../server/streamed-pages.ts";
import {
  carryOf,
  type DurableStreamsRead,
  dataResponse,
  isJson,
  type PageEnd,
  pageHeaders,
  pageResponse,
  resumedPageHeaders,
} from "./page.ts";
import { durableStreamsResponse } from "./responses.ts";

export interface CatchUpDeps extends PageSources {
  /** A response ends with the record that reaches this size. Null: a response is a single page. */
  readonly bytesMax: number | null;
}

export function catchUp(deps: CatchUpDeps, exchange: Exchange, read: DurableStreamsRead): MaybePromise<Response> {
  const page = deps.service.read(read.request);
  return page instanceof Promise ? page.then((first) => respond(deps, exchange, read, first)) : respond(deps, exchange, read, page);
}

function respond(deps: CatchUpDeps, exchange: Exchange, read: DurableStreamsRead, first: ReadPage): MaybePromise<Response> {
  const { bytesMax } = deps;
  if (bytesMax !== null && !first.isUpToDate && weightOf(first) < bytesMax) return respondWithPages(deps, exchange, read, first, bytesMax);
  const carry = carryOf(read, first);
  const head = resumedPageHeaders(first, carry);
  return notModified(exchange, read, first, first, head) ?? pageResponse(deps.work, exchange, first, carry, head);
}

async function respondWithPages(
  deps: CatchUpDeps,
  exchange: Exchange,
  read: DurableStreamsRead,
  first: ReadPage,
  bytesMax: number,
): Promise<Response> {
  const budget = budgetOf(exchange);
  const { last, sizeBytes } = await findEnd(deps, budget, first, bytesMax);
  const isUpToDate = last === first.info.nextOffset;
  const end: PageEnd = { next: last, isUpToDate, isEnd: isUpToDate && first.info.isClosed };
  const head = pageHeaders(end);
  const unchanged = notModified(exchange, read, first, end, head);
  if (unchanged !== null) return unchanged;
  const { contentType } = first.info.settings;
  const body = streamPages(deps, { page: first, last }, partEncoder(first, carryOf(read, first)), budget);
  if (!needsContentLength(exchange)) return dataResponse(exchange, contentType, body, head);
  const release = budget.reserve(sizeBytes);
  return dataResponse(exchange, contentType, await bufferBody(body).finally(() => release?.()), head);
}

/** Walks the pages up to `bytesMax` or the tail that `first` saw. Throws `unavailable` for a record that could not be sent now. */
async function findEnd(
  deps: CatchUpDeps,
  budget: ResponseBudget,
  first: ReadPage,
  bytesMax: number,
): Promise<{ readonly last: number; readonly sizeBytes: number }> {
  const { name, streamId, nextOffset: tail } = first.info;
  budget.check(first.sizeBytes);
  let last = first.next;
  let sizeBytes = weightOf(first);
  while (last < tail && sizeBytes < bytesMax) {
    // Cached pages are read without waiting, so let other requests run in between.
    await takeTurn(deps.work);
    const request = { name, from: last, end: tail, recordsMax: 0, bytesMax: Math.min(streamedPageBytes(budget), bytesMax - sizeBytes) };
    const page = await readNextPage(deps, streamId, request);
    budget.check(page.sizeBytes);
    last = page.next;
    sizeBytes += weightOf(page);
  }
  return { last, sizeBytes };
}

/** Empty records count too, or a response could hold any number of them. */
function weightOf(page: ReadPage): number {
  return Math.max(page.sizeBytes, page.recordCount);
}

function partEncoder(first: ReadPage, firstCarry: Uint8Array): EncodePart {
  if (isJson(first)) {
    const array = new JsonArrayEncoder();
    return (page, isLast) => array.encode(page, isLast);
  }
  let carry = firstCarry;
  return function* (page) {
    const resumed = resumeBytes(carry, partsOf(page));
    carry = resumed.carry;
    yield;
    return resumed.parts;
  };
}

async function bufferBody(body: ReadableStream<Uint8Array>): Promise<Blob> {
  const parts: Uint8Array<ArrayBuffer>[] = [];
  try {
    for await (const part of body) parts.push(bodyOf(part));
  } catch (error) {
    // `streamPages` passes on only unexpected errors.
    throw error ?? unavailable("the stream changed or the node is busy; retry the read");
  }
  return new Blob(parts);
}

/** Adds the cache headers to `head`. Returns a 304 if the client has this response, otherwise null. */
function notModified(exchange: Exchange, read: DurableStreamsRead, first: ReadPage, end: PageEnd, head: ResponseHeaders): Response | null {
  if (isRelativePosition(read.request.from)) return null;
  const etag = durableStreamsEtag(first.info, first.from, end.next, end.isEnd);
  head.etag = etag;
  if (!end.isUpToDate && end.next > first.from && !isTaggedPosition(read.request.from)) {
    head["cache-control"] = CACHEABLE;
    head.vary = "Origin";
  }
  return isNotModified(exchange.headers, etag) ? durableStreamsResponse(exchange, 304, null, head) : null;
}
