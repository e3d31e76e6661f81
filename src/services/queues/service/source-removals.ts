/**
 * Tells a queue when its source or its dead letters are trimmed, or its source is deleted, if any of its jobs has an output stream. A queue
 * without workers is not in memory, so a page that follows one of its jobs would otherwise wait for a job that is gone.
 */
import { isPicoError } from "../../../lib/errors.ts";
import { sameRegistration } from "../../../lib/identity/registration.ts";
import { hasFeature } from "../../../metadata/commands/features.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { type OwnershipEvent, onOwnershipEvent } from "../../../metadata/log/ownership-events.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { OwnerCall } from "../../cluster/owner-calls.ts";
import type { CoordinatorDeps } from "../coordinator/coordinator.ts";
import { letterSendersOf, queuesOf, sourceOfQueue } from "../directory.ts";
import { listOutputs } from "../output-streams.ts";

type RemovalDeps = Pick<CoordinatorDeps, "metadata" | "clock" | "log" | "onFatal">;

export function followRemovals({ metadata, clock, log, onFatal }: RemovalDeps, followSource: OwnerCall<[], void>): void {
  const { view } = metadata;
  /** The ids of the queues that are about to be told. One row of the log may trim a thousand partitions. */
  const due = new Set<number>();

  /** Every node sees the event. The queue's owner acts on it, and all do if it has none. */
  const isResponsibleFor = (queue: StreamEntry): boolean => {
    const owner = view.ownerOf(queue)?.owner;
    return owner === undefined || sameRegistration(owner.name, metadata.registration);
  };

  const tell = async (queueId: number): Promise<void> => {
    due.delete(queueId);
    try {
      await followSource(queueId, []);
    } catch (error) {
      if (isPicoError(error)) log.debug("failed to tell a queue that its source has lost records", { queueId, error });
      else onFatal(error);
    }
  };

  onOwnershipEvent(metadata, (event) => {
    const source = metadata.registration === null ? null : changedSourceOf(view, event);
    if (source === null) return;
    const senderIds = event.type === "stream_trimmed" ? letterSendersOf(event.entry) : [];
    const senders = senderIds.flatMap((senderId) => liveEntry(view, senderId) ?? []);
    for (const queue of [...queuesOf(view, source), ...senders]) {
      const { streamId } = queue;
      if (due.has(streamId) || !isResponsibleFor(queue) || listOutputs(view, sourceOfQueue(queue), streamId, 1).length === 0) continue;
      // An older coordinator does not know the call.
      if (!hasFeature(view, "thirdQueueRecord")) return;
      due.add(streamId);
      clock.soon(() => void tell(streamId));
    }
  });
}

/** Returns the name of the stream or topic that may have lost records, or null. A delete is among the changes of a layout. */
function changedSourceOf(view: View, event: OwnershipEvent): string | null {
  if (event.type === "layout_changed") return event.name;
  if (event.type !== "stream_trimmed") return null;
  const { name, segment } = event.entry;
  return segment === undefined ? name : (view.topics.byId(segment.topicId)?.name ?? null);
}
