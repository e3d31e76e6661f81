/** Selects the names in a list of streams, groups or queues, by the same rule as a token's scope. */
import { isUnderPrefix } from "../../../domain/auth/matcher.ts";
import { invalidInput } from "./input.ts";

/** Pass at most one of these. With neither, all names are listed. */
export interface ListPrefixOptions {
  /** Lists only this name and those below it. It covers whole segments, so `/acme` covers `/acme/orders` but not `/acme2`. */
  readonly prefix?: string;
  /** Lists only the names that begin with this text, so `/mail-` covers `/mail-out`. */
  readonly startsWith?: string;
}

/** Returns the protocol's `prefix`, which is plain text. So pass each name of the response to `isListed`. Throws `bad_request`. */
export function prefixTextOf({ prefix, startsWith }: ListPrefixOptions): string | undefined {
  if (prefix !== undefined && startsWith !== undefined) throw invalidInput("prefix cannot be combined with startsWith; pass one of them");
  return prefix ?? startsWith;
}

/**
 * Whether the options select a name that the server has listed for their text. A token's automatic prefix is missing from such a name, but
 * may be part of `prefix`. So the name is compared with the longest end of `prefix` that it begins with.
 */
export function isListed({ prefix }: ListPrefixOptions, name: string): boolean {
  if (prefix === undefined) return true;
  const segments = String(prefix).split("/");
  const ends = segments.map((_, at) => segments.slice(at).join("/"));
  const shown = ends.flatMap((end) => [end, `/${end}`]).find((end) => name.startsWith(end));
  return shown === undefined || isUnderPrefix(shown, name);
}
