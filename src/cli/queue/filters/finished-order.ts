/** A search takes a topic's partitions one after another, so the success of a redriven job could be listed before its death. */
import { MIB } from "../../../lib/units.ts";
import { sizeOf } from "../../../services/topics/segments/merge-runs.ts";
import { printNote } from "../../framework/print-note.ts";
import type { ProgramProcess } from "../../framework/program-process.ts";
import type { FinishedJob } from "./finished-search.ts";

const SORTED_BYTES_MAX = 64 * MIB;
/** What a job costs in memory besides its record, result and error. */
const JOB_COST_BYTES = 1024;

/** Sorts the jobs of a topic by their ends, unless they are too many. Those of a stream are in order already, and do not wait. */
export async function* oldestFirst(self: ProgramProcess, jobs: AsyncIterable<FinishedJob>): AsyncGenerator<FinishedJob> {
  const held: FinishedJob[] = [];
  let bytes = 0;
  for await (const job of jobs) {
    if (!job.isFromTopic || bytes > SORTED_BYTES_MAX) {
      yield job;
      continue;
    }
    held.push(job);
    bytes += JOB_COST_BYTES + sizeOf(job.record) + (job.resultJson?.length ?? 0) + (job.error?.length ?? 0);
    if (bytes > SORTED_BYTES_MAX) {
      printNote(self, "the matches are too many to sort, so they come partition by partition; narrow the search with --since or a filter");
      yield* held.splice(0);
    }
  }
  yield* held.sort((left, right) => left.endedAtMs - right.endedAtMs);
}
