/** Says what is left to do for a queue whose jobs `--append` brings back. */
import { formatCount } from "../../../lib/format-count.ts";
import { formatRef, refPrefixOf } from "../../../wire/jobs.ts";
import type { CopyPlan } from "../plan/copy-plan.ts";
import type { ReadingQueue } from "../remote/queues.ts";
import type { RemoteStream } from "../remote/remote-stream.ts";
import { listJobs, type UnfinishedJobs } from "../source/unfinished-jobs.ts";

const REFS_SHOWN_MAX = 100;
const COMPARED_SETTINGS = [
  "ordered",
  "trim",
  "leaseMs",
  "attemptsMax",
  "backoffMs",
  "backoffMaxMs",
  "delayMs",
  "deduplicationMs",
  "concurrencyMax",
  "keyConcurrencyMax",
  "rateMax",
  "ratePeriodMs",
  "fair",
  "keyRateMax",
  "keyRatePeriodMs",
  "keepFinishedMs",
] as const;

/** For a target that is not the backup's own stream. `here` are its queues, and `there` those of the backup. */
export async function noteWhatStaysBehind(plan: CopyPlan, here: readonly ReadingQueue[], there: readonly ReadingQueue[]): Promise<void> {
  const { source, target, report } = plan;
  for (const old of there.filter((queue) => queue.source === source.name)) {
    const { queue, deadLetters } = old;
    let deadCount = 0;
    for await (const _job of listJobs(source, queue, "dead")) deadCount += 1;
    if (deadCount > 0) {
      const remedy = `to run them, copy ${deadLetters} with --as ${target.name} --append`;
      report(`left out ${formatCount(deadCount, "dead letter")} of queue ${queue}; ${remedy}`);
    }
    const current = here.find((each) => each.queue === queue) ?? here[0] ?? old;
    const differing = COMPARED_SETTINGS.filter((name) => old[name] !== current[name]).map((name) => `${name}=${old[name]}`);
    // A queue with another name usually has another stream, so only the lack of one is worth a note.
    if (old.finishedJobs && !current.finishedJobs) differing.push(`finishedJobs=${old.finishedJobs}`);
    if (differing.length > 0) report(`queue ${queue} had other settings in the backup: ${differing.join(", ")}; see pico queue set`);
  }
}

/** For the backup's own stream. A purge keeps the dead letters, so a job that has died since the backup would be there twice. */
export async function noteLettersSince(plan: CopyPlan, here: readonly ReadingQueue[], jobs: UnfinishedJobs): Promise<void> {
  for (const { queue } of here) {
    const refs: string[] = [];
    for await (const origin of listJobs(plan.target, queue, "dead")) {
      const { start = 0, tail = 0 } = plan.original.partitions.find(({ id }) => id === origin.segmentId) ?? {};
      const wasUnfinished = jobs.sentAtMs.get(origin.segmentId)?.get(origin.offset) === origin.timestampMs;
      if (wasUnfinished && origin.offset >= start && origin.offset < tail) refs.push(formatRef(refPrefixOf(queue), origin));
    }
    noteDeadTwins(plan, queue, refs);
  }
}

/** For a stream of dead letters. A letter that the target's queue still has is now there as a job too. */
export async function noteLettersStillDead(plan: CopyPlan, here: readonly ReadingQueue[], there: readonly ReadingQueue[]): Promise<void> {
  for (const { queue, deadLetters } of there) {
    if (deadLetters !== plan.source.name || !here.some((each) => each.queue === queue)) continue;
    const refsIn = async (stream: RemoteStream): Promise<Set<string>> =>
      new Set(await Array.fromAsync(listJobs(stream, queue, "dead"), (origin) => formatRef(refPrefixOf(queue), origin)));
    const appended = await refsIn(plan.source);
    noteDeadTwins(plan, queue, [...appended.intersection(await refsIn(plan.target))]);
  }
}

function noteDeadTwins(plan: CopyPlan, queue: string, refs: readonly string[]): void {
  if (refs.length === 0) return;
  const problem = `queue ${queue} also has ${formatCount(refs.length, "dead letter")} of these jobs, which a redrive would run once more`;
  const rest = refs.length > REFS_SHOWN_MAX ? ", and then repeat this command for the others" : "";
  plan.report(`${problem}; discard each with pico queue cancel: ${refs.slice(0, REFS_SHOWN_MAX).join(" ")}${rest}`);
}
