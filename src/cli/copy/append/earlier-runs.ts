/** Checks that the target really got what its earlier runs cover (`append-runs.ts`), before `--append` leaves that out. */
import { withQuery } from "../../../client/core/stream/stream-path.ts";
import { formatCount } from "../../../lib/format-count.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import type { CopyPlan } from "../plan/copy-plan.ts";
import { queuePath, queuesOf } from "../remote/queues.ts";
import { Refusal } from "../remote/refusal.ts";
import { type JsonRecord, RemotePartition } from "../remote/remote-partition.ts";
import type { OriginalPartition } from "../source/original.ts";
import { readParts } from "../source/parts.ts";
import { hasSameContent, timeOf } from "../target/continuation.ts";
import { removingSettings } from "../target/target.ts";
import { type AppendRuns, endOf, type Run } from "./append-runs.ts";

/** Throws `Refusal` if jobs of the backup count as appended, and may be missing all the same. Nothing shows which of them are. */
export async function checkCoveredJobs(plan: CopyPlan, partitions: readonly AppendRuns[]): Promise<void> {
  const { target } = plan;
  const overlapping = partitions.flatMap((runs) => runs.overlapping);
  if (plan.jobs === null || overlapping.length === 0) return;
  for (const { queue } of await queuesOf(target)) {
    const path = withQuery(`${queuePath(queue)}/messages`, { state: "done", limit: 1 });
    const { purgedAt = 0 } = await target.get<{ readonly purgedAt?: number }>(path);
    if (overlapping.some(({ lastUsedMs }) => lastUsedMs !== null && lastUsedMs < purgedAt)) {
      throw new Refusal(`queue ${queue} was purged after an earlier run had appended these jobs, and takes none of them twice`, [
        "otherQueue",
      ]);
    }
  }
  let count = 0;
  for (const runs of partitions) count += await countJobsInDoubt(plan, runs);
  if (count === 0) return;
  const cause = "an earlier run from a later backup has covered their offsets, without the jobs that had ended by then";
  throw new Refusal(`${target.name} may lack some of ${formatCount(count, "job")}, because ${cause}`, ["otherQueue"]);
}

async function countJobsInDoubt({ jobs, backupAtMs, pageBytes }: CopyPlan, runs: AppendRuns): Promise<number> {
  const { partition } = runs;
  const mayHaveSkipped = ({ skip }: Run, offset: number): boolean =>
    skip !== null && skip.backupAtMs > (backupAtMs ?? 0) && skip.firstOffset <= offset;
  if (!runs.overlapping.some((run) => mayHaveSkipped(run, partition.tail))) return 0;
  let count = 0;
  for await (const { records } of readParts(partition.remote, partition.start, partition.tail, pageBytes)) {
    for (const record of records.filter((each) => jobs?.includes(partition, each))) {
      const covering = runs.covering(record);
      if (covering.length > 0 && covering.every((run) => mayHaveSkipped(run, record.seq))) count += 1;
    }
  }
  return count;
}

/** Whether a run with no recorded start may come from a later backup, which lacked the oldest records. `layout` is the target's. */
export async function mayHaveBegunLater(plan: CopyPlan, layout: TopicLayout, { partition, overlapping }: AppendRuns): Promise<boolean> {
  const unrecorded = overlapping.filter(({ start }) => start === null);
  if (unrecorded.some((run) => endOf(run) > partition.tail)) return true;
  // A running original has no older records than it had at that run.
  if (!plan.isBackup || !unrecorded.some((run) => endOf(run) === partition.tail)) return false;
  return lacksOldestRecord(plan, layout, partition);
}

/** Returns false, with a note, if the target may have removed the record by itself. */
async function lacksOldestRecord(plan: CopyPlan, layout: TopicLayout, partition: OriginalPartition): Promise<boolean> {
  const { target, pageBytes } = plan;
  const oldest = await partition.remote.firstRecordIn(partition.start, partition.tail);
  if (oldest === null) return false;
  const keepsTime = layout.kind !== "elastic" && oldest.payload === undefined;
  // A job may have gained a header.
  const isCopy = (record: JsonRecord): boolean =>
    (!keepsTime || timeOf(record) === timeOf(oldest)) &&
    hasSameContent({ ...record, seq: 0, headers: [] }, { ...oldest, seq: 0, headers: [] });
  let isTrimmed = false;
  for (const { id } of layout.segments) {
    const remote = RemotePartition.of(target, layout, id);
    const { start, tail } = await remote.extent();
    for await (const { records } of readParts(remote, start, tail, pageBytes)) if (records.some(isCopy)) return false;
    // A copy that has kept its offsets has a trim point from the beginning.
    if (start > 0 && !(await hasKeptOffsets(remote, start, tail, partition))) isTrimmed = true;
  }
  const config = await target.config();
  const trimsItself = plan.isAppendingJobs || removingSettings(config, {}).length > 0;
  if (config.compact !== true && !(isTrimmed && trimsItself)) return true;
  plan.report(`${target.name} does not have the oldest record of ${partition.remote.label}, and may have removed it since an earlier run`);
  return false;
}

async function hasKeptOffsets(copy: RemotePartition, start: number, tail: number, original: OriginalPartition): Promise<boolean> {
  const ours = await copy.firstRecordIn(start, tail);
  if (ours === null) return false;
  const theirs = await original.remote.firstRecordIn(ours.seq, original.tail);
  return theirs?.seq === ours.seq && theirs.timestamp === ours.timestamp;
}
