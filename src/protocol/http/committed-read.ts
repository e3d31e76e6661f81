/**
 * `Pico-Read: committed` on GET and HEAD, of both protocols: where another node owns the stream, and whether that one
 * lives, this node answers with what is in data objects. History stays available while an owner is replaced.
 *
 * Such an answer has the header too. What it says of the tail, `up-to-date` included, is of what is in data objects.
 */
import { PicoError } from "../../lib/errors.ts";
import { COMMITTED_READ_HEADER } from "../wire/header-names.ts";
import { shorten } from "../wire/quote-input.ts";
import type { Exchange } from "./exchange.ts";

const VALUE = "committed";

/** Throws `bad_request` for another value, and for a method that reads nothing. */
export function asksForCommitted({ headers, method }: Pick<Exchange, "headers" | "method">): boolean {
  const value = headers[COMMITTED_READ_HEADER];
  if (value === undefined) return false;
  if (value.toLowerCase() !== VALUE) {
    throw new PicoError("bad_request", `header pico-read must be ${VALUE}; it is ${shorten(value)}`, { what: COMMITTED_READ_HEADER });
  }
  if (method === "GET" || method === "HEAD") return true;
  throw new PicoError("bad_request", `header pico-read goes with GET and HEAD, not with ${method}`, { what: COMMITTED_READ_HEADER });
}

/** What is not yet in data objects cannot be waited for. */
export function refuseLive(live: string | undefined): void {
  if (live === undefined) return;
  throw new PicoError("bad_request", "a live read takes no header pico-read: ask the stream's owner, or leave out live", {
    what: COMMITTED_READ_HEADER,
  });
}

export function markCommitted(answer: Response): Response {
  answer.headers.set(COMMITTED_READ_HEADER, VALUE);
  return answer;
}
