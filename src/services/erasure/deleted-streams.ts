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
import { queuesAffectedBy, queuesOf } from "../queues/definitions/directory.ts";
import { hasOrphans } from "../queues/service/orphaned-steps.ts";

/** Returns the ids of the scope's queues, of the named streams of copies, of the queues that read those, and of their hidden streams. */
export function holderIdsOf(view: View, scopeId: number, copyStreams: readonly string[]): number[] {
  const ownQueues = queuesAffectedBy(view, scopeId, { sources: sourcesOf(view, scopeId) });
  const queues = [...ownQueues, ...copyStreams.flatMap((name) => queuesOf(view, name))];
  const hidden = queues.flatMap(({ streamId }) =>
    [KEPT_STREAM_PREFIX, PRIVATE_STREAM_PREFIX].flatMap((prefix) => firstStreamOf(view, prefix, streamId)),
  );
  // One segment stands for a topic. A sealed one may be removed without a delete.
  const named = copyStreams.flatMap((name) => streamsOf(view, name).findLast(({ segment }) => !segment?.seal) ?? []);
  return [...new Set([...queues, ...hidden, ...named].map(({ streamId }) => streamId))];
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
