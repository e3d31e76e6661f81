/**
 * Reads the first page of a read that starts at a time or at the last records. Later pages continue from its position.
 *
 * Servers ignore parameters that they do not know, so one without this feature would read from the start and report success. The
 * client therefore first asks for the last 0 records: only a server that ignores the parameter returns any.
 */
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import type { StartSearch } from "../core/stream/stream-handle.ts";

export type SearchParameters = { readonly since: number } | { readonly last: number };

/** Makes one attempt. `get` sends a plain read that has the parameters in place of a position. */
export async function searchPage<SomePage>(
  search: StartSearch,
  get: (parameters: SearchParameters) => Promise<SomePage>,
  isEmpty: (page: SomePage) => boolean,
): Promise<SomePage> {
  const parameters = toSearchParameters(search);
  const atTail = await get({ last: 0 }).catch((error: unknown) => {
    // Only a read from the start can run into trimmed records.
    throw isStreamError(error, "offset_gone") && error.facts.start !== undefined ? unsupportedSearch() : error;
  });
  if (!isEmpty(atTail)) throw unsupportedSearch();
  return "last" in parameters && parameters.last === 0 ? atTail : get(parameters);
}

/** Throws `bad_request`. */
export function toSearchParameters(search: StartSearch): SearchParameters {
  const { since, last }: { readonly since?: Date | number; readonly last?: number } = search;
  if (last !== undefined && since === undefined) {
    if (Number.isSafeInteger(last) && last >= 0) return { last };
    throw new StreamError("bad_request", `invalid last ${last}: expected a number of records, 0 or more`);
  }
  if (since !== undefined && last === undefined) {
    const sinceMs = Math.ceil(Number(since));
    if (Number.isSafeInteger(sinceMs)) return { since: Math.max(0, sinceMs) };
    throw new StreamError("bad_request", `invalid since ${since}: expected a Date or milliseconds since 1970`);
  }
  throw new StreamError("bad_request", 'invalid from: expected a position, "start", "tail", { since } or { last }');
}

function unsupportedSearch(): StreamError {
  return new StreamError("unsupported", "the server cannot read from a time or the last records; upgrade it, or read from a position");
}
