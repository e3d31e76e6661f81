/** Works out which jobs one request of an erasure covers, in the form by which their copies are recognized (`domain/copy-origins.ts`). */
import { type CopiedSource, type CopiedSources, queueTagOf, sourceTagOf } from "../../../domain/copy-origins.ts";
import { streamsAffectedBy } from "../../../metadata/apply/erased-streams.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import { type ErasedTarget, runningTargetsOf } from "../../../metadata/state/erasure-requests.ts";
import type { View } from "../../../metadata/state/view.ts";
import { queuesOf } from "./directory.ts";
import { PRIVATE_SEGMENT_ID } from "./private-jobs.ts";
import { queueOfStream } from "./queue-service.ts";

/** Returns the targets of the running erasure that users have requested. The others are for copies, and lead to no more. */
export function requestedTargetsOf(view: View, scopeId: number): ErasedTarget[] {
  return runningTargetsOf(tableExportOf(view, scopeId)).filter(({ isFurther }) => !isFurther);
}

/** Returns, by stream id, the lowest end of the running requests. From there on, the source may have copies that they have not removed. */
export function firstEndsOf(view: View, scopeId: number): Map<number, number> {
  const firstEnds = new Map<number, number>();
  for (const { streamId, endOffset } of requestedTargetsOf(view, scopeId).flatMap(({ ends }) => ends)) {
    firstEnds.set(streamId, Math.min(endOffset, firstEnds.get(streamId) ?? endOffset));
  }
  return firstEnds;
}

export function copiedSourcesOf(view: View, scopeId: number, target: ErasedTarget, laterTags: readonly string[] = []): CopiedSources {
  const { copiesOf, requestedAtMs } = target;
  if (copiesOf !== null) return copiesOf;
  const scope = tableExportOf(view, scopeId);
  if (scope === null) return { requestedAtMs, sources: [], laterTags };
  // A copy may outlast its job's record, and then has an offset of an earlier stream of this name, or one that a loss has taken back.
  const lostBeforeMs = view.lossHistory.losses.at(-1)?.atMs ?? 0;
  const ends = target.ends.map(({ streamId, segmentId, endOffset }) => {
    const createdAtMs = view.streamById(streamId)?.createdAtMs ?? requestedAtMs;
    return { segmentId, endOffset, coveredBeforeMs: Math.min(requestedAtMs, Math.max(createdAtMs, lostBeforeMs)) };
  });
  return { requestedAtMs, sources: [{ tags: tagsOf(view, scope.name), ends }, ...forksOf(view, scopeId, target)], laterTags };
}

/** Returns the tags by which an origin can name the stream or topic. */
export function tagsOf(view: View, source: string): string[] {
  return [sourceTagOf(source), ...queuesOf(view, source).map(({ name }) => queueTagOf(queueOfStream(name)))];
}

/** A fork loses only the records that it shares with the erased stream. */
function forksOf(view: View, scopeId: number, target: ErasedTarget): CopiedSource[] {
  const sources = tableExportOf(view, scopeId)?.erasure?.sources ?? [];
  const endOffsets = new Map([...target.ends, ...sources].map(({ streamId, endOffset }) => [streamId, endOffset]));
  const forks: CopiedSource[] = [];
  // Each stream comes before its forks.
  for (const { streamId, name, fork, isDeleted } of streamsAffectedBy(view, scopeId, { sources })) {
    if (fork === null || endOffsets.has(streamId)) continue;
    const endOffset = Math.min(fork.offset, endOffsets.get(fork.sourceId) ?? 0);
    endOffsets.set(streamId, endOffset);
    const ends = [
      { segmentId: 0, endOffset, coveredBeforeMs: 0 },
      { segmentId: PRIVATE_SEGMENT_ID, endOffset: 0, coveredBeforeMs: 0 },
    ];
    if (!isDeleted) forks.push({ tags: tagsOf(view, name), ends });
  }
  return forks;
}
