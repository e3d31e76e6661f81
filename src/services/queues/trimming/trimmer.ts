/** Trims the settled messages from a queue's source, and the redriven or purged ones from its own stream of dead letters. */
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { streamsOf } from "../../cluster/units.ts";
import { queuesOf } from "../directory.ts";
import { findLetterFloors } from "../letters/dead-letter-queue.ts";
import { ownsDeadLetters } from "../letters/owned-streams.ts";
import type { Floors, OtherQueues, QueueContext } from "../messages/context.ts";

export interface TrimmerDeps {
  readonly metadata: Metadata;
  readonly cluster: Pick<ClusterStreams, "trim">;
  readonly queues: OtherQueues;
}

export async function durableFloors({ state, store }: QueueContext): Promise<Floors> {
  const floors = Array.from(state.cursors.keys(), (streamId) => [streamId, state.floorOf(streamId)] as const);
  await store();
  return floors;
}

/** Whether the queue trims, and has taken records that are still stored. */
export function mayNeedTrim({ state, view }: QueueContext): boolean {
  if (!state.config.settings.trim) return false;
  return state.cursors.entries().some(([streamId, { position }]) => position > (view.streamById(streamId)?.startOffset ?? 0));
}

/**
 * Keeps what other queues still need: those that read the same stream, and those whose dead letters are in it. While the database is down,
 * this fails or waits, and nothing else does.
 */
export async function trimSettled(context: QueueContext, { metadata, cluster, queues }: TrimmerDeps): Promise<void> {
  const { state, view, queueId } = context;
  const { source, deadLetters } = state.config.settings;
  if (!mayNeedTrim(context) || metadata.isRetentionPaused) return;
  const own = new Map(await durableFloors(context));
  for (const name of [source, deadLetters]) {
    const behind = streamsOf(view, name).filter(({ streamId, startOffset }) => (own.get(streamId) ?? 0) > startOffset);
    if (behind.length === 0 || (name === deadLetters && !(await ownsDeadLetters(context)))) continue;
    // Another node may have created a queue before these messages were sent.
    await requireCurrentView(metadata);
    const others = queuesOf(view, name).filter(({ streamId }) => streamId !== queueId);
    const readers = await Promise.all(others.map(({ streamId }) => queues.floors(streamId, [])));
    const readerFloors = readers.flatMap((response) => (response === null ? [] : [new Map(response.result)]));
    // These come last. A redrive that begins after them leaves out the letters that the readers have settled.
    const letterFloors = await findLetterFloors(context, queues, name);
    const trims = behind.map(({ streamId, startOffset }) => {
      const ofReaders = [own, ...readerFloors].map((floors) => floors.get(streamId) ?? 0);
      const ofSenders = letterFloors.filter(([id]) => id === streamId).map(([, offset]) => offset);
      const offset = Math.min(...ofReaders, ...ofSenders);
      return offset > startOffset ? cluster.trim(streamId, offset) : null;
    });
    await Promise.all(trims);
  }
}
