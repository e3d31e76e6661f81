/**
 * Finds out which jobs have outputs or steps, without reading any stream. So these functions also work while the queue is being loaded.
 * They look in three of the four places that `../job-streams.ts` describes:
 *
 * - Inline records are in the queue's state.
 * - Parked records are in packs, which are records of a hidden stream that many jobs share. The state has an index of them.
 * - Spilled records have a real stream of their own, which the view (this node's copy of the metadata) lists.
 *
 * The fourth place, the packed outputs of ended jobs, cannot be searched without a read.
 */

import { parseOutputName } from "../../../../../domain/job-output-name.ts";
import type { View } from "../../../../../metadata/state/view.ts";
import type { JobOrigin } from "../../../../../wire/jobs.ts";
import { listOutputs } from "../../../definitions/output-streams.ts";
import { stepStreamName, stepStreamPrefix } from "../../../definitions/step-stream-names.ts";
import { type InlineStream, toRow } from "../../../state/job-streams/inline-streams.ts";
import type { ParkedJob } from "../../../state/job-streams/parked-jobs.ts";
import type { QueueState } from "../../../state/state.ts";
import { isOutput, keyOfName } from "../base/job-stream-names.ts";
import { rangesAfter } from "../base/name-order.ts";
import { packStreamPrefix } from "./pack-format.ts";
import { parkedStreamName } from "./parked-format.ts";

/**
 * Whether the queue may have outputs without a real stream. A queue creates its stream of packs before its first such output, even an
 * inline one, so the existence of that stream answers this without loading the queue.
 */
export function mayHaveHiddenOutputs(view: View, queueId: number): boolean {
  return view.listStreams(packStreamPrefix(queueId), null, 1).length > 0;
}

/** Whether the queue has ever parked outputs or steps. If so, it may still have some, and only its loaded state can tell. */
export function mayHaveParkedRecords(view: View, queueId: number): boolean {
  return view.streamByName(parkedStreamName(queueId)) !== null;
}

/** Returns the offset of the pack in which the records are parked, or null if they are not. */
export function parkedPackOf({ parkedIndex }: QueueState, name: string): number | null {
  // `name` is the stream name of an output or of steps. Parsing it is skipped if nothing of that kind is parked.
  const key = parkedIndex.of(isOutput(name) ? "output" : "steps").isEmpty ? null : keyOfName(name);
  return key === null ? null : parkedIndex.of(key.kind).packOf(key.origin);
}

/** Whether the output or the steps with this stream name exist. It misses the packed output of an ended job, as the header explains. */
export function hasJobStream(view: View, state: QueueState, name: string): boolean {
  if ((state.inlineStreams.find(name)?.texts.length ?? 0) > 0) return true;
  return view.streamByName(name)?.isDeleted === false || parkedPackOf(state, name) !== null;
}

/** Whether fewer than `count` records of this name are left. It reads nothing, so those that have left the state count as complete. */
export function hasFewerRecords(view: View, state: QueueState, name: string, count: number): boolean {
  const inline = state.inlineStreams.find(name);
  return inline === undefined ? !hasJobStream(view, state, name) : inline.texts.length < count;
}

/** Gives inline records another name, for a repair during the load. Returns false if no records of this name are inline. */
export function renameInlineStream({ inlineStreams }: QueueState, from: string, to: string): boolean {
  const stream = inlineStreams.find(from);
  if (stream === undefined) return false;
  inlineStreams.change({ ...toRow(stream), name: to });
  inlineStreams.change({ kind: "dropped", name: from });
  return true;
}

/** Makes deleted records inline again, for a repair during the load. */
export function restoreInlineStream({ inlineStreams }: QueueState, stream: InlineStream): void {
  inlineStreams.change(toRow(stream));
}

/** Makes deleted steps parked again, for a repair during the load. Does nothing if their pack has been trimmed or lost. */
export function restoreParkedSteps(view: View, { parkedIndex }: QueueState, queueId: number, job: ParkedJob): void {
  const packs = view.streamByName(parkedStreamName(queueId));
  const hasPack = packs !== null && job.packOffset >= packs.startOffset && job.packOffset < parkedIndex.progress.end;
  if (hasPack) parkedIndex.set({ kind: "steps", origin: job }, job.packOffset);
}

export function hasAnySteps(view: View, state: QueueState, queueId: number): boolean {
  if (!state.parkedIndex.of("steps").isEmpty || view.listStreams(stepStreamPrefix(queueId), null, 1).length > 0) return true;
  return state.inlineStreams.all().some(({ name }) => !isOutput(name));
}

/**
 * Lists the stream names of jobs' steps, wherever they are kept: the first `limit` names that sort after `after`. All three places are
 * merged by name, so paging misses no steps that move from one place to another between two calls.
 */
export function listSteps(view: View, state: QueueState, queueId: number, after: string | null, limit: number): string[] {
  const names = new Set(listParkedSteps(state, queueId, after ?? "", limit));
  for (const { name } of view.listStreams(stepStreamPrefix(queueId), after, limit)) names.add(name);
  for (const { name, texts } of state.inlineStreams.all()) {
    if (texts.length > 0 && !isOutput(name) && name > (after ?? "")) names.add(name);
  }
  return [...names].sort().slice(0, limit);
}

/**
 * Returns a list that includes the first `limit` names above `after`, unsorted and perhaps with others.
 *
 * The index is ordered by offset, but names sort as text, where 10 comes before 2. The two orders agree among offsets with the same number
 * of digits, so `rangesAfter` splits each segment into such ranges (`../base/name-order.ts`).
 */
function listParkedSteps({ parkedIndex }: QueueState, queueId: number, after: string, limit: number): string[] {
  const parked = parkedIndex.of("steps");
  const names: string[] = [];
  for (const [segmentId, ranges] of rangesAfter(stepStreamPrefix(queueId), parked.segmentIds, after)) {
    for (const { next, end } of ranges) {
      // Take `limit` names from each range, since any range may have the names that sort first. Never stop between two jobs with the same
      // offset, whose names may sort either way. Such jobs exist if the source was deleted and created again.
      const lengthMax = names.length + limit;
      let lastOffset = -1;
      for (const job of parked.between(segmentId, next, end)) {
        if (names.length >= lengthMax && job.offset > lastOffset) break;
        const name = stepStreamName(queueId, job);
        if (name > after) names.push(name);
        lastOffset = job.offset;
      }
    }
    // The segments come in the order of their names, so no later one has a name that sorts earlier.
    if (names.length >= limit) break;
  }
  return names;
}

/** Returns the jobs whose output is inline or has a real stream. Parked and packed outputs are left out. */
export function listJobsWithOutput(view: View, state: QueueState, queueId: number): JobOrigin[] {
  const origins = listOutputs(view, state.config.settings.source, queueId).map(({ origin }) => origin);
  for (const { name, texts } of state.inlineStreams.all()) {
    // An output that also has a real stream is already listed. The name of steps parses as null.
    const output = texts.length > 0 && view.streamByName(name) === null ? parseOutputName(name) : null;
    if (output !== null) origins.push(output.origin);
  }
  return origins;
}
