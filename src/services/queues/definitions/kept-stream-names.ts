/** The names of the two hidden streams in which a queue keeps its finished jobs (`finished/kept/kept-jobs.ts`). Pure. */
import { KEPT_STREAM_PREFIX } from "../../../metadata/state/entries.ts";

const RECORDS_SUFFIX = "-0";
const INDEX_SUFFIX = "-1";

/** The stream with one record for each kept job. */
export function keptStreamName(queueId: number): string {
  return KEPT_STREAM_PREFIX + queueId.toString(36) + RECORDS_SUFFIX;
}

/** The stream with the index of those records. It has only hashes and offsets. */
export function keptIndexName(queueId: number): string {
  return KEPT_STREAM_PREFIX + queueId.toString(36) + INDEX_SUFFIX;
}

/** The inverse of `keptStreamName`. Returns null for the name of any other stream, including an index. */
export function queueIdOfKeptStream(name: string): number | null {
  const isKeptStream = name.startsWith(KEPT_STREAM_PREFIX) && name.endsWith(RECORDS_SUFFIX);
  return isKeptStream ? Number.parseInt(name.slice(KEPT_STREAM_PREFIX.length), 36) : null;
}
