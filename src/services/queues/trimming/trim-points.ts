/**
 * Works out how far a queue may trim its source or its stream of dead letters. A record is kept while any of these needs it:
 *
 * - A queue that reads the stream. Its *floor* is the lowest offset that it has not durably settled.
 * - A queue that sends its dead letters to the stream, and may still redrive them.
 * - A *reader*, which is a group or a subscription. A *hold* records since when the queue has waited for a reader that is behind. A reader
 *   that makes no progress for too long is *passed over*: the queue stops waiting for it (`reader-lag-rules.ts`).
 *
 * Behind a sleeper, the source is thinned instead. That keeps the unsettled jobs, so it may go on to the lowest cursor of the queues. It
 * waits for readers just as a trim does.
 *
 * An export to files or to a table does not hold the trim back, because the engine keeps trimmed records until they are exported.
 * Thinning does wait for it. The stream's owner sees to that, and the command checks it.
 */

import type { Metadata } from "../../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { recordsMaxBelow } from "../../../metadata/state/thinned-base.ts";
import type { View } from "../../../metadata/state/view.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { ClusterReaders } from "../../readers/cluster-readers.ts";
import type { ReaderProgress } from "../../readers/reader.ts";
import { canThin, queuesOf } from "../directory.ts";
import { findLetterFloors } from "../letters/dead-letter-queue.ts";
import type { Needs, OtherQueues, QueueContext, Reach } from "../messages/context.ts";
import { purgePointsOf } from "./purge-points.ts";
import { type Hold, readerKeyOf } from "./reader-lag-format.ts";
import { type HoldTime, nextHold } from "./reader-lag-rules.ts";

const NO_REACH: Reach = { cursor: 0, unsettledCount: 0, hasSleeper: false };

export interface TrimPointDeps {
  readonly metadata: Metadata;
  readonly queues: OtherQueues;
  readonly readers: Pick<ClusterReaders, "progressIn" | "nameOf">;
}

export interface ThinningPoint {
  /** Below this offset, only the unsettled jobs are needed. It is 0 while a reader has not got past the first of them. */
  readonly end: number;
  /** The sum over the stream's queues. It shows whether a job has been settled since the last request. */
  readonly settledCount: number;
}

export interface TrimPoints {
  /** By stream id, the first offset to keep. */
  readonly offsets: ReadonlyMap<number, number>;
  /** By stream id. It has only the streams in which a sleeper may keep finished jobs stored. */
  readonly thinning: ReadonlyMap<number, ThinningPoint>;
  /** The holds of the readers that are behind or passed over. */
  readonly holds: readonly Hold[];
  /** The readers that lose unread records in this trim because of a purge. */
  readonly purgedReaders: readonly ReaderProgress[];
  /** The readers that could not be asked. Together they count as one reader at position 0, which has its own holds. */
  readonly unreachableIds: ReadonlySet<number>;
}

interface TrimInput {
  /** A stream or topic. */
  readonly name: string;
  /** This queue's floors. They must be durable, or a crash could bring back a job whose record has been trimmed. */
  readonly ownNeeds: Needs;
  /** The holds that the last trim has found in this stream or topic. */
  readonly previous: readonly Hold[];
  readonly time: HoldTime;
}

/** Rejects if another queue cannot be asked. */
export async function findTrimPoints(context: QueueContext, deps: TrimPointDeps, input: TrimInput): Promise<TrimPoints> {
  const { name, ownNeeds, previous, time } = input;
  const { state, view, queueId } = context;
  const { metadata, queues } = deps;
  // Another node may have created a queue or a group before these messages were sent.
  await requireCurrentView(metadata);
  const { readers, unreachableIds } = await deps.readers.progressIn(name);
  const otherQueues = queuesOf(view, name).filter(({ streamId }) => streamId !== queueId);
  const responses = await Promise.all(otherQueues.map(({ streamId }) => queues.floors(streamId, [])));
  const queueNeeds = [ownNeeds, ...responses.flatMap((response) => (response === null ? [] : [response.result]))].map(
    (needs) => new Map(needs.map(([streamId, floor, reach]) => [streamId, { floor, reach }])),
  );
  // The senders of dead letters are asked last. A redrive that begins after their replies leaves out the letters that the queues above have
  // settled, so it needs no record below those floors.
  const letterFloors = await findLetterFloors(context, queues, name);

  // In each stream, the queues would remove records up to `to`. Those below `from` go in any case, so readers decide about the ones between.
  const purgePoints = purgePointsOf(state);
  const ranges = streamsOf(view, name).map((entry) => {
    const { streamId, startOffset } = entry;
    const ofQueues = queueNeeds.map((needs) => needs.get(streamId)?.floor ?? 0);
    const ofSenders = letterFloors.filter(([id]) => id === streamId).map(([, offset]) => offset);
    const floor = Math.min(...ofQueues, ...ofSenders);
    const reaches = queueNeeds.map((needs) => needs.get(streamId)?.reach ?? NO_REACH);
    const point = name === state.config.settings.source ? thinningPointOf(view, entry, reaches) : null;
    const from = Math.min(floor, Math.max(startOffset, purgePoints.get(streamId) ?? 0));
    return { streamId, startOffset, floor, point, from, to: Math.max(floor, point?.end ?? 0) };
  });

  const ends = new Map(ranges.map(({ streamId, to }) => [streamId, to]));
  const previousHolds = new Map(previous.map((hold) => [`${readerKeyOf(hold)} ${hold.streamId}`, hold]));
  // A reader cannot be asked while its node fails over. Its holds are carried over, so that the queue's wait for it does not start again.
  const holds = previous.filter(({ readerId, isUnreachable }) => !isUnreachable && unreachableIds.has(readerId));
  const purgedReaders = new Set<ReaderProgress>();
  for (const reader of readers) {
    const positions = new Map(reader.positions);
    for (const { streamId, startOffset, from, to } of ranges) {
      const position = positions.get(streamId) ?? 0;
      if (Math.max(position, startOffset) < from) purgedReaders.add(reader);
      const hold = nextHold({ reader, streamId, position, from, to }, previousHolds.get(`${readerKeyOf(reader)} ${streamId}`), time);
      if (hold === null) continue;
      holds.push(hold);
      const neededFrom = hold.isPassedOver ? to : Math.max(from, position, hold.skippedTo);
      ends.set(streamId, Math.min(neededFrom, ends.get(streamId) ?? to));
    }
  }

  const offsets = new Map<number, number>();
  const thinning = new Map<number, ThinningPoint>();
  for (const { streamId, floor, point } of ranges) {
    const end = ends.get(streamId) ?? 0;
    offsets.set(streamId, Math.min(floor, end));
    if (point !== null) thinning.set(streamId, { ...point, end: end > floor ? end : 0 });
  }
  return { offsets, thinning, holds, purgedReaders: [...purgedReaders], unreachableIds };
}

/** Returns how far these queues would have the stream thinned, or null if thinning is not needed or not possible. */
export function thinningPointOf(view: View, entry: StreamEntry, reaches: readonly Reach[]): ThinningPoint | null {
  const hasSettledJobs = ({ cursor, unsettledCount }: Reach): boolean => recordsMaxBelow(entry, cursor) > unsettledCount;
  if (!reaches.some(({ hasSleeper }) => hasSleeper) || !reaches.every(hasSettledJobs) || !canThin(view, entry)) return null;
  const settledCount = reaches.reduce((sum, { cursor, unsettledCount }) => sum + cursor - unsettledCount, 0);
  return { end: Math.min(...reaches.map(({ cursor }) => cursor)), settledCount };
}
