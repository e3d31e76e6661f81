/**
 * Works out how far a queue may trim its source or its stream of dead letters. A record is kept while any of these needs it:
 *
 * - A queue that reads the stream, from the lowest offset that it has not durably settled.
 * - A queue that sends its dead letters to the stream, and may still redrive them.
 * - A reader, which is a group or a subscription, that has not read the record. If a reader makes no progress for too long, it times
 *   out, and the queue stops waiting for it (`reader-lag-rules.ts`).
 *
 * No trim can pass a job that waits for long, so the records after it are thinned instead (`thinning-requests.ts`). Thinning keeps the
 * unsettled jobs, so it may go on to the lowest cursor of the queues. It waits for readers just as a trim does.
 *
 * An export to files or to a table does not delay the trim, because the engine keeps trimmed records until they are exported. Thinning
 * does wait for an export. The stream's owner makes sure of that, and the command checks it.
 *
 * For example, a job sleeps at offset 10, the queue has finished all others up to its cursor at 100, and a group has read up to 60. The
 * trim then goes to 10, and thinning to 60.
 */

import type { Metadata } from "../../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { recordsMaxBelow } from "../../../metadata/state/thinned-base.ts";
import type { View } from "../../../metadata/state/view.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { ClusterReaders } from "../../readers/cluster-readers.ts";
import type { Needs, OtherQueues, QueueContext, StreamProgress } from "../core/context.ts";
import { findNeededDeadLetters } from "../dead-letters/dead-letter-queue.ts";
import { canThin, queuesOf } from "../definitions/directory.ts";
import { type ReaderLag, readerKeyOf } from "./reader-lag-format.ts";
import { type LagTime, nextLag } from "./reader-lag-rules.ts";

/** Stands in for a queue that has no cursor in the stream yet. */
const NO_PROGRESS: StreamProgress = { cursor: 0, unsettledCount: 0, hasSleeper: false };

export interface TrimPointDeps {
  readonly metadata: Metadata;
  readonly queues: OtherQueues;
  readonly readers: Pick<ClusterReaders, "progressIn" | "nameOf">;
}

export interface ThinningPoint {
  /**
   * Thinning may remove the settled jobs below this offset. It is 0 if thinning must wait, because some reader has not even got past the
   * first unsettled job.
   */
  readonly end: number;
  /** The number of settled jobs, summed over the stream's queues. It shows whether a job has been settled since the last request. */
  readonly settledCount: number;
}

export interface TrimPoints {
  /** By stream id, the first offset to keep. */
  readonly offsets: ReadonlyMap<number, number>;
  /** By stream id. It has only the streams in which a long-waiting job may keep finished jobs stored. */
  readonly thinning: ReadonlyMap<number, ThinningPoint>;
  /** The lags of the readers that are behind or have timed out. A lag says where a reader stands in one stream, and since when. */
  readonly lags: readonly ReaderLag[];
  /** The readers that could not be asked. They might need any record, so together they count as one more reader, at position 0. */
  readonly unreachableIds: ReadonlySet<number>;
}

interface TrimInput {
  /** A stream or topic. */
  readonly name: string;
  /** The offsets that this queue needs. They must be durable, or a crash could bring back a job whose record has been trimmed. */
  readonly ownNeeds: Needs;
  /** The lags that the last trim has found in this stream or topic. */
  readonly previous: readonly ReaderLag[];
  readonly time: LagTime;
}

