/**
 * Computes how far a queue may trim its source, or its own stream of dead letters. Everything that needs the records is considered here:
 *
 * | who | needs the records from |
 * | --- | --- |
 * | each queue of the stream | its lowest unsettled offset, which is called its *floor* |
 * | a queue that sends its dead letters to the stream | the first letter that it has redriven and not finished, or still lists as dead |
 * | a group or subscription | its position, unless a purge has discarded the records, or it has been passed over |
 * | an export | its first unexported record. That lowers no trim point, as trimmed records stay stored for it (`firstNeededOffset`) |
 *
 * Groups and subscriptions are the *readers*. A *hold* records since when a reader has kept the queue from trimming. A reader that makes no
 * progress for too long is *passed over*: the queue trims without waiting for it (`hold-rules.ts`).
 */
import { isPicoError } from "../../../lib/errors.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { ClusterReaders } from "../../readers/cluster-readers.ts";
import type { ReaderProgress } from "../../readers/reader.ts";
import { queuesOf } from "../directory.ts";
import { findLetterFloors } from "../letters/dead-letter-queue.ts";
import type { Floors, OtherQueues, QueueContext } from "../messages/context.ts";
import { type Hold, holdsOf } from "./hold-format.ts";
import { nextHold } from "./hold-rules.ts";

export interface TrimPointDeps {
  readonly metadata: Metadata;
  readonly queues: OtherQueues;
  readonly readers: Pick<ClusterReaders, "progressIn" | "nameOf">;
}

export interface TrimPoints {
  /** By stream id, the first offset to keep. */
  readonly offsets: ReadonlyMap<number, number>;
  /** The holds of the readers that are behind or passed over. Null if they could not be asked, so that only purged records may go. */
  readonly holds: readonly Hold[] | null;
}

/** `name` is a stream or topic, and `ownFloors` must be durable. Rejects if another queue cannot be asked. */
export async function findTrimPoints(context: QueueContext, deps: TrimPointDeps, name: string, ownFloors: Floors): Promise<TrimPoints> {
  const { state, view, queueId } = context;
  const { metadata, queues } = deps;
  // Another node may have created a queue or a group before these messages were sent.
  await requireCurrentView(metadata);
  const readers = await askReaders(deps, name);
  const otherQueues = queuesOf(view, name).filter(({ streamId }) => streamId !== queueId);
  const responses = await Promise.all(otherQueues.map(({ streamId }) => queues.floors(streamId, [])));
  const queueFloors = [new Map(ownFloors), ...responses.flatMap((response) => (response === null ? [] : [new Map(response.result)]))];
  // The senders of dead letters are asked last. A redrive that begins after their replies leaves out the letters that the queues above have
  // settled, so it needs no record below those floors.
  const letterFloors = await findLetterFloors(context, queues, name);

  // In each stream, no queue needs the records below `to`. Those below `from` go in any case, so readers decide about the ones between.
  const purgePoints = new Map(state.config.purgePoints);
  const ranges = streamsOf(view, name).map(({ streamId, startOffset }) => {
    const ofQueues = queueFloors.map((floors) => floors.get(streamId) ?? 0);
    const ofSenders = letterFloors.filter(([id]) => id === streamId).map(([, offset]) => offset);
    const to = Math.min(...ofQueues, ...ofSenders);
    return { streamId, from: Math.min(to, Math.max(startOffset, purgePoints.get(streamId) ?? 0)), to };
  });
  if (readers === null) return { offsets: new Map(ranges.map(({ streamId, from }) => [streamId, from])), holds: null };

  const offsets = new Map(ranges.map(({ streamId, to }) => [streamId, to]));
  // A hold from before this time is about a deleted stream of the same name.
  const createdAtMs = (view.topics.byName(name) ?? view.streamByName(name))?.createdAtMs ?? 0;
  const storedHolds = holdsOf(view.streamById(queueId)).filter(({ stream, sinceMs }) => stream === name && sinceMs >= createdAtMs);
  const previousHolds = new Map(storedHolds.map((hold) => [hold.readerId, hold]));
  const holds: Hold[] = [];
  for (const reader of readers) {
    const positions = new Map(reader.positions);
    const unread = ranges
      .map((range) => ({ ...range, from: Math.max(range.from, positions.get(range.streamId) ?? 0) }))
      .filter(({ from, to }) => from < to);
    const previous = previousHolds.get(reader.readerId);
    if (unread.length === 0 && previous?.isPassedOver !== true) continue;
    const hold = nextHold(view, reader, previous, metadata.databaseNowMs());
    if (unread.length > 0 || hold.isPassedOver) holds.push(hold);
    if (hold.isPassedOver) continue;
    for (const { streamId, from } of unread) offsets.set(streamId, Math.min(from, offsets.get(streamId) ?? from));
  }
  return { offsets, holds };
}

/** Returns null if some reader cannot be asked. `ClusterReaders` logs that if it lasts. */
export async function askReaders({ readers }: Pick<TrimPointDeps, "readers">, name: string): Promise<readonly ReaderProgress[] | null> {
  try {
    return await readers.progressIn(name);
  } catch (error) {
    if (isPicoError(error)) return null;
    throw error;
  }
}
