/** Converts stream names to request paths. */
import { isPicoError } from "../../../lib/errors.ts";
import { checkStreamName, encodeStreamPath } from "../../../wire/stream-name.ts";
import { StreamError } from "../errors/stream-error.ts";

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

/** Selects one part of a topic. */
export type PartSelector = { readonly segment: number } | { readonly partition: number };

/** The path of a stream, or of one part of a topic. Throws `bad_request` for an invalid id. */
export function partPathOf(name: string, part: PartSelector | null): string {
  for (const [noun, id] of Object.entries(part ?? {})) {
    if (!Number.isSafeInteger(id) || id < 0) throw new StreamError("bad_request", `invalid ${noun} ${id}: expected an integer, 0 or more`);
  }
  return withQuery(pathOf(name), part ?? {});
}

/** Throws `unsupported` for the path of a part. The server could apply the operation to the whole topic. */
export function assertWholeStream(path: string, operation: string): void {
  if (path.includes("?")) throw new StreamError("unsupported", `a segment or partition has no ${operation}; use the topic's handle`);
}

/** Adds the defined parameters to a path, which may already have a query. */
export function withQuery(path: string, parameters: Readonly<Record<string, string | number | undefined>>): string {
  const query = queryOf(parameters);
  return path + (path.includes("?") ? query.replace("?", "&") : query);
}

/** Builds `?a=1&b=2` from the defined parameters. Returns an empty string if there are none. */
export function queryOf(parameters: Readonly<Record<string, string | number | undefined>>): string {
  const parts = Object.entries(parameters).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`],
  );
  return parts.length === 0 ? "" : `?${parts.join("&")}`;
}
