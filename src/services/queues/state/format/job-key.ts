/**
 * The key of a job, as it is stored with the job's output and steps. An erasure finds them by it, after the job's record has been trimmed.
 * It is the key itself, because an erasure has only digests with a salt of its own, which no earlier digest could be compared with. Pure.
 */

/**
 * A string has one character for each byte of the key. Null says that the job has no key, or that the records have nothing of the job.
 * Undefined says that the key is unknown, as for all that release 0.11.0 has stored.
 */
export type JobKey = string | null | undefined;

/** The last column of a row, which release 0.11.0 ignores. It is missing if the key is unknown, and 0 if there is none. */
export type JobKeyColumn = [jobKey?: string | 0];

/** A longer key counts as unknown, so that it cannot make a record of the state too large. */
const KEY_BYTES_MAX = 4096;

export function toJobKey(key: Uint8Array | null): JobKey {
  if (key === null) return null;
  return key.length > KEY_BYTES_MAX ? undefined : Buffer.from(key.buffer, key.byteOffset, key.length).toString("latin1");
}

export function bytesOfJobKey(jobKey: string): Uint8Array {
  return Buffer.from(jobKey, "latin1");
}

export function encodeJobKey(jobKey: JobKey): JobKeyColumn {
  return jobKey === undefined ? [] : [jobKey ?? 0];
}

export function decodeJobKey(column: JobKeyColumn[0]): JobKey {
  return column === 0 ? null : column;
}
