/**
 * Keeps the output of a job for as long as the job can run, however long it sleeps, waits or lies among the dead letters.
 *
 * The stream of an output has a TTL. When that runs out, the stream's owner asks the queue, and deletes the stream only if the job has
 * ended. Otherwise the TTL starts again. Nothing is stored for this, so no crash, restore or delete of the queue can leave an output that
 * never expires, and a job costs nothing until its output's TTL runs out.
 *
 * One kind of job keeps its output for longer: a child job that became a dead letter and was redriven. Its parent may still read its
 * result, so the queue reports it as ended only once the parent has ended too (`workflows/children/parent-finder.ts`).
 */

import { type OutputName, parseOutputName } from "../../../../domain/job-output-name.ts";
import { isPicoError } from "../../../../lib/errors.ts";
import type { StreamEntry } from "../../../../metadata/state/entries.ts";
import { findOutputOfQueue, isJobOutput } from "../../../../metadata/state/job-outputs.ts";
import type { View } from "../../../../metadata/state/view.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { OwnerCall } from "../../../cluster/owner-calls.ts";
import type { ExpiryConsent } from "../../../streams/service/deadlines.ts";
import type { CoordinatorDeps } from "../../coordinator/coordinator.ts";

type ExpiryDeps = Pick<CoordinatorDeps, "log" | "onFatal">;
type Consents = Map<number, ExpiryConsent>;
type HaveJobsEnded = OwnerCall<[JobOrigin[]], boolean[]>;

type Output = OutputName & { readonly streamId: number };

/** Whether the stream is a job's output whose queue must be asked before it expires. */
export function isOutputOfQueue(view: View, entry: StreamEntry): boolean {
  return entry.settings.ttlSeconds !== null && findOutputOfQueue(view, entry.name) !== null && isJobOutput(view, entry);
}

/** Asks each queue, in one call, which of these outputs may expire. The result is by stream id, and omits a queue whose call has failed. */
export async function askQueuesForConsent(deps: ExpiryDeps, haveEnded: HaveJobsEnded, entries: readonly StreamEntry[]): Promise<Consents> {
  const outputs = entries.flatMap(({ streamId, name }): Output[] => {
    const parsed = parseOutputName(name);
    return parsed === null ? [] : [{ streamId, ...parsed }];
  });
  const consents: Consents = new Map();
  const ask = async ([queueId, ofQueue]: [number, Output[]]): Promise<void> => {
    try {
      const response = await haveEnded(queueId, [ofQueue.map(({ origin }) => origin)]);
      // The response is null if the queue has been deleted, and then all of its jobs have ended. Otherwise it has a boolean for each job.
      for (const [at, { streamId }] of ofQueue.entries())
        consents.set(streamId, response === null || response.result[at] ? "given" : "refused");
    } catch (error) {
      if (isPicoError(error)) deps.log.debug("failed to ask a queue whether the output of its jobs may expire", { queueId, error });
      else deps.onFatal(error);
    }
  };
  const byQueue = Map.groupBy(outputs, ({ queueId }) => queueId);
  await Promise.all(Array.from(byQueue, ask));
  return consents;
}
