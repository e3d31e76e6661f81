/** Creates and checks the target stream or topic that a queue's setting `finishedJobs` names. */

import { PicoError } from "../../../lib/errors.ts";
import { namesJobOutput } from "../../../metadata/state/job-outputs.ts";
import type { View } from "../../../metadata/state/view.ts";
import { FINISHED_RETENTION_MS } from "../../../wire/queue-settings.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import type { OtherQueues } from "../core/context.ts";
import { queuesOf } from "../definitions/directory.ts";

/**
 * The highest producer epoch that a queue accepts from the target as its own. An epoch counts the queue's finished jobs, and no queue
 * reaches this one for two centuries. Going on from a higher one could take the numbers beyond the safe integers.
 */
export const EPOCH_MAX = 8e15;

export function finishedProducerId(queueId: number): string {
  return `pico-finished-${queueId}`;
}

/** Creates the target, unless it exists. */
export async function ensureTarget(cluster: ClusterStreams, target: string): Promise<void> {
  await cluster.ensure(target, "application/json", null, { retention: { ms: FINISHED_RETENTION_MS, bytes: null } });
}

export function checkNotOutput(view: View, target: string): void {
  if (!namesJobOutput(view, target)) return;
  const message = `finishedJobs ${quoteInput(target)} is the name of a job's output; choose another stream`;
  throw new PicoError("bad_request", message, { what: "finishedJobs" });
}

/** Throws if the finished jobs of the queues that read the target lead back to the source. Each job would then cause another, forever. */
export async function checkNoCycle(view: View, info: OtherQueues["info"], source: string, target: string): Promise<void> {
  const reached = new Set([target]);
  for (const name of reached) {
    for (const { streamId } of queuesOf(view, name)) {
      const next = (await info(streamId, []))?.result.settings.finishedJobs;
      if (next === source) {
        const problem = `finishedJobs ${quoteInput(target)} is read by a queue whose finished jobs lead back to this queue's source`;
        throw new PicoError("conflict", `${problem}, so each job would cause another; choose another stream`, { what: "finishedJobs" });
      }
      if (next) reached.add(next);
    }
  }
}
