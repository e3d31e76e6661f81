/** What `--append` does differently if the records become jobs of a queue. */
import { isStreamError } from "../../../client/core/errors/stream-error.ts";
import { RECORD_HEADERS_MAX } from "../../../domain/limits.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { formatCount } from "../../../lib/format-count.ts";
import { formatRef, RERUN_HEADER, refPrefixOf } from "../../../wire/jobs.ts";
import { MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import type { CopyOptions, CopyPlan } from "../plan/copy-plan.ts";
import { queuePath, queuesWithJobsIn, type ReadingQueue } from "../remote/queues.ts";
import { EARLIER_GENERATION, Refusal } from "../remote/refusal.ts";
import { type JsonRecord, RemotePartition } from "../remote/remote-partition.ts";
import { hasRecords, type Original, type OriginalPartition, PARTITIONS_AT_ONCE } from "../source/original.ts";
import { readParts } from "../source/parts.ts";
import { findUnfinishedJobs, type UnfinishedJobs } from "../source/unfinished-jobs.ts";
import { readGroups } from "../target/groups.ts";
import { noteLettersSince, noteLettersStillDead, noteWhatStaysBehind } from "./queue-notes.ts";

/** A purge ends all jobs up to the tail, so a few of the newest show whether there was one. */
const PURGE_SAMPLE_JOBS = 100;

/**
 * Narrows a plan for `--append` to the records that must become jobs, and reports the others. `here` are the target's queues, and
 * `ownLayout` is its layout if it is the original itself. Throws `Refusal` if that leaves nothing, or if the jobs are workflows.
 */
export async function planJobs(plan: CopyPlan, here: readonly ReadingQueue[], ownLayout: TopicLayout | null): Promise<CopyPlan> {
  const { source, target, isBackup, report } = plan;
  const there = isBackup ? await queuesWithJobsIn(source, target.name) : [];
  // The records become jobs just as well if the queue is created after the copy.
  const former = there.filter((queue) => queue.source === target.name);
  const missing = here.length === 0 ? former : [];
  for (const { queue, trim } of missing) {
    const flag = trim ? "--trim on" : "--start now, or it runs every record as a job";
    report(`there is no queue ${queue} here; create it with --source ${target.name} ${flag}`);
  }
  // A queue does not trim by default if a producer has created its source again first.
  const isTrimmed = [...here, ...former].some(({ trim }) => trim);
  if (here.length === 0 && !isTrimmed) return plan;
  const workflows = await describeWorkflows(plan, there);
  if (workflows !== null) throw new Refusal(`${workflows}, or accept that with --repeat-steps`, []);
  const jobs = isTrimmed ? await findUnfinishedJobs(source, there, target.name) : null;
  const original = ownLayout === null ? plan.original : await onlyTrimmedRecords(plan, ownLayout);
  await noteLettersStillDead(plan, here, there);
  if (jobs === null) {
    for (const { queue } of here) report(`queue ${queue} runs every appended record as a job, even one that has run before`);
    return { ...plan, original };
  }
  await noteUntrimmedJobs(plan, original, jobs, here);
  await (ownLayout === null ? noteWhatStaysBehind(plan, here, there) : noteLettersSince({ ...plan, original }, here, jobs));
  const scans = await mapConcurrently(original.partitions, PARTITIONS_AT_ONCE, (partition) => scanForJobs(plan, partition, jobs));
  const partitions = scans.map(({ partition }) => partition);
  noteJobsWithoutRecords(plan, jobs, scans);
  if (here.length > 0 && !hasRecords({ partitions }) && plan.problems.length === 0) {
    throw new Refusal(`this backup of ${source.name} has no unfinished job that ${target.name} lacks; ${EARLIER_GENERATION}`, []);
  }
  const readers = [...here.map(({ queue }) => `queue ${queue}`), ...(await readGroups(target)).map(({ group }) => `group ${group}`)];
  if (readers.length > 1) report(`each reader of ${target.name} gets the appended records, even if it has had them: ${readers.join(", ")}`);
  return { ...plan, jobs, isAppendingJobs: true, original: { ...original, partitions } };
}

/** Returns why the jobs of these queues of the original must not be appended, or null if they may be. */
export async function describeWorkflows({ hasWorkflows }: CopyOptions, queues: readonly ReadingQueue[]): Promise<string | null> {
  for (const { queue } of queues) {
    if (!(await hasWorkflows(queue))) continue;
    const problem = `queue ${queue} has workflows, which would repeat their finished steps as new jobs`;
    return `${problem}; finish them on a copy from pico restore --rehearsal`;
  }
  return null;
}

/** The record of a redriven job is its dead letter, and the source may have trimmed or thinned the one that was sent. */
function noteJobsWithoutRecords({ source, problems }: CopyPlan, jobs: UnfinishedJobs, scans: readonly JobScan[]): void {
  let count = 0;
  for (const [partitionId, sent] of jobs.sentAtMs) {
    const scan = scans.find(({ partition }) => partition.id === partitionId);
    for (const offset of sent.keys()) if (scan === undefined || offset < scan.partition.tail) count += 1;
    count -= scan?.foundCount ?? 0;
  }
  if (count === 0) return;
  const problem = `the backup has ${formatCount(count, "unfinished job")} with no record in ${source.name}, as after a redrive`;
  problems.push(`${problem}; finish such jobs on a copy from pico restore --rehearsal`);
}

/** A job whose record the source still has is left out. That loses it if it was purged, and the trim is late or waits for another queue. */
async function noteUntrimmedJobs(plan: CopyPlan, trimmed: Original, jobs: UnfinishedJobs, here: readonly ReadingQueue[]): Promise<void> {
  const { target, problems, report } = plan;
  let count = 0;
  const newest = trimmed.partitions.flatMap(({ id, tail }) => {
    const kept = [...(jobs.sentAtMs.get(id) ?? [])].filter(([offset]) => offset >= tail).sort(([left], [right]) => right - left);
    count += kept.length;
    return kept.slice(0, PURGE_SAMPLE_JOBS).map(([offset, timestampMs]) => ({ segmentId: id, offset, timestampMs }));
  });
  if (count === 0) return;
  report(`left out ${formatCount(count, "job")} that ${target.name} has not trimmed`);
  for (const { queue } of here) {
    const states = await mapConcurrently(newest, PARTITIONS_AT_ONCE, (origin) =>
      target.get<{ readonly outcome?: string }>(`${queuePath(queue)}/messages/${formatRef(refPrefixOf(queue), origin)}`),
    );
    if (!states.some(({ outcome }) => outcome === "purged")) continue;
    const remedy = "repeat the command in 10 s, or once its other queues have passed them";
    problems.push(`queue ${queue} has purged jobs whose records ${target.name} has not trimmed yet; ${remedy}`);
  }
}

interface JobScan {
  /** Starts at its first unfinished job. */
  readonly partition: OriginalPartition;
  /** The unfinished jobs that have a record in it. */
  readonly foundCount: number;
}

/**
 * A backup from just after a purge begins with the purged jobs. A run must not cover those, or it would hide them in an earlier backup.
 * Such a backup may also have the jobs that thinning has removed since, so a gap counts as skipped.
 */
async function scanForJobs({ pageBytes, progress }: CopyPlan, partition: OriginalPartition, jobs: UnfinishedJobs): Promise<JobScan> {
  const jobCount = jobs.sentAtMs.get(partition.id)?.size ?? 0;
  let start = partition.tail;
  let foundCount = 0;
  /** The unfinished jobs at consecutive offsets from `start` on. */
  let unbrokenCount = 0;
  let hasSkipped = false;
  for await (const { records } of readParts(partition.remote, partition.start, partition.tail, pageBytes)) {
    for (const record of records) {
      const isUnfinished = jobs.includes(partition, record);
      if (isUnfinished) {
        start = Math.min(start, record.seq);
        foundCount += 1;
      }
      if (foundCount === 0) progress.finishedJobCount += 1;
      else if (isUnfinished && record.seq === start + unbrokenCount) unbrokenCount += 1;
      else hasSkipped = true;
    }
    if (hasSkipped && foundCount >= jobCount) break;
  }
  return { partition: { ...partition, start, ...(hasSkipped && { firstSkippedOffset: start + unbrokenCount }) }, foundCount };
}

/**
 * Narrows the backup of a queue's source to the records that the source has trimmed since. Appending any other would store it twice, for
 * every reader of the source. Throws `Refusal` if there are none.
 *
 * Thinned records are left out too. A run covers a range of offsets, so it would hide the records between the gaps from every later run.
 */
async function onlyTrimmedRecords({ original: backup, target, report }: CopyPlan, layout: TopicLayout): Promise<Original> {
  let isThinned = false;
  const partitions = await mapConcurrently(backup.partitions, PARTITIONS_AT_ONCE, async (partition) => {
    const extent = await RemotePartition.of(target, layout, partition.id)
      .extent()
      .catch(
        // A sealed segment is removed once it has no records left.
        (error: unknown) => (layout.kind === "elastic" && isStreamError(error, "gone") ? null : Promise.reject(error)),
      );
    if (extent === null) return partition;
    const tail = Math.max(partition.start, Math.min(partition.tail, extent.start));
    if (tail < Math.min(partition.tail, extent.thinnedTo)) isThinned = true;
    return { ...partition, tail };
  });
  if (isThinned) {
    const limit = `${target.name} has been thinned, and --append brings back no job that ended behind an unfinished one`;
    if (!hasRecords({ partitions })) throw new Refusal(`${limit}; after a purge of its only queue in the last 10 s, wait`, ["otherQueue"]);
    report(`${limit}; to get those, create another queue, and pass its source as --as`);
  }
  if (hasRecords({ partitions })) return { ...backup, partitions };
  const problem = `${target.name} has trimmed none of the backup's records, so --append would store them twice`;
  const hint = "if the backup is from after a purge, choose an earlier one with --at; after a purge in the last 10 s, wait";
  throw new Refusal(`${problem}; ${hint}`, [layout.kind === "elastic" ? "otherNameByKey" : "otherName"]);
}

/** A queue does not run a record with the mark of a rerun unless it has appended that record itself. */
export function withoutRerunHeader(record: JsonRecord): JsonRecord {
  return record.headers === undefined ? record : { ...record, headers: record.headers.filter(({ name }) => name !== RERUN_HEADER) };
}

/** Makes a job's id count from its first send. With the copy's append time, it would repeat a job that has just ended with that id. */
export function withCreationTime(record: JsonRecord): JsonRecord {
  const { headers = [] } = record;
  const last = headers.findLast(({ name }) => name === MESSAGE_HEADERS.messageId || name === MESSAGE_HEADERS.createdAt);
  if (last?.name !== MESSAGE_HEADERS.messageId || headers.length >= RECORD_HEADERS_MAX) return record;
  return { ...record, headers: [...headers, { name: MESSAGE_HEADERS.createdAt, value: String(record.timestamp) }] };
}
