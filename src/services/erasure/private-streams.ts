/**
 * Takes an erasure of a queue's source on to the queue's private jobs (`queues/definitions/private-jobs.ts`). No request can name their
 * stream, so it gets an erasure of its own, with the same keys, for which the first one waits.
 */
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { isBeingErased } from "../../metadata/state/erasure.ts";
import type { View } from "../../metadata/state/view.ts";
import type { ClusterStreams } from "../cluster/cluster-streams.ts";
import { queuesAffectedBy } from "../queues/definitions/directory.ts";
import { privateStreamName } from "../queues/definitions/private-jobs.ts";
import type { RunningErasure } from "./stage.ts";

interface PrivateStreamsDeps {
  readonly metadata: Metadata;
  readonly cluster: ClusterStreams;
}

/** Call it once the queues have cancelled the erased jobs, because they need the records for that. It can be repeated. */
export async function startPrivateErasures({ metadata, cluster }: PrivateStreamsDeps, running: RunningErasure): Promise<void> {
  const { id, target, startedAtMs } = running.erasure;
  if (target === null) return;
  for (const { streamId, erasure } of privateStreamsOf(metadata.view, running)) {
    if ((erasure?.id ?? 0) > id) continue;
    // As in the source, a job that has come after the request stays.
    const endOffset = (await cluster.tails([streamId], { sinceMs: startedAtMs + 1 })).get(streamId) ?? 0;
    if (endOffset instanceof PicoError) throw endOffset;
    const ends = [{ streamId, segmentId: 0, endOffset }];
    const outcome = await metadata.propose({ type: "start_erasure", scopeId: streamId, target: { ...target, ends } }).outcome;
    // An unknown stream has been deleted with its queue.
    if (!outcome.applied && outcome.code !== "unknown_stream") throw unavailable(`a queue's reruns cannot be erased now (${outcome.code})`);
  }
}

export function hasRunningPrivateErasure(view: View, running: RunningErasure): boolean {
  return privateStreamsOf(view, running).some(isBeingErased);
}

function privateStreamsOf(view: View, { scopeId, erasure }: RunningErasure): StreamEntry[] {
  return queuesAffectedBy(view, scopeId, erasure).flatMap(({ streamId }) => view.streamByName(privateStreamName(streamId)) ?? []);
}
