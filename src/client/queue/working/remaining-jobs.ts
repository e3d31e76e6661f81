/** Decides which jobs keep a worker with `untilEmpty` or `untilIdle` from stopping. */
import type { QueueStatus } from "../core/routes.ts";

export function hasUnfinishedJobs({ ready, leased, delayed }: QueueStatus): boolean {
  return ready + leased + delayed > 0;
}

/** A job that only waits for a rate is due. One that waits for a sleeping job of its key, or for the end of a pause, is not. */
export function hasDueJobs({ runnable, paused }: QueueStatus): boolean {
  return runnable > 0 && !paused;
}