/** Works out the trim points in four steps. Rejects if another queue cannot be asked. */
export async function findTrimPoints(context: QueueContext, deps: TrimPointDeps, input: TrimInput): Promise<TrimPoints> {
  const { name, ownNeeds, previous, time } = input;
  const { state, view, queueId } = context;
  const { metadata, queues } = deps;
  // Step 1: ask the readers and the other queues what they need. The view must be current, because another node may have created a queue or
  // a group before these jobs were sent.
  await requireCurrentView(metadata);
  const { readers, unreachableIds } = await deps.readers.progressIn(name);
  const otherQueues = queuesOf(view, name).filter(({ streamId }) => streamId !== queueId);
  const responses = await Promise.all(otherQueues.map(({ streamId }) => queues.neededOffsets(streamId, [])));
  // For each queue, its needs by stream id. A queue whose response is null has been deleted, and needs nothing.
  const queueNeeds = [ownNeeds, ...responses.flatMap((response) => (response === null ? [] : [response.result]))].map(
    (needs) => new Map(needs.map(([streamId, firstNeeded, progress]) => [streamId, { firstNeeded, progress }])),
  );
  // Queues that send their dead letters to this stream may still redrive them, and so need records too. They must be asked after the queues
  // above, because a redrive can begin at any time:
  // - One that begins before a sender's reply is included in that reply.
  // - One that begins later leaves out the dead letters that the queues above had settled, so it needs no record that they do not need.
  const neededLetters = await findNeededDeadLetters(context, queues, name);

  // Step 2: work out two offsets for each stream, without regard to readers.
  // - `firstNeeded`: the first record that some queue needs. No trim goes beyond it.
  // - `removableBelow`: how far records could be removed. That is `firstNeeded`, or further if the stream is to be thinned.
  const ranges = streamsOf(view, name).map((entry) => {
    const { streamId, startOffset } = entry;
    // A queue that has not begun to read this stream needs all of it.
    const ofQueues = queueNeeds.map((needs) => needs.get(streamId)?.firstNeeded ?? 0);
    const ofSenders = neededLetters.filter(([id]) => id === streamId).map(([, offset]) => offset);
    const firstNeeded = Math.min(...ofQueues, ...ofSenders);
    const progressOfQueues = queueNeeds.map((needs) => needs.get(streamId)?.progress ?? NO_PROGRESS);
    const thinningPoint = name === state.config.settings.source ? thinningPointOf(view, entry, progressOfQueues) : null;
    const removableBelow = Math.max(firstNeeded, thinningPoint?.end ?? 0);
    return { streamId, startOffset, firstNeeded, thinningPoint, removableBelow };
  });

  // Step 3: let the readers hold records back. For each stream, `allowedEnds` has the offset below which records may be removed. It starts
  // at `removableBelow`, and drops to the slowest reader's position.
  const allowedEnds = new Map(ranges.map(({ streamId, removableBelow }) => [streamId, removableBelow]));
  const previousLags = new Map(previous.map((lag) => [`${readerKeyOf(lag)} ${lag.streamId}`, lag]));
  // A reader cannot be asked while its node fails over, so it is missing from `readers`. Its own lags are carried over, so that the queue's
  // wait for it does not start again. The lag that such readers share (`isUnreachable`) is not, because the loop renews it.
  const lags = previous.filter(({ readerId, isUnreachable }) => !isUnreachable && unreachableIds.has(readerId));
  for (const reader of readers) {
    const positions = new Map(reader.positions);
    for (const { streamId, startOffset, removableBelow } of ranges) {
      const position = positions.get(streamId) ?? 0;
      const previousLag = previousLags.get(`${readerKeyOf(reader)} ${streamId}`);
      const lag = nextLag({ reader, streamId, position, startOffset, removableBelow }, previousLag, time);
      if (lag === null) continue;
      lags.push(lag);
      // A reader that has timed out holds nothing back. Any other needs the records from its position on, except those that are trimmed
      // already, and those that it has lost at an earlier timeout (`skippedTo`).
      const neededFrom = lag.isTimedOut ? removableBelow : Math.max(startOffset, position, lag.skippedTo);
      allowedEnds.set(streamId, Math.min(neededFrom, allowedEnds.get(streamId) ?? removableBelow));
    }
  }

  // Step 4: a trim goes to the allowed end, but no further than `firstNeeded`. Whatever lies between the two is for thinning.
  const offsets = new Map<number, number>();
  const thinning = new Map<number, ThinningPoint>();
  for (const { streamId, firstNeeded, thinningPoint } of ranges) {
    const end = allowedEnds.get(streamId) ?? 0;
    offsets.set(streamId, Math.min(firstNeeded, end));
    if (thinningPoint !== null) thinning.set(streamId, { ...thinningPoint, end: end > firstNeeded ? end : 0 });
  }
  return { offsets, thinning, lags, unreachableIds };
}

/**
 * Returns how far these queues would have the stream thinned, or null if thinning is not needed or not possible. It is needed if every
 * queue has settled jobs that are still stored, and some queue reports `hasSleeper`. That field means that a job holds back the trim for
 * long, whether it sleeps or not (`unsettled.ts`).
 */
export function thinningPointOf(view: View, entry: StreamEntry, progressOfQueues: readonly StreamProgress[]): ThinningPoint | null {
  // If more records may be stored below a queue's cursor than it has unsettled jobs, the rest are settled jobs.
  const hasSettledJobs = ({ cursor, unsettledCount }: StreamProgress): boolean => recordsMaxBelow(entry, cursor) > unsettledCount;
  if (!progressOfQueues.some(({ hasSleeper }) => hasSleeper) || !progressOfQueues.every(hasSettledJobs) || !canThin(view, entry))
    return null;
  const settledCount = progressOfQueues.reduce((sum, { cursor, unsettledCount }) => sum + cursor - unsettledCount, 0);
  return { end: Math.min(...progressOfQueues.map(({ cursor }) => cursor)), settledCount };
}
