/**
 * Combines the waiting appends of one stream into one batch, which is stored whole or not at all. The entries of a shared request would not
 * keep their order, because a node may decline one and store the next.
 */
import { KIB } from "../../lib/units.ts";

const COMBINED_BYTES_MAX = 256 * KIB;
const COMBINED_RECORDS_MAX = 1000;

type Records = readonly Uint8Array[];

interface BatchPosition {
  readonly start: number | null;
  readonly next: number;
}

/** Returns how many of the first appends fit into one batch. Null stands for one that must be sent alone. */
export function countCombinable(appends: readonly (Records | null)[]): number {
  let sizeBytes = 0;
  let recordCount = 0;
  for (const [index, records] of appends.entries()) {
    if (records === null) return index;
    recordCount += records.length;
    for (const record of records) sizeBytes += record.length;
    if (sizeBytes > COMBINED_BYTES_MAX || recordCount > COMBINED_RECORDS_MAX) return index;
  }
  return appends.length;
}

/** Returns the result of each append. A batch has no start if the stream has grown into a topic, and its records went to several partitions. */
export function splitResult<Result extends BatchPosition>(batch: Result, appends: readonly Records[]): Result[] {
  if (batch.start === null) return appends.map(() => ({ ...batch }));
  let next = batch.start;
  return appends.map((records) => {
    const start = next;
    next += records.length;
    return { ...batch, start, next };
  });
}
