/** Decides which jobs keep a worker with `untilEmpty` or `untilIdle` from stopping. */
import type { QueueStatus } from "../core/routes.ts";

export function hasUnfinishedJobs({ ready, leased, delayed }: QueueStatus): boolean {
  return ready + leased + delayed > 0;
}

/** Leaves out the children that wait for a dead parent. Like that parent, they need an operator. */
export function hasLiveJobs(status: QueueStatus): boolean {
  return hasUnfinishedJobs({ ...status, ready: status.ready - (status.childrenOfDeadParents ?? 0) });
}

/** A job that only waits for a rate is due. One that waits for a sleeping job of its key, or for the end of a pause, is not. */
export function hasDueJobs({ runnable, paused }: QueueStatus): boolean {
  return runnable > 0 && !paused;
}
