/**
 * Groups records into requests, and hashes them. The same records always give the same batches, which is what lets a later run resume
 * by number. Stored producer ids hold these hashes, so neither the batches nor the hashes may ever change.
 */
import { PRODUCER_BATCH_BYTES } from "../../client/core/limits.ts";
import type { PicoRecordInput } from "../../client/pico/record-input.ts";
import { BATCH_HEADERS_MAX, BATCH_RECORDS_MAX } from "../../domain/limits.ts";
import type { NewRecord } from "../../engine/records/record.ts";
import { ByteWriter } from "../../lib/bytes.ts";
import { encodePicoBinaryHeader, PICO_BINARY_HEADER_BYTES, writeRecord } from "../../wire/pico-binary-batch.ts";
import { toRecordInput } from "../connection/to-record-input.ts";
import type { FileRow } from "./input/reader.ts";

/** The lengths and counts in a binary batch. */
const RECORD_FRAMING_BYTES = 12;
const HEADER_FRAMING_BYTES = 8;
/** 128 bits. */
const HASH_DIGITS = 32;

export type BatchRecord = NewRecord & Pick<FileRow, "origin">;
export type Batch = readonly BatchRecord[];

/** A row also has its place in the file, and the client rejects members that it cannot store. */
export function toAppended({ key, headers, body, eventTimeMs }: BatchRecord): PicoRecordInput {
  // The client would take a small number for seconds.
  return toRecordInput(body, key, headers, eventTimeMs === undefined ? null : new Date(eventTimeMs));
}

export class Batcher {
  /** One for each full batch, which is at most one per MiB or 10,000 records. */
  readonly digests: string[] = [];
  /** All records so far. */
  count = 0;
  readonly #hasher: Bun.CryptoHasher;
  #records: FileRow[] = [];
  /** The unfinished batch as it would be sent without event times, which 0.10.0 did not import. */
  readonly #encoded = new ByteWriter();
  readonly #onFull: (encoded: Uint8Array) => void;
  #bytes = 0;
  #headerCount = 0;

  /** `onFull` gets each full batch as `encodeUnfinished` returns it. */
  constructor(label: string, onFull: (encoded: Uint8Array) => void = () => {}) {
    this.#onFull = onFull;
    encodePicoBinaryHeader(this.#encoded, 0);
    this.#hasher = new Bun.CryptoHasher("sha256").update(JSON.stringify(label));
  }

  /** The batch that ends with the last record. */
  get unfinished(): Batch {
    return this.#records;
  }

  /** Returns the batch before `record` if that batch is full. */
  add(record: FileRow): Batch | null {
    const bytes = encodedBytesOf(record);
    const isFull =
      this.#records.length === BATCH_RECORDS_MAX ||
      this.#bytes + bytes > PRODUCER_BATCH_BYTES ||
      this.#headerCount + record.headers.length > BATCH_HEADERS_MAX;
    const batch = isFull && this.#records.length > 0 ? this.#finish() : null;
    this.#records.push(record);
    writeRecord(this.#encoded, record, false);
    this.#bytes += bytes;
    this.#headerCount += record.headers.length;
    this.count += 1;
    return batch;
  }

  /** Returns a hash of the label and all records so far, in hexadecimal. */
  hash(): string {
    return this.#hasher.copy().update(this.#digest()).digest("hex").slice(0, HASH_DIGITS);
  }

  /** Returns the unfinished batch in the binary format, without event times. The bytes are valid until the next `add`. */
  encodeUnfinished(): Uint8Array {
    const header = new ByteWriter(PICO_BINARY_HEADER_BYTES);
    encodePicoBinaryHeader(header, this.#records.length);
    this.#encoded.buffer.set(header.written());
    return this.#encoded.written();
  }

  #finish(): Batch {
    this.#onFull(this.encodeUnfinished());
    const records = this.#records;
    const digest = this.#digest();
    this.digests.push(digest);
    this.#hasher.update(digest);
    this.#records = [];
    this.#encoded.length = PICO_BINARY_HEADER_BYTES;
    this.#bytes = 0;
    this.#headerCount = 0;
    return records;
  }

  #digest(): string {
    return new Bun.CryptoHasher("sha256").update(this.encodeUnfinished()).digest("base64");
  }
}

export function encodedBytesOf({ key, headers, body }: NewRecord): number {
  let bytes = RECORD_FRAMING_BYTES + (key?.length ?? 0) + (body?.length ?? 0);
  for (const { name, value } of headers) bytes += HEADER_FRAMING_BYTES + Buffer.byteLength(name) + (value?.length ?? 0);
  return bytes;
}
