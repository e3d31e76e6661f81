/** Discards a queue's messages. It reads no records, so the history gets ranges of offsets. */
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { QueueContext } from "../messages/context.ts";
import { removeUnread } from "../messages/followed-jobs.ts";
import { originOfEntry } from "../state/endings.ts";
import type { Entry } from "../state/entries.ts";
import { PURGED_RANGES_MAX } from "../state/history.ts";
import type { Cursor } from "../state/state.ts";

/** A record's time may come from another node than that of its stream's creation. */
const CLOCK_MARGIN_MS = 1000;

/** Discards the messages below `tails` and all redriven ones, and returns their number. The caller must store the change. */
export function purgeMessages(context: QueueContext, tails: ReadonlyMap<number, number>): number {
  let count = 0;
  removeUnread(context, "purged", () => {
    for (const [streamId, cursor] of context.state.cursors) count += purgeStream(context, streamId, cursor, tails.get(streamId) ?? 0);
  });
  return count;
}

/** Consecutive offsets of one stream. */
interface Run {
  readonly offset: number;
  count: number;
}

function purgeStream(context: QueueContext, streamId: number, { position, end }: Cursor, sourceTail: number): number {
  const { state } = context;
  const isSource = end === null;
  const tail = end ?? sourceTail;
  const runs: Run[] = [];
  const redriven: Entry[] = [];
  const takenCount = state.discard(streamId, (offset, entry) => {
    if (entry?.state === "dead" || (isSource && offset >= tail)) return false;
    if (isSource) addRun(runs, { offset, count: 1 });
    else if (entry !== null) redriven.push(entry);
    return true;
  });
  const untakenCount = state.marks.countLeft(streamId, position, tail);
  if (state.canStoreVersion3) {
    if (isSource) noteSource(context, streamId, runs.concat(untakenRuns(context, streamId, position, tail)));
    noteRedriven(context, redriven);
  }
  if (tail > position) state.moveCursor(streamId, tail);
  return takenCount + untakenCount;
}

function addRun(runs: Run[], run: Run): void {
  const last = runs.at(-1);
  if (last !== undefined && last.offset + last.count === run.offset) last.count += run.count;
  else runs.push(run);
}

/** Leaves out the jobs that were cancelled before the queue took them. */
function untakenRuns({ state }: QueueContext, streamId: number, from: number, to: number): Run[] {
  const marks = [...(state.marks.of(streamId) ?? [])];
  const cancelled = marks.filter(([offset, mark]) => mark === "skip" && offset >= from && offset < to).map(([offset]) => offset);
  const runs: Run[] = [];
  let offset = from;
  for (const stop of [...cancelled.sort((left, right) => left - right), to]) {
    if (stop > offset) runs.push({ offset, count: stop - offset });
    offset = stop + 1;
  }
  return runs;
}

/** A reference from before the stream was created names a job of an earlier stream, which this purge says nothing about. */
function noteSource({ state, view, nowMs }: QueueContext, streamId: number, runs: Run[]): void {
  const segmentId = state.segmentIdOf(streamId);
  const stream = liveEntry(view, streamId);
  if (segmentId === null || stream === null) return;
  const endedAtMs = nowMs();
  const joined: Run[] = [];
  for (const run of runs.sort((left, right) => left.offset - right.offset)) addRun(joined, run);
  for (const run of joined.slice(-PURGED_RANGES_MAX))
    state.history.addPurged({ segmentId, ...run }, stream.createdAtMs - CLOCK_MARGIN_MS, endedAtMs);
}

function noteRedriven({ state, nowMs }: QueueContext, entries: readonly Entry[]): void {
  const endedAtMs = nowMs();
  for (const entry of entries) {
    const origin = originOfEntry(state, entry);
    if (origin !== null) state.history.addPurged({ ...origin, count: 1 }, origin.timestampMs, endedAtMs);
  }
}
