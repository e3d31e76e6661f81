/** The conventions that programs follow when they name the files and directories of a table. */
import { dirname, normalize } from "node:path";

/** What Hive, Spark, DuckDB and pyarrow write for a null value in a directory's name. */
const NULL_PARTITION = "__HIVE_DEFAULT_PARTITION__";
/** By Hadoop's convention, these are unfinished or no part of the table. A partition's column may start with `_`. */
export const HIDDEN_NAME = /^(?:\.|_[^=]*$)/;

export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

export type Partitions = readonly (readonly [column: string, value: string | null])[];

/** Returns the values of the `column=value` directories in a file's name. */
export function partitionsOf(fileName: string): Partitions {
  return dirname(normalize(fileName))
    .split(/[\\/]/)
    .flatMap((directory): Partitions => {
      const [, column, value = ""] = /([^=]+)=(.*)$/s.exec(directory) ?? [];
      return column === undefined ? [] : [[percentDecoded(column), value === NULL_PARTITION ? null : percentDecoded(value)]];
    });
}

/** Not every program escapes `%`. */
export function percentDecoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
