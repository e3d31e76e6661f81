/** Discards a queue's messages. It does not read them, so the history gets ranges of offsets. */
import type { QueueContext } from "../messages/context.ts";
import { removeUnread } from "../messages/followed-jobs.ts";
import { originOfEntry, succeed } from "../state/endings.ts";
import type { Entry } from "../state/entries.ts";
import { PURGED_RANGES_MAX } from "../state/history.ts";
import type { Cursor } from "../state/state.ts";

/** What a purge must know about the source before it begins. Both are by stream id. */
export interface PurgeBounds {
  readonly tails: ReadonlyMap<number, number>;
  /** When the oldest unsettled message was sent. A reference from before that names another job, which once had the same offset. */
  readonly oldestSentAtMs: ReadonlyMap<number, number>;
}

export async function findPurgeBounds({ state, cluster }: QueueContext): Promise<PurgeBounds> {
  const tails = await cluster.requireTails(state.config.settings.source);
  const floors = new Map(Array.from(tails.keys(), (streamId) => [streamId, state.floorOf(streamId)]));
  return { tails, oldestSentAtMs: await cluster.timestampsAt(floors) };
}

/** Discards the messages below the tails and all redriven ones, and returns their number. The caller must store the change. */
export function purgeMessages(context: QueueContext, bounds: PurgeBounds): number {
  const { state, nowMs } = context;
  for (const entry of state.entries.all()) if (entry.hasResult && entry.state !== "dead") succeed(state, entry, nowMs());
  let count = 0;
  removeUnread(context, "purged", () => {
    for (const [streamId, cursor] of state.cursors) count += purgeStream(context, streamId, cursor, bounds);
  });
  return count;
}

/** Consecutive offsets of one stream. */
interface Run {
  readonly offset: number;
  count: number;
}

function purgeStream(context: QueueContext, streamId: number, { position, end }: Cursor, bounds: PurgeBounds): number {
  const { state } = context;
  const isSource = end === null;
  const tail = end ?? bounds.tails.get(streamId) ?? 0;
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
    const sentFromMs = isSource ? bounds.oldestSentAtMs.get(streamId) : undefined;
    if (sentFromMs !== undefined) noteSource(context, streamId, runs.concat(untakenRuns(context, streamId, position, tail)), sentFromMs);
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

function noteSource({ state, nowMs }: QueueContext, streamId: number, runs: Run[], sentFromMs: number): void {
  const segmentId = state.segmentIdOf(streamId);
  if (segmentId === null) return;
  const endedAtMs = nowMs();
  const joined: Run[] = [];
  for (const run of runs.sort((left, right) => left.offset - right.offset)) addRun(joined, run);
  for (const run of joined.slice(-PURGED_RANGES_MAX)) state.history.addPurged({ segmentId, ...run }, sentFromMs, endedAtMs);
}

function noteRedriven({ state, nowMs }: QueueContext, entries: readonly Entry[]): void {
  const endedAtMs = nowMs();
  for (const entry of entries) {
    const origin = originOfEntry(state, entry);
    if (origin !== null) state.history.addPurged({ ...origin, count: 1 }, origin.timestampMs, endedAtMs);
  }
}
