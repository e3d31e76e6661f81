/**
 * The records of an append, packed as a record batch stores them, with no object per record: one request may hold millions.
 * Those from HTTP have a body, but no key and no headers. Those from Kafka have create times, and are never routed by key.
 */
import { ByteWriter } from "../../lib/bytes.ts";
import { KIB } from "../../lib/limits.ts";
import type { NewRecord } from "./record.ts";

/**
 * A batch ends at this size. Finding a record means walking its batch from the start, and an upload copies a batch whole only
 * if it takes less than half a block.
 */
export const BATCH_BYTES_TARGET = 16 * KIB;
/** Bytes that an upload reserves per record in addition to its body. */
export const RECORD_FRAMING_BYTES = 4;

/** The records of one append. `length` is their number in both forms. */
export type NewRecords = readonly NewRecord[] | PackedRecords;

export interface CreateTimes {
  readonly firstMs: number;
  readonly maxMs: number;
}

/** The records' meta items and bodies of one record batch. */
export class PackedBatch {
  constructor(
    /** Number of records, at least 1. */
    readonly length: number,
    readonly meta: Uint8Array,
    readonly bodies: Uint8Array,
    readonly isPlain = true,
    /** Null unless the meta items have create time deltas. */
    readonly createTimes: CreateTimes | null = null,
  ) {}
}

export class PackedRecords {
  /** Number of records. */
  readonly length: number;
  readonly bodyBytes: number;
  readonly metaBytes: number;

  constructor(
    readonly batches: readonly PackedBatch[],
    /** Bytes of keys, header names and header values. */
    readonly extraBytes = 0,
  ) {
    this.length = batches.reduce((sum, batch) => sum + batch.length, 0);
    this.bodyBytes = batches.reduce((sum, batch) => sum + batch.bodies.length, 0);
    this.metaBytes = batches.reduce((sum, batch) => sum + batch.meta.length, 0);
  }
}

/** Packs records whose bodies the caller writes back to back into `bodies`. The result shares that memory. */
export class RecordPacker {
  readonly #batches: PackedBatch[] = [];
  readonly #meta = new ByteWriter(32);
  #count = 0;
  #batchStart = 0;
  #recordStart = 0;

  constructor(private readonly bodies: Uint8Array) {}

  /** Adds the record whose body runs from the end of the previous one to `end`. */
  add(end: number): void {
    // The records of an append share a timestamp, so each delta is 0.
    this.#meta.u8(0);
    this.#meta.varint(end - this.#recordStart + 1);
    this.#recordStart = end;
    this.#count += 1;
    if (end - this.#batchStart + this.#count * RECORD_FRAMING_BYTES >= BATCH_BYTES_TARGET) this.#endBatch();
  }

  finish(): PackedRecords {
    if (this.#count > 0) this.#endBatch();
    return new PackedRecords(this.#batches);
  }

  #endBatch(): void {
    this.#batches.push(new PackedBatch(this.#count, this.#meta.copy(), this.bodies.subarray(this.#batchStart, this.#recordStart)));
    this.#meta.length = 0;
    this.#count = 0;
    this.#batchStart = this.#recordStart;
  }
}
