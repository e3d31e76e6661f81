/** Packs records together with their create times, which a `NewRecord` cannot have. */
import { ByteWriter } from "../../lib/bytes.ts";
import { BATCH_BYTES_TARGET, PackedBatch, PackedRecords } from "./packed-records.ts";
import type { NewRecord } from "./record.ts";
import { writeExtras } from "./record-batch.ts";

const INITIAL_BYTES = 64;

export class TimedRecordPacker {
  readonly #batches: PackedBatch[] = [];
  readonly #meta = new ByteWriter(INITIAL_BYTES);
  readonly #bodies = new ByteWriter(INITIAL_BYTES);
  /** The open batch's records, and their create times. */
  #count = 0;
  #firstMs = 0;
  #lastMs = 0;
  #maxMs = 0;

  /** The record must not be a payload reference. */
  add(record: NewRecord, createTimeMs: number): void {
    if (this.#count === 0) {
      this.#firstMs = createTimeMs;
      this.#lastMs = createTimeMs;
      this.#maxMs = createTimeMs;
    }
    // The records share their append time, so each delta is 0.
    this.#meta.u8(0);
    this.#meta.varint(record.body === null ? 0 : record.body.length + 1);
    this.#meta.signedVarint(createTimeMs - this.#lastMs);
    writeExtras(this.#meta, record);
    if (record.body !== null) this.#bodies.bytes(record.body);
    this.#count += 1;
    this.#lastMs = createTimeMs;
    this.#maxMs = Math.max(this.#maxMs, createTimeMs);
    if (this.#meta.length + this.#bodies.length >= BATCH_BYTES_TARGET) this.#endBatch();
  }

  /** Returns the records that were added since the last call. They are only for encoding: their size and keys are not counted. */
  take(): PackedRecords {
    this.#endBatch();
    return new PackedRecords(this.#batches.splice(0));
  }

  #endBatch(): void {
    if (this.#count === 0) return;
    const createTimes = { firstMs: this.#firstMs, maxMs: this.#maxMs };
    this.#batches.push(new PackedBatch(this.#count, this.#meta.copy(), this.#bodies.copy(), false, createTimes));
    this.#meta.length = 0;
    this.#bodies.length = 0;
    this.#count = 0;
  }
}
