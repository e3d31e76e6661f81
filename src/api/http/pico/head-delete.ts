/** `HEAD` and `DELETE` of a stream. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { StreamInfo } from "../../../services/streams/stream-service.ts";
import { auditRequest } from "../access/audit.ts";
import { picoTailEtag } from "../server/etag.ts";
import type { Exchange } from "../server/exchange.ts";
import { isNotModified, preconditionOf } from "../server/preconditions.ts";
import { NO_STORE } from "../server/response.ts";
import type { PicoContext } from "./context.ts";
import { picoResponse, stateHeaders } from "./responses.ts";

export function headOfPico(context: PicoContext, exchange: Exchange, name: string): MaybePromise<Response> {
  const info = context.service.head(name);
  return info instanceof Promise ? info.then((ready) => headResponse(exchange, ready)) : headResponse(exchange, info);
}

export async function committedHeadOfPico(context: PicoContext, exchange: Exchange, name: string): Promise<Response> {
  return headResponse(exchange, await context.committed.head(name));
}

export async function deleteFromPico(context: PicoContext, exchange: Exchange, name: string): Promise<Response> {
  const remove = () => context.service.delete(name, preconditionOf(exchange.headers));
  await auditRequest(context, "pico", exchange, [{ act: "delete", name }], remove);
  return picoResponse(exchange, 204, null, { "cache-control": NO_STORE });
}

function headResponse(exchange: Exchange, info: StreamInfo): Response {
  const head = { ...stateHeaders(info), etag: picoTailEtag(info) };
  return picoResponse(exchange, isNotModified(exchange.headers, head.etag) ? 304 : 200, null, head);
}
