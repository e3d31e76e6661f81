/**
 * Tells which records of its streams a queue still needs, so that the others can be trimmed or thinned.
 *
 * Records may be removed only according to the functions named `durable…`, which wait until the settlements behind their results are
 * stored. Until then a crash could bring a job back, which would need its record.
 *
 * A trim removes the start of a stream. Thinning removes settled jobs from its middle (`thinning-requests.ts`). An unsettled job has
 * either an entry or, if it is delayed or deferred, a bit in a block. A `Run` is a range of consecutive offsets.
 *
 * Here a job also counts as unsettled while it waits for the stream of finished jobs, which gets a copy of its record.
 */

import { encodeKept, type KeptOffsets, mergeRuns, type Run } from "../../../engine/cleaning/offset-runs.ts";
import { thinnedCountIn } from "../../../metadata/state/thinned-base.ts";
import type { Needs, QueueContext, StreamProgress } from "../core/context.ts";
import { type Block, countOf, offsetsOf } from "../state/entries/delayed-blocks.ts";
import type { Entry } from "../state/entries/entry.ts";
import type { QueueState } from "../state/state.ts";

/**
 * Returns, for each stream, the first offset that the queue needs, and the progress from which thinning is decided. `waitMs` is how long a
 * job must wait before the source is thinned because of it.
 */
export async function durableNeeds({ state, store, nowMs }: QueueContext, waitMs: number): Promise<Needs> {
  const needs = Array.from(state.cursors.keys(), (streamId) => {
    const firstNeeded = Math.min(state.firstUnsettledOffset(streamId), state.finished.firstNeededOffset(streamId));
    return [streamId, firstNeeded, progressOf(state, streamId, nowMs(), waitMs)] as const;
  });
  await store();
  return needs;
}

/**
 * Returns the offsets that thinning must keep in a stream of the source: those of the unsettled jobs, and all from the cursor on. If the
 * list would take more than `bytesMax`, it keeps everything from an earlier offset on.
 */
export async function durableUnsettled({ state, store }: QueueContext, streamId: number, bytesMax: number): Promise<KeptOffsets> {
  // The jobs that have ended, but whose records have yet to be copied to the stream of finished jobs.
  const finished = [...state.finished.neededRanges(streamId)].sort((left, right) => left.from - right.from);
  const bits = mergeRuns(runsOfBlocks(state.blocks.of(streamId)), runsOfBlocks(state.deferred.of(streamId)));
  const runs = mergeRuns(runsOfEntries(state, streamId), mergeRuns(bits, finished));
  const unsettled = encodeKept(runs, state.cursors.get(streamId)?.position ?? 0, bytesMax);
  await store();
  return unsettled;
}

/**
 * Counts the jobs that no trim can remove, which lie between the first unsettled job and the cursor. The number of unsettled ones is exact,
 * and that of the settled ones that are still stored is an estimate.
 */
export function countUntrimmable(
  { state, view }: QueueContext,
  streamId: number,
): { readonly settled: number; readonly unsettled: number } {
  const firstNeeded = state.firstUnsettledOffset(streamId);
  const cursor = state.cursors.get(streamId)?.position ?? 0;
  let unsettled = 0;
  for (const _ of entriesBelowCursor(state, streamId)) unsettled += 1;
  for (const block of state.blocks.of(streamId)) unsettled += countOf(block);
  for (const block of state.deferred.of(streamId)) unsettled += countOf(block);
  const stored = cursor - firstNeeded - thinnedCountIn(view.streamById(streamId), firstNeeded, cursor);
  return { settled: Math.max(0, stored - unsettled), unsettled };
}

/**
 * Counts a stream's unsettled jobs, and finds out whether any of them blocks trims for `waitMs` or longer. The time since a job was sent
 * does not count, because all jobs of a long backlog were sent long ago, although a trim soon gets past them.
 */
