/** Decides from a queue's description whether its ready jobs have no worker. */

/** Longer than any receive waits, and than the pause of a consumer that polls. */
const SILENCE_MS = 60_000;
/** A queue that was loaded this soon after its creation has seen all its workers. */
const FIRST_LOAD_MS = 2000;

export function lacksWorker(queue, nowMs) {
  const { ready, leased, paused, lastReceiveAtMs, coordinatedSinceMs, createdAtMs, workerBusyUntilMs } = queue;
  if (ready === 0 || paused) return false;
  // All ready jobs wait for the rates or pauses of their keys, or for dead parents, so an autoscaler has rightly stopped the workers.
  if (queue.runnable === 0 && (queue.keyRateMax || queue.pausedKeyCount || queue.childrenOfDeadParents)) return false;
  // A worker asks for nothing while it is busy, here or in another of its queues.
  if (leased > 0 || workerBusyUntilMs !== undefined) return false;
  if (lastReceiveAtMs !== null) return nowMs - lastReceiveAtMs > SILENCE_MS;
  // After a restart or a move, the workers need time to come back.
  return coordinatedSinceMs - createdAtMs < FIRST_LOAD_MS || nowMs - coordinatedSinceMs > SILENCE_MS;
}
