/**
 * A public surface is a set of facts, each a short string, grouped by subject. A later version may add facts but must
 * keep every released one. Facts never include wording meant for people, or values that vary between runs.
 */
export type Surface = Record<string, string[]>;

/** Whether these have items depends on timing. The OpenAPI document has their fields. */
const VARYING_LISTS = ["$.busiestStreams"];

export function sortedSet(facts: Iterable<string>): string[] {
  return [...new Set(facts)].sort();
}

/** The path of every field in a JSON value and, with `withTypes`, the type of each one that is not null. */
export function jsonFacts(value: unknown, withTypes = true, path = "$"): string[] {
  if (VARYING_LISTS.includes(path)) return [path];
  if (Array.isArray(value)) return [path, ...value.flatMap((item) => jsonFacts(item, withTypes, `${path}[]`))];
  if (value === null) return [path];
  if (typeof value !== "object") return withTypes ? [path, `${path}: ${typeof value}`] : [path];
  return [path, ...Object.entries(value).flatMap(([key, field]) => jsonFacts(field, withTypes, `${path}.${key}`))];
}
