/**
 * Reads the records of a deleted or expired stream for its final export. A transaction that was still open can no longer commit here, so
 * it counts as aborted. The records after its start, which readers were still waiting for, are exported like any others.
 */
import type { Engine } from "../../engine/engine.ts";
import { PageBuilder } from "../../engine/read/page-builder.ts";
import type { PageBounds } from "../../engine/read/stream-reader.ts";
import { mergeRanges, type OffsetRanges } from "../../engine/records/offset-ranges.ts";
import { NO_TRANSACTIONS, stableOffsetOf } from "../../engine/records/transactions.ts";
import { unavailable } from "../../lib/errors.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";

export type FinalTailSource = Pick<Engine, "isStarted" | "cache" | "tailState">;
export type RecordSource = FinalTailSource & Pick<Engine, "read">;

export interface FinalTail {
  /** Where the stream ended for its readers. It is below `nextOffset` if a transaction was open. */
  readonly stableOffset: number;
  readonly nextOffset: number;
  /** The offsets of open and aborted transactions. Below `stableOffset`, some may be missing. */
  readonly skipped: OffsetRanges;
  /** The number of records in open transactions. */
  readonly undecidedRecords: number;
}

/** Returns the tail of a deleted stream that no other node owns. Returns null while its last appends are not durable or not replayed yet. */
export async function readFinalTail(engine: FinalTailSource, { streamId, fork }: StreamEntry): Promise<FinalTail | null> {
  if (!engine.isStarted) return null;
  const state = await engine.tailState(streamId);
  const log = engine.cache.log(streamId);
  if (state !== null && log !== undefined && log.durableChangeNumber < state.changeNumber) return null;
  const nextOffset = state?.nextOffset ?? fork?.offset ?? 0;
  const transactions = state?.transactions ?? NO_TRANSACTIONS;
  const undecided = transactions.open.reduce<OffsetRanges>((all, { ranges }) => mergeRanges(all, ranges.toArray()), []);
  return {
    stableOffset: stableOffsetOf(transactions, nextOffset),
    nextOffset,
    skipped: mergeRanges(transactions.aborted, undecided),
    undecidedRecords: countOffsets(undecided),
  };
}

/** Like `engine.read`, but in a final export it also reads past open transactions. The page may then end early, or be empty. */
export async function readForExport(engine: RecordSource, entry: StreamEntry, bounds: PageBounds): Promise<PageBuilder> {
  if (entry.finalExport === undefined) return engine.read(entry, bounds);
  const tail = await readFinalTail(engine, entry);
  if (tail === null) throw unavailable("the last records of the removed stream are not durable yet");
  if (bounds.from < tail.stableOffset) return engine.read(entry, { ...bounds, end: Math.min(bounds.end, tail.stableOffset) });
  const gap = new PageBuilder(bounds.from, bounds.end, bounds.recordsMax, bounds.bytesMax);
  const end = gap.skip(tail.skipped, bounds.end);
  return gap.next > bounds.from ? gap : engine.read(entry, { ...bounds, end, isUncommitted: true });
}

function countOffsets(ranges: OffsetRanges): number {
  let count = 0;
  for (let at = 0; at < ranges.length; at += 2) count += (ranges[at + 1] ?? 0) - (ranges[at] ?? 0);
  return count;
}
