/**
 * Computes which of a stream's records must be retained: those from its own trim point or export watermark on, and those that its direct and
 * indirect forks still read. Uploads and merging drop the rest. A compacted stream has its oldest records under the id of its base.
 *
 * Invariant: a record that is not needed now never will be. Trim points never decrease, a new fork inherits its source's
 * trim point, and a deleted stream cannot be forked. A stale result therefore only retains too much.
 */
import { OFFSET_MAX } from "../../domain/limits.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { firstNeededOffset } from "../../metadata/state/file-export.ts";
import { needsOwnRecords } from "../../metadata/state/final-export.ts";
import type { View } from "../../metadata/state/view.ts";
import type { OffsetRange } from "./writer.ts";

/** The range of most streams, shared to save memory. */
const ALL: OffsetRange = { start: 0, end: OFFSET_MAX };

export type RetainedView = Pick<View, "streamById" | "streamOfBase" | "forksOf">;

/**
 * The offsets that data objects must hold under the id of a stream or base. Returns an empty range if only the tail state is needed, and
 * null if nothing is.
 */
export function retainedRangeOf(view: RetainedView, streamId: number): OffsetRange | null {
  const stream = view.streamById(streamId) ?? view.streamOfBase(streamId);
  if (stream === null) return null;
  const needed = neededRangeOf(view, stream);
  const { base } = stream;
  if (base === undefined) return needed;
  if (streamId === stream.streamId) return { start: Math.max(needed.start, base.endOffset), end: needed.end };
  return needed.start < base.endOffset ? { start: needed.start, end: base.endOffset } : null;
}

/** The offsets that must stay readable, wherever they are stored. */
export function neededRangeOf(view: Pick<View, "forksOf">, stream: StreamEntry): OffsetRange {
  const isNeeded = needsOwnRecords(stream);
  if (stream.startOffset === 0 && isNeeded) return ALL;
  let start = isNeeded ? firstNeededOffset(stream) : OFFSET_MAX;
  let end = isNeeded ? OFFSET_MAX : 0;
  /** Streams still to visit, each with the offset below which it reads the original stream. */
  const open: { readonly reader: StreamEntry; readonly end: number }[] = [{ reader: stream, end: OFFSET_MAX }];
  for (let at = open.pop(); at !== undefined && at.reader.forkCount > 0; at = open.pop()) pushForks(at);
  return start < end ? { start, end } : { start: 0, end: 0 };

  function pushForks(source: { readonly reader: StreamEntry; readonly end: number }): void {
    for (const fork of view.forksOf(source.reader.streamId)) {
      const below = Math.min(source.end, fork.fork?.offset ?? 0);
      if (below === 0) continue;
      if (needsOwnRecords(fork) && firstNeededOffset(fork) < below) {
        start = Math.min(start, firstNeededOffset(fork));
        end = Math.max(end, below);
      }
      if (fork.forkCount > 0) open.push({ reader: fork, end: below });
    }
  }
}
