/**
 * The keys of a table's files below the files root. No directory of plain files starts with `_`.
 *
 * ```
 * _iceberg/<stream>/<cluster identity>-<table id>/data/<UTC day>/<name>.parquet
 *                                                 metadata/v<version>.metadata.json, version-hint.text, <name>.avro
 * ```
 */
import { type Random, randomHex } from "../../../lib/random.ts";
import { ERASURE_MARK_PATTERN } from "../../../metadata/state/erasure-mark.ts";
import { DAY_MS, dateOf, IDENTITY_DIGITS, isDayDirectory, streamDirectory } from "../formats/paths.ts";

export const TABLES_ROOT = "_iceberg";
const NAME_RANDOM_BYTES = 8;
const NAME_END = `(?:${ERASURE_MARK_PATTERN})?-[0-9a-f]{${2 * NAME_RANDOM_BYTES}}`;
const DATA_FILE = new RegExp(`^/data/[\\d-]+/(?:\\d+-\\d+|merged)(?:-b\\d+)?${NAME_END}\\.parquet$`);
const AVRO_FILE = new RegExp(`^/metadata/(?:manifest|snap)-\\d+${NAME_END}\\.avro$`);
const VERSION_FILE = /^\/metadata\/(?:v\d+\.metadata\.json(?:\.discarded)?|version-hint\.text)$/;

export function tableDirectory(streamName: string, clusterIdentity: string, tableId: number): string {
  return `${TABLES_ROOT}/${streamDirectory(streamName)}/${clusterIdentity.slice(0, IDENTITY_DIGITS)}-${tableId}`;
}

/** Returns the `streamDirectory` in the key of a table's file or a plain file, or null if the key is neither. */
export function streamDirectoryOfKey(key: string): string | null {
  const [first = null, second = null] = key.split("/", 2);
  if (first === TABLES_ROOT) return second;
  return second !== null && isDayDirectory(second) ? first : null;
}

/** Returns the `tableDirectory` in the key of a table's file. */
export function tableDirectoryOfKey(key: string): string {
  return key.split("/", 3).join("/");
}

/** The random part keeps a file from being taken for one that another attempt wrote, or one from before a restore. */
export function dataFileKey(directory: string, timestampMs: number, label: string, random: Random): string {
  return `${directory}/data/${dateOf(timestampMs)}/${label}-${randomHex(random, NAME_RANDOM_BYTES)}.parquet`;
}

export function dayOfDataFile(key: string): number {
  return Date.parse(key.split("/").at(-2) ?? "") / DAY_MS;
}

export function avroFileKey(directory: string, label: string, random: Random): string {
  return `${directory}/metadata/${label}-${randomHex(random, NAME_RANDOM_BYTES)}.avro`;
}

/** Whether the server gives this key to a data file, a manifest or a manifest list of the table. Users may keep other files there. */
export function isDataOrAvroFile(directory: string, key: string): boolean {
  const path = key.slice(directory.length);
  return key.startsWith(directory) && (DATA_FILE.test(path) || AVRO_FILE.test(path));
}

/** Like `isDataOrAvroFile`, for every kind of file that the server writes for the table. */
export function isFileOfTable(directory: string, key: string): boolean {
  return isDataOrAvroFile(directory, key) || (key.startsWith(directory) && VERSION_FILE.test(key.slice(directory.length)));
}

export function metadataKey(directory: string, version: number): string {
  return `${directory}/metadata/v${version}.metadata.json`;
}

/** Returns null unless the key is a `metadataKey`. */
export function versionOfKey(key: string): number | null {
  const digits = /\/metadata\/v(\d+)\.metadata\.json$/.exec(key)?.[1];
  return digits === undefined ? null : Number(digits);
}

export function versionHintKey(directory: string): string {
  return `${directory}/metadata/version-hint.text`;
}

/** Returns the key of a file that the table's metadata names. It is always in the table's directory, even if the root has moved. */
export function keyOfUrl(directory: string, url: string): string {
  return directory + url.slice(url.lastIndexOf(`/${directory}/`) + directory.length + 1);
}
