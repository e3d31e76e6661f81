/**
 * `Pico-Read: committed` on GET and HEAD, in both protocols. If another node owns the stream, this node responds from data
 * objects, whether or not the owner is alive. History therefore stays readable during a failover.
 *
 * Such a response echoes the header. Its tail and up-to-date flag refer only to the records in data objects.
 */
import { PicoError } from "../../../lib/errors.ts";
import { COMMITTED_READ_HEADER } from "../../../wire/header-names.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import type { Exchange } from "./exchange.ts";

const VALUE = "committed";

/** Returns true if the header is set. Throws `bad_request` for any other value, or for a write. */
export function isCommittedRead({ headers, method }: Pick<Exchange, "headers" | "method">): boolean {
  const value = headers[COMMITTED_READ_HEADER];
  if (value === undefined) return false;
  if (value.toLowerCase() !== VALUE) {
    throw new PicoError("bad_request", `header pico-read must be ${VALUE}; it is ${quoteInput(value)}`, { what: COMMITTED_READ_HEADER });
  }
  if (method === "GET" || method === "HEAD") return true;
  // An unsupported method gets 405, with or without this header.
  if (method !== "PUT" && method !== "POST" && method !== "DELETE") return false;
  throw new PicoError("bad_request", `header pico-read is allowed only on GET and HEAD, not on ${method}`, { what: COMMITTED_READ_HEADER });
}

/** Throws for a live read: only the owner can wait for records that are not in data objects yet. */
export function rejectLiveRead(live: string | undefined): void {
  if (live === undefined) return;
  throw new PicoError("bad_request", "header pico-read is not allowed on a live read; remove the header or the live parameter", {
    what: COMMITTED_READ_HEADER,
  });
}

export function markCommitted(response: Response): Response {
  response.headers.set(COMMITTED_READ_HEADER, VALUE);
  return response;
}
