/** Checks a queue's history and results against what was sent, once the queue is empty. */
import type { PicoQueue } from "../../../../src/client/index.ts";
import { parseRef, TRIMMED_ORIGIN } from "../../../../src/wire/jobs.ts";
import { isPoison, type Job } from "./job-check.ts";

export interface SentJob extends Job {
  readonly ref: string;
}

export function hasOutput({ number }: Job): boolean {
  return number % 10 === 3;
}

export async function findOutcomeProblems(queue: PicoQueue, sent: readonly SentJob[]): Promise<string[]> {
  const ends = await Array.fromAsync(queue.jobs({ state: "done", pageSize: 1000 }));
  const succeeded = new Set(ends.filter(({ outcome }) => outcome === "succeeded").map(({ ref }) => ref));
  const finished = sent.filter((job) => !isPoison(job));
  const counts = { ends: ends.length, successes: succeeded.size, total: (await queue.describe()).succeeded };
  const wrongCounts = Object.entries(counts).filter(([, count]) => count !== finished.length);
  const problems = wrongCounts.map(([what, count]) => `${finished.length} jobs have finished, but the queue's ${what} are ${count}`);
  // A send whose response was lost may not have learned its reference.
  const located = finished.filter(({ ref }) => (parseRef(ref)?.timestampMs ?? 0) > TRIMMED_ORIGIN.timestampMs);
  for (const { ref, ...job } of located) {
    if (!succeeded.has(ref)) problems.push(`job ${job.key}/${job.number} is not listed as a success`);
    if (!hasOutput(job)) continue;
    const result = await queue.job(ref).result().catch(String);
    if (!Bun.deepEquals(result, job)) problems.push(`job ${job.key}/${job.number} has the result ${JSON.stringify(result)}`);
  }
  return problems;
}
