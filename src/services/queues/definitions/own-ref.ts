import { PicoError } from "../../../lib/errors.ts";
import { type JobOrigin, parseRef, UNKNOWN_ORIGIN } from "../../../wire/jobs.ts";
import { quoteInput } from "../../../wire/quote-input.ts";

/** Returns null unless the reference names a job of the queue with this prefix. */
export function parseOwnRef(ref: string, prefix: string): JobOrigin | null {
  const origin = parseRef(ref);
  return origin?.prefix === prefix && origin.timestampMs !== UNKNOWN_ORIGIN.timestampMs ? origin : null;
}

/** Like `parseOwnRef`, but throws an error that says what is wrong with the reference. */
export function requireOwnRef(ref: string, prefix: string): JobOrigin {
  const origin = parseRef(ref);
  if (origin?.timestampMs === UNKNOWN_ORIGIN.timestampMs) {
    const problem = "the job was stored, but the response to its send was lost, and its sender could not learn its reference";
    const remedy = "find it in the list of jobs, or if it has an id, look it up by that within deduplicationMs of its end";
    throw new PicoError("not_found", `${problem}; ${remedy}`);
  }
  if (origin?.prefix === prefix) return origin;
  const problem = origin === null ? "is malformed" : "belongs to another queue";
  throw new PicoError("bad_request", `reference ${quoteInput(ref)} ${problem}; use one from this queue's send or list`, { what: "ref" });
}
