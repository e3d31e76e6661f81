/**
 * The paths of exported files below their root: `<stream>/date=<UTC day>/<source>-<first offset>.<format>`. If standard columns have the
 * prefix, their names follow the source, so that a listing shows which names the files of a directory have.
 */
import { exportedName, prefixedAmong, withPrefix } from "../../../domain/standard-columns.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import type { FileFormat } from "../../../metadata/commands/file-commands.ts";

export const DAY_MS = 86_400_000;
export const IDENTITY_DIGITS = 8;
const OFFSET_DIGITS = 20;
/** File systems allow 255 bytes. */
const DIRECTORY_LENGTH_MAX = 200;
const HASH_DIGITS = 32;
/**
 * Upper case is escaped because many file systems ignore case. Query engines skip names that start with `_` or `.`, and Windows drops
 * a trailing dot and reserves the names of devices.
 */
const ESCAPED = /[^a-z0-9_/-]|^[_/]|\/$|^(?=(?:con|prn|aux|nul|com\d|lpt\d)(?:\/|$))./gu;

export interface FileIdentity {
  /** With its leading slash. */
  readonly streamName: string;
  /** Distinguishes the writers, incarnations and topic segments that share the stream's directory. Letters, digits and `-`. */
  readonly source: string;
  readonly firstOffset: number;
  readonly firstTimestampMs: number;
  readonly format: FileFormat;
  /** The standard names that have the prefix. @default none */
  readonly prefixed?: readonly string[];
}

export function filePath({ streamName, source, firstOffset, firstTimestampMs, format, prefixed = [] }: FileIdentity): string {
  const day = `${exportedName("date", prefixed)}=${dateOf(firstTimestampMs)}`;
  const name = [source, ...prefixed.map(withPrefix), String(firstOffset).padStart(OFFSET_DIGITS, "0")].join("-");
  return `${streamDirectory(streamName)}/${day}/${name}.${format}`;
}

/** Returns the `source` of the files that the server writes for a stream or a topic's segment. */
export function fileSource(clusterIdentity: string, streamId: number): string {
  return `${clusterIdentity.slice(0, IDENTITY_DIGITS)}-${streamId}`;
}

/** Returns the standard names that have the prefix in the Parquet file with this `filePath`, or null for any other path. */
export function prefixedInFile(path: string): string[] | null {
  const [, day = "", name = ""] = path.split("/");
  return isDayDirectory(day) && name.endsWith(".parquet") ? prefixedAmong(name.split("-")) : null;
}

/** Whether this is the name of a directory that has the files of one day. */
export function isDayDirectory(name: string): boolean {
  return name.startsWith("date=") || name.startsWith(`${withPrefix("date")}=`);
}

/** Returns the day in UTC, as in `2030-01-31`. */
export function dateOf(timestampMs: number): string {
  return new Date(timestampMs).toISOString().slice(0, "YYYY-MM-DD".length);
}

/** Returns the next midnight UTC. A file holds only records before that time. */
export function dayEndMs(timestampMs: number): number {
  return (Math.floor(timestampMs / DAY_MS) + 1) * DAY_MS;
}

/** Returns when a file that begins with a record of this time ends, unless it is full before. */
export function fileDueAtMs(firstTimestampMs: number, intervalMs: number): number {
  return Math.min(firstTimestampMs + intervalMs, dayEndMs(firstTimestampMs));
}

/**
 * Returns a single path segment that no other stream has, so no stream's directory is inside another's. A slash becomes a dot, and an
 * unsafe byte becomes `~` and two hexadecimal digits; unlike `%`, that needs no further escaping in a URL. A long result is cut, and
 * ends in `~~` and a hash of the name.
 */
export function streamDirectory(streamName: string): string {
  const escaped = streamName
    .slice(1)
    .replace(ESCAPED, (character) => utf8Encoder.encode(character).toHex().replace(/../g, "~$&"))
    .replaceAll("/", ".");
  if (escaped.length <= DIRECTORY_LENGTH_MAX) return escaped;
  const suffix = `~~${Bun.CryptoHasher.hash("sha256", streamName, "hex").slice(0, HASH_DIGITS)}`;
  return escaped.slice(0, DIRECTORY_LENGTH_MAX - suffix.length) + suffix;
}
