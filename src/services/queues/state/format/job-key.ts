/**
 * The key of a job, as it is stored with the job's output and steps. An erasure finds them by it, after the job's record has been trimmed.
 * It is the key itself, because an erasure has only digests with a salt of its own, which no earlier digest could be compared with.
 *
 * If the job is a copy of another, such as a dead letter, its origins are stored too (`domain/copy-origins.ts`). A queue may get the copies
 * of several sources with the same key, and an erasure covers only one of those. Pure.
 */
import { type CopyOrigins, NO_ORIGINS, originsOf, originsToText, parseOrigins, UNKNOWN_ORIGINS } from "../../../../domain/copy-origins.ts";
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { hasCopyId } from "../../definitions/record-headers.ts";

/** It is stored as this JSON object. */
interface KeyOfCopy {
  readonly key: string;
  /** In the form of the header `pico-origins`. */
  readonly origins: string;
}

/** A string has one character for each byte of the key. By itself, it is the key of a job that is no copy. */
export type KnownJobKey = string | KeyOfCopy;

/**
 * Null says that the job has no key, or that the records have nothing of the job.
 * Undefined says that the key is unknown, as for all that release 0.11.0 has stored.
 */
export type JobKey = KnownJobKey | null | undefined;

/** The last column of a row, which release 0.11.0 ignores. It is missing if the key is unknown, and 0 if there is none. */
export type JobKeyColumn = [jobKey?: KnownJobKey | 0];

/** A longer key counts as unknown, so that it cannot make a record of the state too large. */
const KEY_BYTES_MAX = 4096;

export function toJobKey(record: StoredRecord): JobKey {
  const bytes = record.key;
  if (bytes === null) return null;
  if (bytes.length > KEY_BYTES_MAX) return undefined;
  const key = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
  const origins = originsOf(record);
  if (origins.origins.length > 0) return { key, origins: originsToText(origins) };
  // A copy that a redrive of release 0.11.0 has appended lists no origins.
  return hasCopyId(record) ? withUnknownOrigins(key) : key;
}

export function withUnknownOrigins(jobKey: KnownJobKey): KnownJobKey {
  return { key: textOf(jobKey), origins: originsToText(UNKNOWN_ORIGINS) };
}

export function bytesOfJobKey(jobKey: KnownJobKey): Uint8Array {
  return Buffer.from(textOf(jobKey), "latin1");
}

export function originsOfJobKey(jobKey: KnownJobKey): CopyOrigins {
  return typeof jobKey === "string" ? NO_ORIGINS : parseOrigins(jobKey.origins);
}

export function sizeOfJobKey(jobKey: JobKey): number {
  if (jobKey === undefined || jobKey === null) return 0;
  return typeof jobKey === "string" ? jobKey.length : jobKey.key.length + jobKey.origins.length;
}

export function encodeJobKey(jobKey: JobKey): JobKeyColumn {
  return jobKey === undefined ? [] : [jobKey ?? 0];
}

export function decodeJobKey(column: JobKeyColumn[0]): JobKey {
  return column === 0 ? null : column;
}

function textOf(jobKey: KnownJobKey): string {
  return typeof jobKey === "string" ? jobKey : jobKey.key;
}
