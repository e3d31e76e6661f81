/**
 * Reads the results of ended jobs for a list. Unlike a client's read of one result, this renews no packed output. A list would otherwise
 * store all the results that it passes again, and keep them beyond their TTL.
 */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { memberOf } from "../../../lib/encoding/json-text.ts";
import { ignorePicoError } from "../../../lib/errors.ts";
import { type JobOrigin, RESULT_BATCH_END_CHARACTERS_MAX } from "../../../wire/jobs.ts";
import { readLastEvent } from "../core/stored-result.ts";
import type { JobStreams } from "./storage/job-streams.ts";

/** A read holds a whole result, which may have 4 MiB, before it can tell that this is too large for a list. */
const CONCURRENT_READS_MAX = 16;

/** Returns the JSON text of each job's result, or null if that is missing, large or cannot be read now. */
export function peekResults(jobStreams: JobStreams, jobs: readonly JobOrigin[]): Promise<(string | null)[]> {
  return mapConcurrently(jobs, CONCURRENT_READS_MAX, async (origin) => {
    const event = await readLastEvent(jobStreams.openOutput(origin, { renews: false })).catch(ignorePicoError);
    if (event?.type !== "result" || event.text.length > RESULT_BATCH_END_CHARACTERS_MAX) return null;
    return memberOf(event.text, "value") ?? "null";
  });
}
