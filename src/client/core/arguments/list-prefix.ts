/** Selects the names in a list of streams, groups or queues, by the same rule as a token's scope. */
import { endsBetweenSegments } from "../../../domain/auth/matcher.ts";
import { invalidInput } from "./input.ts";

/** Pass at most one of these. With neither, all names are listed. */
export interface ListPrefixOptions {
  /** Lists only this name and those below it. It covers whole segments, so `/acme` covers `/acme/orders` but not `/acme2`. */
  readonly prefix?: string;
  /** Lists only the names that begin with this text, so `/mail-` covers `/mail-out`. */
  readonly startsWith?: string;
}

/** Returns the query parameters. The protocol's `prefix` is plain text, unless `match` says otherwise. Throws `bad_request`. */
export function toPrefixQuery({ prefix, startsWith }: ListPrefixOptions): { prefix: string | undefined; match?: "segments" } {
  if (prefix === undefined) return { prefix: startsWith };
  if (startsWith !== undefined) throw invalidInput("prefix cannot be combined with startsWith; pass one of them");
  return endsBetweenSegments(String(prefix)) ? { prefix } : { prefix, match: "segments" };
}
