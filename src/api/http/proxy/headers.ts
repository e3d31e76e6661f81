/** The headers that a forwarded request and its response keep. */
import type { IncomingMessage } from "node:http";
import { BRIEF_WAIT_HEADER } from "../live/brief-wait.ts";
import { type Exchange, NEEDS_LENGTH_HEADER, needsContentLength } from "../server/exchange.ts";
import { FORWARD_HEADERS } from "../server/forward-headers.ts";
import type { BodyChunks } from "../server/request-body.ts";

/** Headers about one connection (RFC 9110, section 7.6.1), and the length, which each hop writes itself. */
const HOP_BY_HOP: ReadonlySet<string> = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "proxy-authenticate",
  "proxy-authorization",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade",
  "http2-settings",
  "content-length",
]);

/** Request headers that this node has already acted on, or writes itself. `Sec-Fetch-*` belongs here too. */
const HANDLED_HERE: ReadonlySet<string> = new Set(["host", "expect", "origin", NEEDS_LENGTH_HEADER, ...Object.values(FORWARD_HEADERS)]);

/** Marks a request that a stopping node has passed on. It grants nothing, so a client may send it too. */
export const RELAYED_HEADER = "pico-relayed";
/** Marks a response to another node while this one stops or sees streams move. */
export const HANDOVER_HEADER = "pico-handover";

/**
 * The headers that make a relayed request look as it did here. It has no cluster secret, so a peer of any version checks it and routes it
 * like a client's, and it cannot reach the peer channel.
 */
export function relayMarks(exchange: Exchange): Record<string, string> {
  const marks: Record<string, string> = { [RELAYED_HEADER]: "true" };
  for (const [name, value] of Object.entries(exchange.headers)) {
    if (value !== undefined && (name === "origin" || name.startsWith("sec-fetch-"))) marks[name] = value;
  }
  if (exchange.authority !== null) marks.host = exchange.authority;
  marks["x-forwarded-proto"] = exchange.request.url.startsWith("https:") ? "https" : "http";
  return marks;
}

export function requestHeaders(
  exchange: Exchange,
  marks: Readonly<Record<string, string>>,
  body: BodyChunks | null,
): Record<string, string> {
  const isEndToEnd = endToEndFilter(exchange.headers.connection);
  const headers: Record<string, string> = { ...marks };
  for (const [name, value] of Object.entries(exchange.headers)) {
    if (value !== undefined && isEndToEnd(name) && !HANDLED_HERE.has(name) && !name.startsWith("sec-fetch-")) headers[name] = value;
  }
  if (exchange.isWaitBrief) headers[BRIEF_WAIT_HEADER] = "true";
  if (needsContentLength(exchange)) headers[NEEDS_LENGTH_HEADER] = "true";
  if (body?.length === null) headers["transfer-encoding"] = "chunked";
  else if (body !== null) headers["content-length"] = String(body.length);
  return headers;
}

/** The runtime writes the date and the length, except that a response to HEAD keeps the owner's length. */
export function responseHeaders({ headers }: IncomingMessage, isHead: boolean): Headers {
  const isEndToEnd = endToEndFilter(headers.connection);
  const kept = new Headers();
  for (const [name, value] of Object.entries(headers)) {
    const isKept = (isEndToEnd(name) && name !== "date" && name !== HANDOVER_HEADER) || (isHead && name === "content-length");
    if (isKept && value !== undefined) kept.set(name, String(value));
  }
  return kept;
}

function endToEndFilter(connection = ""): (name: string) => boolean {
  const named = connection.toLowerCase().split(/\s*,\s*/);
  return (name) => !HOP_BY_HOP.has(name) && !named.includes(name);
}
