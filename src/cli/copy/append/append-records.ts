/**
 * Adds the original's records after the target's own, for `--append`. Each partition of the target remembers how far each run has got
 * (`append-runs.ts`), and accepts only the part that starts there.
 */

import type { ImportProducer } from "../../../domain/import-producer.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { PicoError } from "../../../lib/errors.ts";
import { formatCount } from "../../../lib/format-count.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import type { CopyPlan } from "../plan/copy-plan.ts";
import { noteThinnedRecords, readOriginalParts } from "../plan/original-parts.ts";
import type { JsonRecord } from "../remote/remote-partition.ts";
import { type OriginalPartition, PARTITIONS_AT_ONCE } from "../source/original.ts";
import { type Part, readParts, withEventTime, withTickets } from "../source/parts.ts";
import { AppendRuns, type Destination, findRouting, type Routing } from "./append-runs.ts";
import { withCreationTime, withoutRerunHeader } from "./as-jobs.ts";
import { checkCoveredJobs, mayHaveBegunLater } from "./earlier-runs.ts";
import { findAppendCuts } from "./key-order.ts";

/** `layout` is the target's. */
export async function appendRecords(plan: CopyPlan, layout: TopicLayout): Promise<void> {
  const { original, target, progress, report } = plan;
  const routing = await findRouting(plan, layout, layout.segments.length);
  const producers = await target.producers();
  const partitions = await mapConcurrently(original.partitions, PARTITIONS_AT_ONCE, (partition) =>
    AppendRuns.load(plan, layout, partition, producers),
  );
  await checkCoveredJobs(plan, partitions);
  const cuts = await findAppendCuts(plan, partitions);
  const concurrency = cuts === null ? PARTITIONS_AT_ONCE : 1;
  const appends = await mapConcurrently(partitions, concurrency, async (runs) => {
    if (layout.kind === "elastic") await completeLastParts(plan, runs.partition, runs, producers);
    return beginPartition(plan, layout, runs, routing);
  });
  for (const cut of cuts ?? []) for (const [index, appendUpTo] of appends.entries()) await appendUpTo(cut[index] ?? 0);
  await mapConcurrently(appends, concurrency, (appendUpTo) => appendUpTo(Number.POSITIVE_INFINITY));
  const { recordCount, finishedJobCount, coveredCount, childCount } = progress;
  report(`appended ${formatCount(recordCount, "record")} to ${target.name}${describeRouting(layout, routing)}`);
  progress.isReported = true;
  if (plan.isAppendingJobs && childCount > 0) {
    const problem = `no parent will hear of ${formatCount(childCount, "child job")} among them, because a copy has a new reference`;
    const remedy = "cancel those copies, and finish the parents and their children on a copy from pico restore --rehearsal";
    report(`${problem}; if the parents must go on, ${remedy}`);
  }
  if (finishedJobCount > 0) report(`left out ${formatCount(finishedJobCount, "job")} that had ended before the backup`);
  if (coveredCount === 0) return;
  report(`left out ${formatCount(coveredCount, "offset")} that an earlier run has covered`);
  if (recordCount === 0 && plan.problems.length === 0) report(`an earlier run has appended them all; ${repeatRemedy(plan)}`);
}

/** A plain copy no longer shows which jobs had ended or have steps, so jobs must go straight to a queue. */
function repeatRemedy({ isAppendingJobs }: CopyPlan): string {
  if (isAppendingJobs) return "to run them regardless, create another queue, and pass its source as --as";
  return "to add them regardless, copy them under a new name with --as, and append that copy";
}

function describeRouting({ kind }: TopicLayout, routing: Routing): string {
  if (kind === "elastic") return ", by key";
  return kind === "partitioned" && routing !== "direct" ? `, by key, as ${routing.partitioner.client} would` : "";
}

