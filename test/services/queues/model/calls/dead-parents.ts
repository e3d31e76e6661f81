/** What the docs say about the children that wait because their parent or an earlier ancestor is dead. */
import { hasAbandonedCall } from "./abandoned.ts";
import { hasBeenRedriven } from "./rules.ts";

const REPLAY_MS_MAX = 300_000;

/** Whether the job may not start now. A shared child may, and so may one that has been redriven since the death. */
export function waitsForDeadParent(queue, job) {
  return deathAwaitedBy(queue, job) !== null;
}

/** Returns the time of the death for which the job waits, or null. */
function deathAwaitedBy(queue, job) {
  const { headers } = job.origin;
  const parentRef = headers["pico-parent"];
  if (parentRef === undefined || "pico-dead-queue" in headers) return null;
  const first = queue.steps.firstOf(job);
  if (queue.jobs.some(({ duplicateOf, origin }) => duplicateOf === first && origin.headers["pico-parent"] !== parentRef)) return null;
  const deadAtMs = deathOf(queue.world, parentRef);
  if (deadAtMs === null || !hasBeenRedriven(queue, first)) return deadAtMs;
  const redrivenAtMs = job.redrivenAtMs ?? job.origin.timestamp;
  return redrivenAtMs < deadAtMs ? deadAtMs : null;
}

/** Returns the later of the job's own death and the one for which it waits, or null. */
function deathOf(world, ref) {
  for (const queue of world.queues.values()) {
    const first = queue.jobs.find((each) => each.ref === ref && each.end !== "duplicate");
    const job = first === undefined ? null : queue.steps.ownerOf(first);
    if (job === null) continue;
    const inheritedMs = deathAwaitedBy(queue, job);
    if (job.state === "dead") return Math.max(job.deadAtMs, inheritedMs ?? 0);
    const countsAsDead = hasBeenRedriven(queue, first) && hasAbandonedCall(queue, first) && !mayAwaitChildren(queue, job);
    return countsAsDead ? Math.max(job.deadAtMs ?? job.origin.timestamp, inheritedMs ?? 0) : inheritedMs;
  }
  return null;
}

/** Whether the job has slept since its redrive, or has been running for long. */
function mayAwaitChildren(queue, job) {
  const deliveries = job.deliveries.filter(({ record }) => record === job.record);
  if (deliveries.length === 0) return false;
  const firstAtMs = deliveries[0].deliveredAtMs;
  const latest = deliveries.at(-1);
  const sleepsUntilMs = latest.isSnoozed ? job.dueAtMs : latest.sleptUntilMs;
  if (queue.isSnoozed(job) || sleepsUntilMs > firstAtMs) return true;
  return job.state === "leased" && queue.world.nowMs - firstAtMs >= REPLAY_MS_MAX;
}
