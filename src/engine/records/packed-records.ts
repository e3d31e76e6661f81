/**
 * The records of an append, packed as a record batch stores them, with no object per record: one request may hold millions.
 * Those from HTTP have a body and no headers, and those from Kafka have create times. Packed records are never routed by key,
 * so keyed records for a topic must not be packed.
 */
import { ByteWriter, EMPTY_BYTES } from "../../lib/bytes.ts";
import { KIB } from "../../lib/units.ts";
import type { NewRecord } from "./record.ts";

/**
 * A batch ends at this size. Finding a record means walking its batch from the start, and an upload copies a batch whole only
 * if it takes less than half a block.
 */
export const BATCH_BYTES_TARGET = 16 * KIB;
/** Bytes that an upload reserves per record in addition to its body. */
export const RECORD_FRAMING_BYTES = 4;

/** A longer run of bytes is moved with `copyWithin`, a shorter one with a loop. */
const LOOP_COPY_BYTES_MAX = 24;
/** How much of its source a packer copies ahead. */
const MIRROR_BYTES = 64 * KIB;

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
    readonly hasNullKey = isPlain,
  ) {}
}

/** A checked Kafka batch that is stored as it arrived. `bodies` is the whole of it. */
export class WrappedBatch extends PackedBatch {
  constructor(
    length: number,
    kafkaBytes: Uint8Array,
    override readonly createTimes: CreateTimes,
    /** Key, body and header bytes. */
    readonly sizeBytes: number,
    readonly decompressedBytes: number,
    hasNullKey = false,
  ) {
    super(length, EMPTY_BYTES, kafkaBytes, false, createTimes, hasNullKey);
  }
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
    /** The array that holds the bodies, if it was allocated for them. */
    readonly storage: Uint8Array | null = null,
  ) {
    this.length = batches.reduce((sum, batch) => sum + batch.length, 0);
    this.bodyBytes = batches.reduce((sum, batch) => sum + batch.bodies.length, 0);
    this.metaBytes = batches.reduce((sum, batch) => sum + batch.meta.length, 0);
  }

  /** Key, body and header bytes. */
  get sizeBytes(): number {
    return this.batches.reduce(
      (sum, batch) => sum + (batch instanceof WrappedBatch ? batch.sizeBytes : batch.bodies.length),
      this.extraBytes,
    );
  }
}

/**
 * Packs records whose bodies and keys are ranges of `source`, given in ascending order. The source is not changed.
 *
 * Copying a range between two arrays needs a view object, which costs more than the copy. So the source is copied in large
 * chunks to the same positions of the packer's array, and the bodies are moved together within that.
 */
export class RecordPacker {
  /** Records ended so far. */
  count = 0;
  readonly #bodies: Uint8Array;
  readonly #batches: PackedBatch[] = [];
  readonly #meta: ByteWriter;
  #length = 0;
  /** The source is copied up to here. */
  #mirroredTo = 0;
  #keyBytes = 0;
  /** The plain form is used until a record has a key. */
  #isPlain = true;
  #hasNullKey = false;
  #batchCount = 0;
  #batchStart = 0;
  #recordStart = 0;

  /** `spareBytes` can be put after the end of the source. */
  constructor(
    private readonly source: Uint8Array,
    spareBytes = 0,
  ) {
    this.#bodies = new Uint8Array(source.length + spareBytes);
    this.#meta = new ByteWriter(source.length < KIB ? 32 : 512);
  }

  /** Bytes in the body of the record that has not been ended yet. */
  get openBytes(): number {
    return this.#length - this.#recordStart;
  }

  /** Adds the source's bytes `[from, to)` to the open record's body. */
  copy(from: number, to: number): void {
    const { source } = this;
    const bodies = this.#bodies;
    const length = this.#length;
    this.#length += to - from;
    if (to - from <= LOOP_COPY_BYTES_MAX) {
      for (let i = 0; i < to - from; i++) bodies[length + i] = source[from + i] ?? 0;
      return;
    }
    if (to > this.#mirroredTo) {
      const start = Math.max(from, this.#mirroredTo);
      this.#mirroredTo = Math.max(to, start + MIRROR_BYTES);
      bodies.set(source.subarray(start, this.#mirroredTo), start);
    }
    bodies.copyWithin(length, from, to);
  }

  /** Adds a byte to the open record's body, in place of at least one byte of the source, or of a spare one. */
  put(byte: number): void {
    this.#bodies[this.#length++] = byte;
  }

  /** Ends the open record. Its key is a range of the source; a length of -1 means none. */
  endRecord(keyStart = 0, keyLength = -1): void {
    const meta = this.#meta;
    if (keyLength >= 0 && this.#isPlain) {
      this.#endBatch();
      this.#isPlain = false;
    }
    if (keyLength < 0) this.#hasNullKey = true;
    // The records of an append share a timestamp, so each delta is 0.
    meta.u8(0);
    meta.varint(this.openBytes + 1);
    if (!this.#isPlain) this.#writeExtras(keyStart, keyLength);
    this.#recordStart = this.#length;
    this.#batchCount += 1;
    this.count += 1;
    const metaBytes = this.#isPlain ? this.#batchCount * RECORD_FRAMING_BYTES : meta.length;
    if (this.#length - this.#batchStart + metaBytes >= BATCH_BYTES_TARGET) this.#endBatch();
  }

  finish(): PackedRecords {
    this.#endBatch();
    return new PackedRecords(this.#batches, this.#keyBytes, this.#bodies);
  }

  #writeExtras(keyStart: number, keyLength: number): void {
    const { source } = this;
    const meta = this.#meta;
    meta.varint(keyLength + 1);
    if (keyLength > LOOP_COPY_BYTES_MAX) meta.bytes(source.subarray(keyStart, keyStart + keyLength));
    else for (let i = 0; i < keyLength; i++) meta.u8(source[keyStart + i] ?? 0);
    // No headers.
    meta.u8(0);
    this.#keyBytes += Math.max(0, keyLength);
  }

  #endBatch(): void {
    if (this.#batchCount === 0) return;
    const bodies = this.#bodies.subarray(this.#batchStart, this.#recordStart);
    this.#batches.push(new PackedBatch(this.#batchCount, this.#meta.copy(), bodies, this.#isPlain, null, this.#hasNullKey));
    this.#hasNullKey = false;
    this.#meta.length = 0;
    this.#batchCount = 0;
    this.#batchStart = this.#recordStart;
  }
}