/** Returns a function that appends the partition's next records, up to an offset. */
async function beginPartition(
  plan: CopyPlan,
  layout: TopicLayout,
  runs: AppendRuns,
  routing: Routing,
): Promise<(end: number) => Promise<void>> {
  const { jobs, progress, problems } = plan;
  const { partition, firstOpenOffset, reachedOffset } = runs;
  const { start, remote } = partition;
  if (await mayHaveBegunLater(plan, layout, runs)) {
    problems.push(`an earlier copy has stored later records of ${remote.label}, and may have begun after these; ${repeatRemedy(plan)}`);
  }
  // Between two backups, a queue trims the jobs that it has finished.
  const expectsHoles = plan.isBackup && plan.isAppendingJobs;
  for (const { from, next } of expectsHoles ? [] : runs.holes) {
    const offsets = `the offsets ${from} to ${next - 1} of ${remote.label}`;
    problems.push(`${offsets} were trimmed before they could be copied; append a backup that has them`);
  }
  progress.coveredCount += firstOpenOffset - start;

  const run = runs.runFor(routing);
  const send = layout.kind === "elastic" ? appendToElastic : appendMissing;
  let from = firstOpenOffset;
  let hasRecords = reachedOffset > 0;
  return async (end) => {
    const tail = Math.min(end, partition.tail);
    for await (const part of readOriginalParts(plan, { ...partition, tail }, from, hasRecords)) {
      if (!expectsHoles) await noteThinnedRecords(plan, partition, part, reachedOffset);
      const wanted = part.records.filter((record) => jobs?.includes(partition, record) ?? true);
      const missing = wanted.filter((record) => !runs.has(record));
      progress.finishedJobCount += part.records.length - wanted.length;
      progress.coveredCount += wanted.length - missing.length;
      const routed = Map.groupBy(missing, run.destinationOf);
      const counts = await mapConcurrently(run.destinations, PARTITIONS_AT_ONCE, (destination) =>
        send(plan, run.producer, destination, { ...part, records: routed.get(destination) ?? [] }),
      );
      const storedCount = counts.reduce((sum, count) => sum + count, 0);
      progress.advance(partition, part.next, storedCount);
      from = part.next;
      hasRecords ||= part.records.length > 0;
    }
  };
}

function toNewRecords({ source, target, isAppendingJobs }: CopyPlan, records: readonly JsonRecord[]): Promise<object[]> {
  return withTickets(isAppendingJobs ? records.map(withoutRerunHeader).map(withCreationTime) : records, source, target);
}

/** Returns the number of records that it has stored. */
async function appendMissing(plan: CopyPlan, producer: string, destination: Destination, part: Part): Promise<number> {
  const { target } = plan;
  for (;;) {
    const { remote, position: from } = destination;
    const missing = part.records.filter(({ seq }) => seq >= from);
    if (missing.length === 0) return 0;
    const records = await toNewRecords(plan, missing.map(withEventTime));
    destination.position = (await remote.write({ from, next: part.next, records, producer, append: true })) ?? part.next;
    if (destination.position === part.next) {
      plan.progress.noteStored(remote, missing);
      return missing.length;
    }
    // Going on from this part would leave out the earlier ones, and no later run could tell.
    if (destination.position < from) throw new PicoError("conflict", `${target.name} was deleted during the copy; repeat the command`);
  }
}

async function appendToElastic(plan: CopyPlan, producer: string, { remote }: Destination, { from, next, records }: Part): Promise<number> {
  if (records.length > 0)
    await remote.write({ from, next, records: await toNewRecords(plan, records.map(withEventTime)), producer, append: true });
  return records.length;
}

/**
 * The server routes a part to segments, which store their shares separately, and recognize only the last request of a producer. So an
 * earlier run's last part is sent again with the same bounds, and the segments that have it ignore it.
 */
async function completeLastParts(
  plan: CopyPlan,
  partition: OriginalPartition,
  runs: AppendRuns,
  producers: readonly ImportProducer[],
): Promise<void> {
  for (const { id, lastSeq: from, epoch: next } of producers) {
    const run = runs.all.find(({ producer }) => producer === id);
    if (run === undefined || next > partition.tail) continue;
    const parts = await Array.fromAsync(readParts(partition.remote, from, next, plan.pageBytes));
    const isOfRun = (record: JsonRecord): boolean => (plan.jobs?.includes(partition, record) ?? true) && !runs.has(record, run);
    const records = parts.flatMap((part) => part.records).filter(isOfRun);
    for (const topic of run.destinations) await appendToElastic(plan, id, topic, { from, next, records });
  }
}
