/**
 * The checks for a request that deletes or repeats data. Other requests ignore what they do not know, but here a guessed argument is
 * usually meant to narrow the action: a client that sends `purge?dead=true` does not want to lose its live jobs.
 */
import { utf8Decoder } from "../../../lib/bytes.ts";
import { PicoError } from "../../../lib/errors.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { TOKEN_PARAMETER } from "../access/request-authenticator.ts";
import { type Exchange, queryOf } from "../server/exchange.ts";

/** What clients send when they have nothing to send. */
const EMPTY_BODY = /^(?:\{\s*\}|null)?$/;

export interface KnownArguments {
  readonly parameters: readonly string[];
  /** The members of the JSON body. */
  readonly members: readonly string[];
}

/** Throws `bad_request`. */
export function refuseUnknownParameters(exchange: Exchange, known: KnownArguments): void {
  for (const name of queryOf(exchange).names()) {
    if (name !== TOKEN_PARAMETER && !known.parameters.includes(name)) throw refusal(`has no parameter ${quoteInput(name)}`, name, known);
  }
}

/** For a route that declares no body. Throws `bad_request`. */
export function refuseBody(body: Uint8Array, known: KnownArguments): void {
  const text = utf8Decoder.decode(body).trim();
  if (!EMPTY_BODY.test(text)) throw refusal(`has no body, but got ${quoteInput(text)}`, "body", known);
}

function refusal(problem: string, what: string, { parameters, members }: KnownArguments): PicoError {
  const accepted = [
    ...(parameters.length > 0 ? [`${parameters.join(", ")} in the query`] : []),
    ...(members.length > 0 ? [`${members.join(", ")} in a JSON body`] : []),
  ];
  const message = `this route ${problem}, so nothing was done; it takes ${accepted.join(" and ") || "no arguments"}`;
  return new PicoError("bad_request", message, { what });
}
