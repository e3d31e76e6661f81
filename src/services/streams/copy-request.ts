/** Turns a part of another stream into one append. `sessions/copy-rule.ts` decides whether it is written. */
import type { NewRecord, StoredRecord } from "../../engine/records/record.ts";
import { isReference } from "../../engine/records/record-batch.ts";
import type { ProducerStamp } from "../../engine/records/tail-state.ts";
import { TimedRecordPacker } from "../../engine/records/timed-records.ts";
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

/** A batch has create times for all of its records or for none, and one with create times has no references. */
type RunKind = "plain" | "timed" | "references";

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
  const packer = new TimedRecordPacker();
  let untimed: NewRecord[] = [];
  let first: StoredRecord | null = null;
  for (const [at, record] of records.entries()) {
    const kind = kindOf(record);
    first ??= record;
    if (kind === "timed") packer.add(record, record.eventTimeMs ?? record.timestampMs);
    else untimed.push(record);
    if (!continuesRun(record, records[at + 1], keepsOffsets)) {
      const { offset, timestampMs } = first;
      runs.push({ offset, timestampMs, records: kind === "timed" ? packer.take() : untimed, hasReferences: kind === "references" });
      untimed = [];
      first = null;
    }
    if (at % STEP_RECORDS === STEP_RECORDS - 1) yield;
  }
  const end = (records.at(-1)?.offset ?? from - 1) + 1;
  // The gap gets the stream's last timestamp, because any later one could be above that of the next record.
  if (end < next) runs.push({ offset: next, timestampMs: 0, records: [], hasReferences: false });
  return runs;
}

function continuesRun(last: StoredRecord, record: StoredRecord | undefined, keepsOffsets: boolean): boolean {
  if (record === undefined || kindOf(record) !== kindOf(last)) return false;
  return !keepsOffsets || (record.offset === last.offset + 1 && record.timestampMs === last.timestampMs);
}

function kindOf(record: StoredRecord): RunKind {
  if (isReference(record)) return "references";
  return record.eventTimeMs === undefined ? "plain" : "timed";
}
