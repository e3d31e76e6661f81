/** Groups records into requests. The same records always give the same batches, which is what lets a later run resume by number. */
import { PRODUCER_BATCH_BYTES } from "../../client/core/limits.ts";
import type { NewRecord } from "../../engine/records/record.ts";
import { BATCH_HEADERS_MAX, BATCH_RECORDS_MAX } from "../../lib/limits.ts";
import { encodePicoBinaryAppend } from "../../wire/pico-binary-batch.ts";

/** The lengths and counts in a binary batch. */
const RECORD_FRAMING_BYTES = 12;
const HEADER_FRAMING_BYTES = 8;

export type Batch = readonly NewRecord[];

export class Batcher {
  #records: NewRecord[] = [];
  #bytes = 0;
  #headerCount = 0;

  /** Returns the batch before `record` if that batch is full. */
  add(record: NewRecord): Batch | null {
    const bytes = encodedBytesOf(record);
    const isFull =
      this.#records.length === BATCH_RECORDS_MAX ||
      this.#bytes + bytes > PRODUCER_BATCH_BYTES ||
      this.#headerCount + record.headers.length > BATCH_HEADERS_MAX;
    const batch = isFull ? this.take() : null;
    this.#records.push(record);
    this.#bytes += bytes;
    this.#headerCount += record.headers.length;
    return batch;
  }

  /** Returns the unfinished batch, or null if it is empty. */
  take(): Batch | null {
    const records = this.#records;
    this.#records = [];
    this.#bytes = 0;
    this.#headerCount = 0;
    return records.length === 0 ? null : records;
  }
}

export function encodedBytesOf({ key, headers, body }: NewRecord): number {
  let bytes = RECORD_FRAMING_BYTES + (key?.length ?? 0) + (body?.length ?? 0);
  for (const { name, value } of headers) bytes += HEADER_FRAMING_BYTES + Buffer.byteLength(name) + (value?.length ?? 0);
  return bytes;
}

export function digestOf(batch: Batch): string {
  return Bun.CryptoHasher.hash("sha256", encodePicoBinaryAppend(batch), "base64");
}
