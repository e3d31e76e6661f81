/** A topic's rules for single records. One bad record fails its batch, so the producer is told which ones it can send again (KIP-467). */
import { BASE_TIMESTAMP_AT, RECORDS_AT } from "../../../engine/kafka-batch/batch-format.ts";
import { decompress } from "../../../engine/kafka-batch/compression.ts";
import { RecordScanner } from "../../../engine/kafka-batch/record-scanner.ts";
import type { Job } from "../../../lib/async/work-queue.ts";
import { KafkaError } from "../wire/errors.ts";
import type { ProduceResponseBatchIndexAndErrorMessage } from "../wire/messages.ts";
import type { ProduceBatch } from "./produce-batch.ts";

const NO_KEY = "the topic is compacted, and a record has no key; give each one a key, or turn compaction off";

export interface RecordRules {
  readonly needsKeys: boolean;
  readonly nowMs: number;
  /** One record from the far future would slow every later search by time once it is trimmed. */
  readonly aheadMsMax: number;
}

export class InvalidRecords extends KafkaError {
  /** If it is empty, a client blames every record. */
  readonly recordErrors: ProduceResponseBatchIndexAndErrorMessage[] = [];
}

/** Returns the rejection of the batch that was decoded from `sent`, or null. It names the records unless the batch has more than `listedMax`. */
export function* checkRecords(sent: Uint8Array, batch: ProduceBatch, rules: RecordRules, listedMax: number): Job<InvalidRecords | null> {
  const { records, compression, decompressedBytes } = batch;
  const { needsKeys, nowMs, aheadMsMax } = rules;
  const latestMs = records.batches.reduce((maxMs, { createTimes }) => Math.max(maxMs, createTimes?.maxMs ?? 0), 0);
  const isAhead = latestMs > nowMs + aheadMsMax;
  if (!isAhead && !(needsKeys && records.batches.some(({ hasNullKey }) => hasNullKey))) return null;
  const error = isAhead
    ? new InvalidRecords("INVALID_TIMESTAMP", tooFarAhead(latestMs, rules))
    : new InvalidRecords("INVALID_RECORD", NO_KEY);
  if (records.length > listedMax) return error;
  // Decoding has overwritten the decompressed records.
  const body = sent.subarray(RECORDS_AT);
  const scanner = new RecordScanner(compression === "none" ? body : yield* decompress(compression, body, decompressedBytes));
  const baseMs = Number(new DataView(sent.buffer, sent.byteOffset).getBigInt64(BASE_TIMESTAMP_AT));
  for (let batchIndex = 0; batchIndex < records.length; batchIndex++) {
    scanner.next();
    const timestampMs = baseMs + scanner.timestampDelta;
    if (needsKeys && scanner.keyLength < 0) error.recordErrors.push({ batchIndex, batchIndexErrorMessage: NO_KEY });
    else if (isAhead && timestampMs > nowMs + aheadMsMax)
      error.recordErrors.push({ batchIndex, batchIndexErrorMessage: tooFarAhead(timestampMs, rules) });
  }
  return error;
}

function tooFarAhead(timestampMs: number, { nowMs, aheadMsMax }: RecordRules): string {
  const problem = `the timestamp ${timestampMs} is more than ${aheadMsMax} ms ahead of the server's time ${nowMs}`;
  return `${problem}; use milliseconds since 1970, check the producer's clock, or raise message.timestamp.after.max.ms`;
}
