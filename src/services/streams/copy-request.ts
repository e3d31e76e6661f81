/** Turns a part of another stream into one append. `sessions/copy-rule.ts` decides whether it is written. */
import type { StoredRecord } from "../../engine/records/record.ts";
import { isReference } from "../../engine/records/record-batch.ts";
import type { ProducerStamp } from "../../engine/records/tail-state.ts";
import type { Steps } from "../../lib/async/work-queue.ts";
import type { AppendRequest, CopiedRun } from "./stream-service.ts";

const STEP_RECORDS = 128;

/** The records that the original has in `[from, next)`, in order. */
export interface CopiedPart {
  readonly from: number;
  readonly next: number;
  readonly records: readonly StoredRecord[];
  /** Names the original. Needed unless the records keep their offsets. */
  readonly producerId: string | null;
  readonly keepsOffsets: boolean;
}

export function* copyRequest(name: string, part: CopiedPart): Steps<AppendRequest> {
  const { from, next, records, keepsOffsets } = part;
  const copy = { from, next, keepsOffsets, runs: yield* splitIntoRuns(part) };
  return { name, records, copy, producer: copyStamp(part), close: false, matchTail: null, streamSeq: null, mimeType: null };
}

/** A later part has a higher stamp, and the same part the same one, so this also suits the producer of a topic. */
export function copyStamp({ producerId, from, next }: CopiedPart): ProducerStamp | null {
  return producerId === null ? null : { producerId, producerEpoch: BigInt(next), seq: BigInt(from) };
}

function* splitIntoRuns({ from, next, records, keepsOffsets }: CopiedPart): Steps<CopiedRun[]> {
  const runs: CopiedRun[] = [];
  let start = 0;
  for (const [at, record] of records.entries()) {
    if (!continuesRun(record, records[at + 1], keepsOffsets)) {
      const { offset, timestampMs } = records[start] ?? record;
      runs.push({ offset, timestampMs, records: records.slice(start, at + 1), hasReferences: isReference(record) });
      start = at + 1;
    }
    if (at % STEP_RECORDS === STEP_RECORDS - 1) yield;
  }
  const end = (records.at(-1)?.offset ?? from - 1) + 1;
  // The gap gets the stream's last timestamp, because any later one could be above that of the next record.
  if (end < next) runs.push({ offset: next, timestampMs: 0, records: [], hasReferences: false });
  return runs;
}

function continuesRun(last: StoredRecord, record: StoredRecord | undefined, keepsOffsets: boolean): boolean {
  if (record === undefined || isReference(record) !== isReference(last)) return false;
  return !keepsOffsets || (record.offset === last.offset + 1 && record.timestampMs === last.timestampMs);
}
