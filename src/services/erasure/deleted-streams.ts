/**
 * Keeps a delete from hiding copies from an erasure. A deleted queue cannot be asked for its copies, and a deleted stream of copies is not
 * listed by its queue, but their records stay in the store. So a request stores which of those exist, and its erasure checks them later.
 */
import { sourcesOf } from "../../metadata/apply/erased-streams.ts";
import { ALL_OFFSETS, type FurtherErasure } from "../../metadata/commands/erasure-commands.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import { KEPT_STREAM_PREFIX, PRIVATE_STREAM_PREFIX, type StreamEntry } from "../../metadata/state/entries.ts";
import type { ErasedTarget } from "../../metadata/state/erasure-requests.ts";
import type { View } from "../../metadata/state/view.ts";
import { streamsOf } from "../cluster/units.ts";
import { queuesAffectedBy, queuesOf, recordedDeadLettersOf } from "../queues/definitions/directory.ts";
import { hasOrphans } from "../queues/service/orphaned-steps.ts";

/** Returns the ids of the scope's queues, of their streams of copies, of the queues that read those, and so on. */
export function holderIdsOf(view: View, scopeId: number): number[] {
  const holderIds = new Set<number>();
  const queues = queuesAffectedBy(view, scopeId, { sources: sourcesOf(view, scopeId) });
  for (const queue of queues) {
    if (holderIds.has(queue.streamId)) continue;
    const letters = recordedDeadLettersOf(view, queue);
    // One segment stands for a topic. A sealed one may be removed without a delete.
    const letterStreams =
      letters === null
        ? []
        : streamsOf(view, letters)
            .filter(({ segment }) => !segment?.seal)
            .slice(-1);
    const hidden = [KEPT_STREAM_PREFIX, PRIVATE_STREAM_PREFIX].flatMap((prefix) => firstStreamOf(view, prefix, queue.streamId));
    for (const { streamId } of [queue, ...letterStreams, ...hidden]) holderIds.add(streamId);
    if (letters !== null) queues.push(...queuesOf(view, letters));
  }
  return [...holderIds];
}

/** Returns the further erasure for the holders that have been deleted since the requests, if there are any. */
export function furtherForDeleted(view: View, scopeId: number, targets: readonly ErasedTarget[]): FurtherErasure[] {
  const holderIds = new Set(targets.flatMap((target) => target.holderIds));
  const deletedIds = [...holderIds].filter((id) => liveEntry(view, id) === null || isInDeletedTopic(view, id));
  const dropped = deletedIds.map((streamId) => ({ streamId, endOffset: ALL_OFFSETS }));
  return dropped.length === 0 ? [] : [{ scopeId, dropped, dropsDeleted: true }];
}

/** Whether a delete has yet to finish, so that a merge would still retain some of the records that the target drops. */
export function awaitsDelete(view: View, { dropped, dropsDeleted }: ErasedTarget): boolean {
  // A queue's other streams are deleted after it.
  if (dropsDeleted && hasOrphans(view)) return true;
  return dropped.some(({ streamId, endOffset }) => {
    if (endOffset !== ALL_OFFSETS) return false;
    return view.streamById(streamId)?.finalExport !== undefined || isInDeletedTopic(view, streamId);
  });
}

function isInDeletedTopic(view: View, streamId: number): boolean {
  return view.topics.byId(view.streamById(streamId)?.segment?.topicId ?? streamId)?.status === "deleting";
}

function firstStreamOf(view: View, kindPrefix: string, queueId: number): readonly StreamEntry[] {
  return view.listStreams(`${kindPrefix}${queueId.toString(36)}-`, null, 1);
}
