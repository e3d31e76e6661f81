/** A load in which many callers each send one job after another, and one worker runs them. */
import { CONCURRENCY, type Job, type JobSystem, jobOf } from "./systems.ts";

/** Senders pause at this backlog, so that the worker keeps up. */
const BACKLOG_MAX = 5000;

/** Returns the number of jobs, all of which have been acknowledged. */
export async function runJobs(system: Pick<JobSystem, "work">, send: (job: Job) => Promise<unknown>, forMs: number): Promise<number> {
  let sentCount = 0;
  let handledCount = 0;
  const stop = await system.work(({ id }) => {
    handledCount += 1;
    return { id };
  });
  const untilMs = performance.now() + forMs;
  const sendAll = async (): Promise<void> => {
    while (performance.now() < untilMs) {
      if (sentCount - handledCount >= BACKLOG_MAX) await Bun.sleep(5);
      else await send(jobOf(sentCount++));
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, sendAll));
  while (handledCount < sentCount) await Bun.sleep(1);
  await stop();
  return sentCount;
}
