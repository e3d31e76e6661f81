/**
 * The names of the columns that every exported file has. See docs/guides/files.md#columns.
 *
 * If a typed column has one of these names, the standard column gets the prefix `pico_`. A query that names the user's field would
 * otherwise read the standard column, without any error. The prefix starts with a letter, because pyarrow skips a directory such as `_date=`.
 */

/** The columns that hold what was appended. A file that has them all is an export. */
export const RECORD_COLUMNS = ["key", "key_binary", "headers", "value", "value_binary"] as const;
/** A new column goes last, for programs that read columns by position. */
export const COLUMNS = [
  "segment",
  "seq",
  "timestamp",
  ...RECORD_COLUMNS,
  "payload_key",
  "payload_size",
  "payload_sha256",
  "event_time",
] as const;
export type Column = (typeof COLUMNS)[number];

/** Query engines make the column `date` from the directories of plain files. */
export const STANDARD_NAMES = [...COLUMNS, "date"] as const;
export type StandardName = (typeof STANDARD_NAMES)[number];

/** Returns the standard name that a query would confuse with this one, or null. Most engines ignore the case of names. */
export function standardNameLike(name: string): StandardName | null {
  return STANDARD_NAMES.find((standard) => standard === name.toLowerCase()) ?? null;
}

export function withPrefix(name: string): string {
  return `pico_${name}`;
}

/** Returns what a standard column is called in an export in which the `prefixed` ones have the prefix. */
export function exportedName(name: StandardName, prefixed: readonly string[]): string {
  return prefixed.includes(name) ? withPrefix(name) : name;
}

/** Returns the standard names that have the prefix in a file. `names` are those of its columns, without the typed ones. */
export function prefixedAmong(names: readonly string[]): StandardName[] {
  return STANDARD_NAMES.filter((name) => names.includes(withPrefix(name)));
}
