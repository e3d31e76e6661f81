/** Collects one column of a row group, with its values already in Parquet's plain encoding. */
import { ByteWriter, EMPTY_BYTES, utf8Encoder } from "../../../lib/bytes.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import { MIB } from "../../../lib/units.ts";
import type { ColumnValue } from "../../values/column-values.ts";
import type { Leaf } from "./leaves.ts";

/** A byte array starts with its length. */
export const LENGTH_BYTES = 4;
const CAPACITY_MIN = 256;
/** A column that is larger has a large record, which says little about the next row group. */
const EXPECTED_BYTES_MAX = 5 * MIB;
const SPARE_FACTOR = 1.125;
/** Up to this length, a loop over the characters is faster than calling the encoder. */
const SHORT_TEXT_LENGTH = 64;
const ASCII_MAX = 0x7f;
const NO_VIEW = new DataView(new ArrayBuffer(0));

/** Each row gets one entry, a value or a null. In a list, each item gets one, and so does an empty list. */
export class ColumnBuffer {
  /** One byte for each entry. */
  definitionLevels = new ByteWriter();
  /** Only in a list: for each entry, 0 if it starts a row, else 1. */
  repetitionLevels = new ByteWriter();
  nullCount = 0;
  /** Of the values. */
  sizeBytes = 0;
  readonly #definitionLevel: number;
  #bytes: Uint8Array = EMPTY_BYTES;
  #view: DataView = NO_VIEW;
  /** The next row group is likely to be as large as the last, so its memory is allocated at once. */
  #capacityMin = CAPACITY_MIN;

  constructor(readonly leaf: Leaf) {
    this.#definitionLevel = leaf.definitionLevel;
  }

  get entryCount(): number {
    return this.definitionLevels.length;
  }

  /** Valid until the next change. A boolean still has a whole byte. */
  get values(): Uint8Array {
    return this.#bytes.subarray(0, this.sizeBytes);
  }

  /** Also releases the memory, because a caller may keep many idle files open. */
  clear(): void {
    this.#capacityMin = Math.max(CAPACITY_MIN, Math.ceil(Math.min(this.sizeBytes, EXPECTED_BYTES_MAX) * SPARE_FACTOR));
    freeBuffer(this.#bytes);
    this.#bytes = EMPTY_BYTES;
    this.#view = NO_VIEW;
    this.definitionLevels = new ByteWriter();
    this.repetitionLevels = new ByteWriter();
    this.nullCount = 0;
    this.sizeBytes = 0;
  }

  /** Must precede the entry of each item of a list. */
  startItem(isFirst: boolean): void {
    this.repetitionLevels.u8(isFirst ? 0 : 1);
  }

  addEmptyList(): void {
    this.repetitionLevels.u8(0);
    this.definitionLevels.u8(0);
    this.nullCount += 1;
  }

  addNull(): void {
    this.definitionLevels.u8(this.#definitionLevel - 1);
    this.nullCount += 1;
  }

  /** Adds a safe integer to a column of 64 bits, without the cost of a bigint. */
  addInteger(value: number): void {
    const at = this.#startValue(8);
    const high = Math.floor(value / 2 ** 32);
    this.#view.setUint32(at, value - high * 2 ** 32, true);
    this.#view.setInt32(at + 4, high, true);
  }

  addBytes(value: Uint8Array | null): void {
    if (value === null) {
      this.addNull();
      return;
    }
    const at = this.#startValue(LENGTH_BYTES + value.length);
    this.#view.setUint32(at, value.length, true);
    this.#bytes.set(value, at + LENGTH_BYTES);
  }

  /** The value must be of the column's type. Text may be given in UTF-8. */
  add(value: ColumnValue | Uint8Array | null): void {
    if (value === null) this.addNull();
    else if (typeof value === "string") this.#addText(value);
    else if (typeof value === "boolean") this.#addBoolean(value);
    else if (typeof value === "number") this.#addNumber(value);
    else if (typeof value === "bigint") this.#addBigInt(value);
    else this.addBytes(value);
  }

  #addText(text: string): void {
    const isCopied = text.length <= SHORT_TEXT_LENGTH && this.#copyAscii(text);
    const sizeBytes = isCopied ? text.length : Buffer.byteLength(text);
    const at = this.#startValue(LENGTH_BYTES + sizeBytes);
    this.#view.setUint32(at, sizeBytes, true);
    if (!isCopied) utf8Encoder.encodeInto(text, this.#bytes.subarray(at + LENGTH_BYTES, this.sizeBytes));
  }

  /** Copies the text to where the next value's bytes belong. Returns false if it is not ASCII. */
  #copyAscii(text: string): boolean {
    this.#reserve(LENGTH_BYTES + text.length);
    const bytes = this.#bytes;
    const start = this.sizeBytes + LENGTH_BYTES;
    for (let at = 0; at < text.length; at++) {
      const code = text.charCodeAt(at);
      if (code > ASCII_MAX) return false;
      bytes[start + at] = code;
    }
    return true;
  }

  #addBoolean(value: boolean): void {
    const at = this.#startValue(1);
    this.#bytes[at] = value ? 1 : 0;
  }

  #addNumber(value: number): void {
    const isDouble = this.leaf.element.type === "DOUBLE";
    const at = this.#startValue(isDouble ? 8 : 4);
    if (isDouble) this.#view.setFloat64(at, value, true);
    else this.#view.setInt32(at, value, true);
  }

  #addBigInt(value: bigint): void {
    const { type, type_length: length } = this.leaf.element;
    if (type === "INT32") {
      this.#addNumber(Number(value));
      return;
    }
    const at = this.#startValue(length ?? 8);
    if (length === undefined) {
      this.#view.setBigInt64(at, value, true);
      return;
    }
    // A long decimal is big-endian two's complement.
    const hex = BigInt.asUintN(8 * length, value).toString(16);
    this.#bytes.set(Uint8Array.fromHex(hex.padStart(2 * length, "0")), at);
  }

  /** Returns where the value belongs. It may replace `#bytes` and `#view`, so call it before reading those. */
  #startValue(sizeBytes: number): number {
    this.#reserve(sizeBytes);
    this.definitionLevels.u8(this.#definitionLevel);
    const at = this.sizeBytes;
    this.sizeBytes += sizeBytes;
    return at;
  }

  #reserve(moreBytes: number): void {
    const neededBytes = this.sizeBytes + moreBytes;
    if (neededBytes > this.#bytes.length) this.#grow(Math.max(neededBytes, 2 * this.#bytes.length, this.#capacityMin));
  }

  #grow(capacity: number): void {
    const buffer = new ArrayBuffer(capacity);
    const bytes = new Uint8Array(buffer);
    bytes.set(this.values);
    freeBuffer(this.#bytes);
    this.#bytes = bytes;
    this.#view = new DataView(buffer);
  }
}
