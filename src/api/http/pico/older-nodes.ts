/**
 * Keeps event times away from nodes that would drop them. While one is live, a batch is decoded before it is redirected, forwarded or
 * relayed, which otherwise happens without a look at its body.
 */
import { hasEventTime } from "../../../engine/records/record.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import type { Exchange } from "../server/exchange.ts";
import { batchWorkBytes, releasePermit, withPermit } from "../server/request-permits.ts";
import { decodeUnchecked, isBatch } from "./sent-records.ts";

/** Calls `serve`, or throws `unavailable` if the request has an event time that a live node would drop. */
export function serveUnlessTimeIsLost(
  context: ProtocolContext,
  exchange: Exchange,
  serve: () => MaybePromise<Response>,
): MaybePromise<Response> {
  const { method, rawPath, headers } = exchange;
  const isWrite = method === "POST" || method === "PUT";
  if (!isWrite || context.eventTimes.isSupported() || rawPath.startsWith("/_sys/")) return serve();
  if (headers[PICO_HEADERS.eventTime]) context.eventTimes.requireSupport();
  return isBatch(headers) ? checkBatch(context, exchange).then(serve) : serve();
}

async function checkBatch(context: ProtocolContext, exchange: Exchange): Promise<void> {
  const body = await context.bodies.read(exchange);
  try {
    const records = await withPermit(exchange, checkBatch, batchWorkBytes(body), () => decodeUnchecked(context, exchange.headers, body));
    if (records.some(hasEventTime)) context.eventTimes.requireSupport();
  } finally {
    // The records are garbage now, and the request may wait long for another node.
    releasePermit(exchange);
  }
}