function progressOf(state: QueueState, streamId: number, nowMs: number, waitMs: number): StreamProgress {
  let unsettledCount = 0;
  let blocksTrimsLong = false;
  for (const entry of entriesBelowCursor(state, streamId)) {
    unsettledCount += 1;
    // The job is going to sleep for that long.
    blocksTrimsLong ||= entry.state === "delayed" && entry.dueAtMs - nowMs >= waitMs;
    // The job was first delivered that long ago, and has still not ended. The time is 0 if it has never been delivered.
    blocksTrimsLong ||= entry.firstReceivedAtMs > 0 && nowMs - entry.firstReceivedAtMs >= waitMs;
  }
  for (const block of state.blocks.of(streamId)) {
    unsettledCount += countOf(block);
    // Both directions count: the block's first job is due that far in the future, or has been due for that long and is still unread.
    blocksTrimsLong ||= Math.abs(block.dueAtMs - nowMs) >= waitMs;
  }
  for (const block of state.deferred.of(streamId)) unsettledCount += countOf(block);
  const cursor = state.cursors.get(streamId)?.position ?? 0;
  for (const { from, to } of state.finished.neededRanges(streamId)) unsettledCount += Math.max(0, Math.min(to, cursor) - from);
  blocksTrimsLong ||= mayStarveJobs(state) && hasStarvedJob(state, streamId, cursor, nowMs - waitMs);
  // The field keeps its narrower name because it travels between nodes.
  return { cursor, unsettledCount, hasSleeper: blocksTrimsLong };
}

function mayStarveJobs({ isFair, entries: { keyWindows }, deferred }: QueueState): boolean {
  return isFair || keyWindows.hasRateLimit || keyWindows.pauses.size > 0 || deferred.size > 0;
}

/**
 * Whether a job has been due since `dueByMs` without a delivery, while later ones have been settled. That happens in a fair queue, where
 * other keys and higher priorities can overtake a job, and to a key that is paused or limited. It blocks trims as a sleeping job does.
 */
function hasStarvedJob({ entries, deferred }: QueueState, streamId: number, cursor: number, dueByMs: number): boolean {
  let firstWaitingOffset = cursor;
  for (const { offset, firstReceivedAtMs, sinceMs } of entries.of(streamId)) {
    if (firstReceivedAtMs === 0 && sinceMs <= dueByMs) firstWaitingOffset = Math.min(firstWaitingOffset, offset);
  }
  for (const block of deferred.of(streamId)) {
    if (block.sinceMs <= dueByMs && block.base < firstWaitingOffset) firstWaitingOffset = Math.min(firstWaitingOffset, ...offsetsOf(block));
  }
  let unsettledCount = 0;
  for (const block of deferred.of(streamId)) {
    unsettledCount +=
      block.base >= firstWaitingOffset ? countOf(block) : offsetsOf(block).filter((each) => each >= firstWaitingOffset).length;
  }
  for (const { offset } of entries.of(streamId)) if (offset >= firstWaitingOffset && offset < cursor) unsettledCount += 1;
  // If some offsets from there to the cursor are settled, later jobs have overtaken it. Without such a job, both sides are 0.
  return unsettledCount < cursor - firstWaitingOffset;
}

/** Leaves out the messages that were ingested ahead of the cursor. Like the backlog around them, they hold up no trim yet. */
function* entriesBelowCursor({ entries, cursors }: QueueState, streamId: number): Generator<Entry> {
  const cursor = cursors.get(streamId)?.position ?? 0;
  for (const entry of entries.of(streamId)) if (entry.offset < cursor) yield entry;
}

function* runsOfEntries(state: QueueState, streamId: number): Generator<Run> {
  const offsets = Float64Array.from(state.entries.of(streamId), ({ offset }) => offset).sort();
  for (const offset of offsets) yield { from: offset, to: offset + 1 };
}

function* runsOfBlocks(unsorted: Iterable<Pick<Block, "base" | "mask">>): Generator<Run> {
  const blocks = [...unsorted].sort((left, right) => left.base - right.base);
  for (const block of blocks) {
    for (const offset of offsetsOf(block)) yield { from: offset, to: offset + 1 };
  }
}
