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
import { type KeptOffsets, keptFinder } from "./offset-runs.ts";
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

/** Reads all kept records, but may leave out removed ones if the result `isEnough` without them. Writes nothing. */
export async function weighRecords(deps: ScanDeps, plan: ThinningPlan, isEnough: (weights: Weights) => boolean): Promise<Weights> {
  const weights = { keptBytes: 0, removedBytes: 0, removedCount: 0 };
  const addKept = (cursor: RecordCursor): void => {
    weights.keptBytes += cursor.storedBytes + SPARSE_RECORD_BYTES;
  };
  const addRemoved = (cursor: RecordCursor): void => {
    weights.removedBytes += cursor.storedBytes + payloadBytesOf(cursor);
    weights.removedCount += 1;
  };
  await visitRecords(deps, plan, { onKept: addKept, onRemoved: addRemoved });
  if (isEnough(weights)) return weights;
  // The scan may have jumped over the records that make the difference.
  weights.removedBytes = 0;
  weights.removedCount = 0;
  await visitRecords(deps, plan, { onRemoved: addRemoved, until: () => isEnough(weights) });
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

interface Visitor {
  readonly onKept?: (cursor: RecordCursor) => void;
  readonly onRemoved?: (cursor: RecordCursor) => void;
  /** With this, every record is visited until it returns true. Otherwise, long ranges of removed records are not read. */
  readonly until?: () => boolean;
}

function visitRecords(deps: ScanDeps, { entry, endOffset, kept }: ThinningPlan, { onKept, onRemoved, until }: Visitor): Promise<void> {
  const findKept = keptFinder(kept);
  const nextWanted = (offset: number): number => Math.min(findKept(offset), endOffset - 1);
  const visitRecord = (cursor: RecordCursor): void => {
    if (nextWanted(cursor.offset) === cursor.offset) onKept?.(cursor);
    else onRemoved?.(cursor);
  };
  return scanRecords(deps, entry, {
    from: entry.startOffset,
    end: () => (until?.() === true ? 0 : endOffset),
    visit: (slice) => forEachRecord(unwrapped(slice), visitRecord),
    ...(until === undefined && { jumps: { nextWanted, pagesMin: JUMP_PAGES_MIN } }),
  });
}

function payloadBytesOf(cursor: RecordCursor): number {
  const body = cursor.isReference ? cursor.body() : null;
  return body === null ? 0 : decodeClaimCheck(body).size;
}
