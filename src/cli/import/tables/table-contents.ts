/** What the metadata of a Delta or Iceberg table says about its current rows. */
import { isObject, type JsonObject } from "../../../lib/encoding/json-value.ts";

export interface TableColumn {
  readonly name: string;
  /** Null in a table that finds a file's columns by their names. */
  readonly id: number | null;
  /** The names under which a file without field ids stores this column. */
  readonly storedNames: readonly string[];
  readonly isDate: boolean;
  /** Whether the table has a value other than null for the rows of a file that lacks this column. */
  readonly hasDefault: boolean;
  /** As in a `StoredColumn`. */
  readonly children: readonly TableColumn[];
}

export interface TableFile {
  /** Absolute. A file in another store has its URL instead. */
  readonly path: string;
  readonly sizeBytes: number;
  /** By column, what the table takes from the file's partition. The value is undefined if no directory's name can stand for it. */
  readonly partitionValues: ReadonlyMap<string, string | null | undefined>;
  /** It was committed in place of other files. */
  readonly isReplacement: boolean;
}

export interface TableContents {
  readonly columns: readonly TableColumn[];
  /** The files of the current version, by path. */
  readonly files: ReadonlyMap<string, TableFile>;
  /** Whether a file has rows that are not in the current version. */
  isOutdated(path: string): boolean;
}

/** Returns the objects in a member of the metadata, or none if it is not a list. */
export function objectsIn(list: unknown): JsonObject[] {
  return Array.isArray(list) ? list.filter(isObject) : [];
}

/** Returns a member of the metadata, or an empty object if it is not an object. */
export function objectOf(member: unknown): JsonObject {
  return isObject(member) ? member : {};
}
