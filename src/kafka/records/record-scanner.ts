/**
 * Walks the uncompressed records of a Kafka batch without allocating. Its fields describe the current record.
 *
 * Invariant: after `next` returns, the key, the value and the headers lie within the record, and the record within the bytes.
 */
import type { RecordHeader } from "../../engine/records/record.ts";
import { decodeUtf8 } from "../../lib/bytes.ts";
import { RECORD_HEADERS_MAX } from "../../lib/limits.ts";
import { KafkaError } from "../wire/errors.ts";

const NO_HEADERS: readonly RecordHeader[] = [];
const VARINT_BYTES_MAX = 10;

export class RecordScanner {
  /** Position of the next record. */
  at = 0;
  timestampDelta = 0;
  keyStart = 0;
  /** -1 for a null key. */
  keyLength = 0;
  valueStart = 0;
  /** -1 for a null value. */
  valueLength = 0;
  headerCount = 0;
  #headersStart = 0;
  #index = -1;
  /** The header names of the last record that had them. Records of a batch usually repeat these, and decoding is slow. */
  readonly #names: { readonly text: string; readonly start: number; readonly length: number }[] = [];

  constructor(private readonly bytes: Uint8Array) {}

  /** Throws `INVALID_RECORD` unless a well-formed record follows. */
  next(): void {
    this.#index += 1;
    if (this.at >= this.bytes.length) throw this.#invalid("it is missing, although the batch counts it");
    const length = this.#varint();
    const end = this.at + length;
    if (length < 0 || end > this.bytes.length) throw this.#invalid(`its length of ${length} bytes does not fit the batch`);
    this.at += 1;
    this.timestampDelta = this.#varint();
    // The offset delta is not needed, because the server assigns consecutive offsets.
    this.#varint();
    this.keyLength = this.#length(end);
    this.keyStart = this.#skip(this.keyLength);
    this.valueLength = this.#length(end);
    this.valueStart = this.#skip(this.valueLength);
    this.headerCount = this.#varint();
    this.#headersStart = this.at;
    if (this.headerCount !== 0) this.#skipHeaders(end);
    if (this.at !== end) throw this.#invalid(`its fields do not fill its length of ${length} bytes`);
  }

  key(): Uint8Array | null {
    return this.#view(this.keyStart, this.keyLength);
  }

  value(): Uint8Array | null {
    return this.#view(this.valueStart, this.valueLength);
  }

  /** Throws `INVALID_RECORD` if a name is not UTF-8. */
  headers(): readonly RecordHeader[] {
    if (this.headerCount === 0) return NO_HEADERS;
    const end = this.at;
    this.at = this.#headersStart;
    const headers: RecordHeader[] = [];
    for (let index = 0; index < this.headerCount; index++) {
      const name = this.#name(index, this.#length(end));
      const valueLength = this.#length(end);
      headers.push({ name, value: this.#view(this.#skip(valueLength), valueLength) });
    }
    return headers;
  }

  #name(index: number, length: number): string {
    const { bytes } = this;
    const start = this.#skip(length);
    const previous = this.#names[index];
    if (previous?.length === length) {
      let equal = 0;
      while (equal < length && bytes[previous.start + equal] === bytes[start + equal]) equal++;
      if (equal === length) return previous.text;
    }
    const text = decodeUtf8(bytes.subarray(start, start + length));
    if (text === null) throw this.#invalid("a header name is not UTF-8");
    this.#names[index] = { text, start, length };
    return text;
  }

  #skipHeaders(end: number): void {
    if (this.headerCount < 0 || this.headerCount > RECORD_HEADERS_MAX) {
      throw this.#invalid(`it has ${this.headerCount} headers, the limit is ${RECORD_HEADERS_MAX}`);
    }
    for (let i = 0; i < this.headerCount; i++) {
      const nameLength = this.#length(end);
      if (nameLength < 0) throw this.#invalid("a header name is null");
      this.#skip(nameLength);
      this.#skip(this.#length(end));
    }
  }

  #view(start: number, length: number): Uint8Array | null {
    return length < 0 ? null : this.bytes.subarray(start, start + length);
  }

  /** Returns where the skipped bytes begin. */
  #skip(length: number): number {
    const start = this.at;
    if (length > 0) this.at += length;
    return start;
  }

  /** Like Kafka, takes any negative length for null. */
  #length(end: number): number {
    const length = this.#varint();
    if (length > end - this.at) throw this.#invalid(`a field of ${length} bytes does not fit the record`);
    return length < 0 ? -1 : length;
  }

  /** Inexact beyond 2^52, which every caller rejects or ignores. Bytes past the end read as zero, and `next` notices the overrun. */
  #varint(): number {
    const { bytes } = this;
    let zigzag = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = bytes[this.at++] ?? 0;
      zigzag |= (byte & 0x7f) << shift;
      if (byte < 0x80) return (zigzag >>> 1) ^ -(zigzag & 1);
    }
    return this.#longVarint(zigzag);
  }

  #longVarint(low28Bits: number): number {
    let magnitude = low28Bits >>> 1;
    for (let i = 4, scale = 2 ** 27; i < VARINT_BYTES_MAX; i++, scale *= 0x80) {
      const byte = this.bytes[this.at++] ?? 0;
      magnitude += (byte & 0x7f) * scale;
      if (byte < 0x80) return low28Bits & 1 ? -magnitude - 1 : magnitude;
    }
    throw this.#invalid(`a varint is longer than ${VARINT_BYTES_MAX} bytes`);
  }

  #invalid(problem: string): KafkaError {
    return new KafkaError("INVALID_RECORD", `record ${this.#index} of the batch is invalid: ${problem}`);
  }
}
