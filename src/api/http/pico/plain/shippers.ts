/**
 * What log shippers need. They follow no redirect, retry only after 408, 429 and 5xx, and drop a batch after any other error.
 *
 * Vector and Fluent Bit name themselves in `User-Agent`. Logstash sends the name of a general HTTP library, so it gets only what follows
 * from its content type.
 */
import { isJsonLinesMime, mimeOf } from "../../../../lib/encoding/mime.ts";
import { isPicoError, unavailable } from "../../../../lib/errors.ts";
import { type Exchange, type HeaderRecord, requestedName } from "../../server/exchange.ts";

const SHIPPER_AGENT = /^(?:Vector\/|Fluent-Bit)/;

/** Every request of such a client is a batch of events, and by default a JSON array. */
export function isFromShipper(headers: HeaderRecord): boolean {
  return SHIPPER_AGENT.test(headers["user-agent"] ?? "");
}

/** Whether a request for a stream or topic may be a shipper's, and must therefore reach the owner without a redirect. */
export function mustBeForwarded({ method, headers }: Exchange): boolean {
  if (method !== "POST") return false;
  const mime = mimeOf(headers["content-type"] ?? "");
  return mime === "application/json" || isJsonLinesMime(mime) || isFromShipper(headers);
}

/** A shipper often starts before its stream is created. It would drop its batches after a 404, so it is told to retry instead. */
export function errorForShipper(exchange: Exchange, error: unknown): unknown {
  const { method, headers, name } = exchange;
  if (method !== "POST" || name === null || !isPicoError(error, "not_found") || !isFromShipper(headers)) return error;
  // A 503 would claim that nothing was stored, but a topic may have been deleted during the append.
  if (error.details.subcode !== "no_stream" || error.details.isPartial === true) return error;
  return unavailable(`${requestedName(exchange, name)} does not exist yet; create it, or send the header Pico-Create: true`);
}
