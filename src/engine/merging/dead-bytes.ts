/**
 * Estimates how many bytes of a data object are no longer needed, from its index and its streams. Does no I/O.
 *
 * A block covers the range from its own position to that of the next block. If both start in the same stream, the offsets give
 * the exact share of dead records. Otherwise the block gets the average dead share of the streams in that range. An estimate
 * is enough, because it only triggers a rewrite, which checks every record. Only `isWhollyDead` is certain, and it is true
 * only if the id of every stream in the object is known.
 */
import type { RecordPosition } from "../../metadata/commands/command.ts";
import type { OffsetRange } from "../objects/writer.ts";

/** The streams in an object, in ascending id order. */
export interface ObjectStreams {
  readonly ids: readonly number[];
  /** Each stream's next offset according to its tail state in the object, or null if it has none there. */
  readonly nextOffsets: readonly (number | null)[];
  /** The range of each stream that is still needed (see `retainedRangeOf`), or null if the stream is not in the view. */
  readonly kept: readonly (OffsetRange | null)[];
}

export interface IndexedObject {
  readonly recordCount: number;
  /** The number of streams in the object. */
  readonly streamCount: number;
  readonly last: RecordPosition;
  readonly recordBlocks: readonly (RecordPosition & { readonly length: number })[];
  /** The total size of the state blocks. */
  readonly stateBytes: number;
}

export interface DeadBytes {
  readonly deadBytes: number;
  /** The total size of records and tail states. */
  readonly bytes: number;
  /** True if the id of every stream in the object is known and none of them is in the view. */
  readonly isWhollyDead: boolean;
}

/** `streams` must include at least every stream that a block starts with. */
export function estimateDeadBytes(object: IndexedObject, streams: ObjectStreams): DeadBytes {
  const { recordBlocks, stateBytes, last, recordCount, streamCount } = object;
  const { kept } = streams;
  const recordsPerStream = Math.max(1, recordCount / Math.max(1, streamCount));
  let deadBytes = 0;
  let bytes = stateBytes;
  let streamAt = 0;
  for (const [at, block] of recordBlocks.entries()) {
    bytes += block.length;
    const next = recordBlocks[at + 1] ?? { streamId: last.streamId + 1, offset: 0 };
    while ((streams.ids[streamAt] ?? Number.POSITIVE_INFINITY) < block.streamId) streamAt += 1;
    const keptOfFirst = kept[streamAt] ?? null;
    if (next.streamId === block.streamId) {
      deadBytes += block.length * deadShare(keptOfFirst, block.offset, next.offset);
      continue;
    }
    let shares = deadShare(keptOfFirst, block.offset, Math.max(block.offset + 1, endOf(streamAt, block.streamId)));
    let count = 1;
    for (let i = streamAt + 1; i < streams.ids.length; i++) {
      const streamId = streams.ids[i] ?? 0;
      if (streamId >= next.streamId) break;
      const end = endOf(i, streamId);
      shares += deadShare(kept[i] ?? null, Math.max(0, end - recordsPerStream), end);
      count += 1;
    }
    deadBytes += (block.length * shares) / count;
  }
  const unknownCount = kept.filter((range) => range === null).length;
  if (kept.length > 0) deadBytes += (stateBytes * unknownCount) / kept.length;
  return { deadBytes, bytes, isWhollyDead: kept.length === streamCount && unknownCount === streamCount };

  function endOf(at: number, streamId: number): number {
    return streams.ids[at] === streamId ? (streams.nextOffsets[at] ?? 0) : 0;
  }
}

/** Share of the offsets `[from, to)` that is not kept. */
function deadShare(kept: OffsetRange | null, from: number, to: number): number {
  if (kept === null) return 1;
  if (to <= from) return 0;
  const left = Math.max(0, Math.min(to, kept.end) - Math.max(from, kept.start));
  return 1 - left / (to - from);
}
