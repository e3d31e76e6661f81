/** Converts stream names to request paths. */
import { isPicoError } from "../../lib/errors.ts";
import { checkStreamName, encodeStreamPath } from "../../protocol/wire/stream-name.ts";
import { StreamError } from "./stream-error.ts";

/** Adds a leading slash if it is missing. Throws `bad_request` if the name is invalid. */
export function normalizeName(name: string): string {
  const normalized = name.startsWith("/") ? name : `/${name}`;
  if (normalized === "/") throw new StreamError("bad_request", "/ is the list of streams, not a stream");
  try {
    checkStreamName(normalized);
  } catch (error) {
    throw isPicoError(error) ? new StreamError("bad_request", error.message, { cause: error }) : error;
  }
  return normalized;
}

/** Percent-encodes each segment. Repeated slashes are encoded too, because some runtimes collapse `//`. */
export function pathOf(name: string): string {
  return encodeStreamPath(name).replace(/\/\/+/g, (slashes) => `/${"%2F".repeat(slashes.length - 1)}`);
}

/** Builds `?a=1&b=2` from the defined parameters. Returns an empty string if there are none. */
export function queryOf(parameters: Readonly<Record<string, string | number | undefined>>): string {
  const parts = Object.entries(parameters).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`],
  );
  return parts.length === 0 ? "" : `?${parts.join("&")}`;
}
