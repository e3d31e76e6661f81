/**
 * One pass that *thins* a queue's source: it copies the records at given offsets into the batches of a new base, and drops the others.
 *
 * Invariants, as in compaction:
 * - The record just below the base's end is never dropped. It may be the stream's last, which some Kafka programs wait for.
 * - The batches cover every offset from the trim point to that end, so a missing object is never taken for a gap.
 */
import { decodeClaimCheck } from "../../domain/claim-check.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { RecordBatchView, RecordCursor } from "../records/record-batch-view.ts";
import { SparseBatchWriter } from "../records/sparse-batch-writer.ts";
import { type KeptOffsets, keptFinder, type Run } from "./offset-runs.ts";
import { forEachRecord, type ScanDeps, scanRecords, unwrapped } from "./record-scan.ts";

/** Reading on through fewer pages takes fewer requests than a jump, because of the read-ahead. */
const JUMP_PAGES_MIN = 16;
/** About what a sparse batch adds to a record. */
const SPARSE_RECORD_BYTES = 4;

export interface ThinningPlan {
  readonly entry: StreamEntry;
  /** Where the new base ends. At least the end of the old base, and at most the uploaded tail. */
  readonly endOffset: number;
  readonly kept: KeptOffsets;
}

/** What a pass would copy and remove. Bytes are counted before compression. */
export interface Weights {
  readonly keptBytes: number;
  /** Includes payloads. Those of the kept records do not count, because they are not copied. */
  readonly removedBytes: number;
  readonly removedCount: number;
}

/** Reads all kept records, but may leave out removed ones if the result `isEnough` without them. Reads no record twice. */
export async function weighRecords(deps: ScanDeps, plan: ThinningPlan, isEnough: (weights: Weights) => boolean): Promise<Weights> {
  const { weights, onKept, onRemoved } = startWeighing();
  const skipped: Run[] = [];
  await visitRecords(deps, plan, { onKept, onRemoved, onJump: (range) => skipped.push(range) });
  // The scan may have jumped over the records that make the difference.
  for (const { from, to } of skipped) {
    await scanRecords(deps, plan.entry, {
      from,
      end: () => (isEnough(weights) ? 0 : to),
      visit: (slice) => forEachRecord(unwrapped(slice), onRemoved),
    });
  }
  return weights;
}

/** Reads every record of the range. If its size is given, no later block is fetched. */
export async function weighRange(deps: ScanDeps, plan: ThinningPlan, range: Run & { readonly storedBytes?: number }): Promise<Weights> {
  const { weights, onKept, onRemoved } = startWeighing();
  const nextWanted = wantedFinder(plan);
  const visitRecord = (cursor: RecordCursor): void => (nextWanted(cursor.offset) === cursor.offset ? onKept(cursor) : onRemoved(cursor));
  await scanRecords(deps, plan.entry, {
    from: range.from,
    end: () => range.to,
    pageBytes: range.storedBytes,
    visit: (slice) => forEachRecord(unwrapped(slice), visitRecord),
  });
  return weights;
}

/** Returns the number of records in the new base, whose batches go to `emit`. */
export async function copyKeptRecords(deps: ScanDeps, plan: ThinningPlan, emit: (batch: RecordBatchView) => void): Promise<number> {
  const writer = new SparseBatchWriter(plan.entry.startOffset, emit);
  let recordCount = 0;
  const onKept = (cursor: RecordCursor): void => {
    writer.add(cursor);
    recordCount += 1;
  };
  await visitRecords(deps, plan, { onKept });
  writer.finish(plan.endOffset);
  return recordCount;
}

type RecordVisitor = (cursor: RecordCursor) => void;

interface Visitor {
  readonly onKept: RecordVisitor;
  readonly onRemoved?: RecordVisitor;
  /** Gets the long ranges of removed records, which are not read. */
  readonly onJump?: (skipped: Run) => void;
}

function visitRecords(deps: ScanDeps, plan: ThinningPlan, { onKept, onRemoved, onJump }: Visitor): Promise<void> {
  const { entry, endOffset } = plan;
  const nextWanted = wantedFinder(plan);
  const visitRecord = (cursor: RecordCursor): void => {
    if (nextWanted(cursor.offset) === cursor.offset) onKept(cursor);
    else onRemoved?.(cursor);
  };
  return scanRecords(deps, entry, {
    from: entry.startOffset,
    end: () => endOffset,
    visit: (slice) => forEachRecord(unwrapped(slice), visitRecord),
    jumps: { nextWanted, pagesMin: JUMP_PAGES_MIN, ...(onJump !== undefined && { onJump }) },
  });
}

/** Like `keptFinder`, but the record just below the base's end counts as kept too. */
function wantedFinder({ kept, endOffset }: ThinningPlan): (offset: number) => number {
  const findKept = keptFinder(kept);
  return (offset) => Math.min(findKept(offset), endOffset - 1);
}

/** The visitors add to `weights`. */
function startWeighing(): { readonly weights: Weights; readonly onKept: RecordVisitor; readonly onRemoved: RecordVisitor } {
  const weights = { keptBytes: 0, removedBytes: 0, removedCount: 0 };
  const onKept = (cursor: RecordCursor): void => {
    weights.keptBytes += cursor.storedBytes + SPARSE_RECORD_BYTES;
  };
  const onRemoved = (cursor: RecordCursor): void => {
    weights.removedBytes += cursor.storedBytes + payloadBytesOf(cursor);
    weights.removedCount += 1;
  };
  return { weights, onKept, onRemoved };
}

function payloadBytesOf(cursor: RecordCursor): number {
  const body = cursor.isReference ? cursor.body() : null;
  return body === null ? 0 : decodeClaimCheck(body).size;
}
