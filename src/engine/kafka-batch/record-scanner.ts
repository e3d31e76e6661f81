/**
 * Walks the uncompressed records of a Kafka batch without allocating. Its fields describe the current record.
 *
 * Invariant: after `next` returns, the key, the value and the headers lie within the record, and the record within the bytes.
 */

import { isUtf8 } from "node:buffer";
import { CLAIMED_SUBJECT_HEADER, isSubjectHeader, SUBJECT_HEADER } from "../../domain/auth/subject-header.ts";
import { RECORD_HEADERS_MAX } from "../../domain/limits.ts";
import { type ByteWriter, utf8Decoder } from "../../lib/bytes.ts";
import { BatchError } from "./batch-errors.ts";

/** Up to this length, a loop is faster than creating a view to copy from. */
const SHORT_COPY_BYTES = 48;
const VARINT_BYTES_MAX = 10;
const LOWER_CASE_BIT = 0x20;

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
  /** False once a record has had something that we tolerate, but that a consumer would misread or reject. */
  isCanonical = true;
  /** True once `measureHeaders` has seen a header that only the server may write. */
  hasSubjectHeader = false;
  #headersStart = 0;
  #index = -1;
  #start = 0;

  constructor(private readonly bytes: Uint8Array) {}

  /** Throws `INVALID_RECORD` unless a well-formed record follows. */
  next(): void {
    this.#index += 1;
    this.#start = this.at;
    if (this.at >= this.bytes.length) throw this.#invalid("it is missing, although the batch counts it");
    const length = this.#varint();
    const end = this.at + length;
    if (length < 0 || end > this.bytes.length) throw this.#invalid(`its length of ${length} bytes does not fit the batch`);
    this.at += 1;
    this.timestampDelta = this.#varint();
    // The server assigns consecutive offsets, whatever the deltas are.
    if (this.#varint() !== this.#index) this.isCanonical = false;
    this.keyLength = this.#length(end);
    this.keyStart = this.#skip(this.keyLength);
    this.valueLength = this.#length(end);
    this.valueStart = this.#skip(this.valueLength);
    this.headerCount = this.#varint();
    this.#headersStart = this.at;
    if (this.headerCount !== 0) this.#skipHeaders(end);
    if (this.at !== end) throw this.#invalid(`its fields do not fill its length of ${length} bytes`);
  }

  /** Makes `next` read the current record again. */
  back(): void {
    this.at = this.#start;
    this.#index -= 1;
  }

  /** Writes the key and the headers as a stored batch has them. Returns their size without framing. Throws if a name is not UTF-8. */
  writeExtras(out: ByteWriter, renamesSubject: boolean): number {
    const end = this.at;
    out.varint(this.keyLength + 1);
    let sizeBytes = this.#copy(out, this.keyStart, this.keyLength);
    out.varint(this.headerCount);
    this.at = this.#headersStart;
    for (let index = 0; index < this.headerCount; index++) {
      const nameLength = this.#length(end);
      const nameStart = this.#skip(nameLength);
      this.#checkName(nameStart, nameStart + nameLength);
      if (renamesSubject && this.#isSubjectName(nameStart, nameLength)) {
        out.text(CLAIMED_SUBJECT_HEADER);
        sizeBytes += CLAIMED_SUBJECT_HEADER.length;
      } else {
        out.varint(nameLength);
        sizeBytes += this.#copy(out, nameStart, nameLength);
      }
      const valueLength = this.#length(end);
      out.varint(valueLength + 1);
      sizeBytes += this.#copy(out, this.#skip(valueLength), valueLength);
    }
    return sizeBytes;
  }

  /** Returns the size of the headers without framing. Throws if a name is not UTF-8. */
  measureHeaders(): number {
    const end = this.at;
    let sizeBytes = 0;
    this.at = this.#headersStart;
    for (let index = 0; index < this.headerCount; index++) {
      const nameLength = this.#length(end);
      const nameStart = this.#skip(nameLength);
      this.#checkName(nameStart, nameStart + nameLength);
      this.hasSubjectHeader ||= this.#isSubjectName(nameStart, nameLength);
      const valueLength = this.#length(end);
      this.#skip(valueLength);
      sizeBytes += nameLength + Math.max(0, valueLength);
    }
    return sizeBytes;
  }

  /** The first letter rules out most names without decoding them. */
  #isSubjectName(start: number, length: number): boolean {
    if (length !== SUBJECT_HEADER.length || ((this.bytes[start] ?? 0) | LOWER_CASE_BIT) !== SUBJECT_HEADER.charCodeAt(0)) return false;
    return isSubjectHeader(utf8Decoder.decode(this.bytes.subarray(start, start + length)));
  }

  #checkName(start: number, end: number): void {
    let at = start;
    while (at < end && (this.bytes[at] ?? 0) < 0x80) at++;
    if (at < end && !isUtf8(this.bytes.subarray(start, end))) throw this.#invalid("a header name is not UTF-8");
  }

  /** Returns how many bytes it copied. */
  #copy(out: ByteWriter, start: number, length: number): number {
    if (length <= 0) return 0;
    const { bytes } = this;
    out.reserve(length);
    const { buffer, length: to } = out;
    if (length > SHORT_COPY_BYTES) buffer.set(bytes.subarray(start, start + length), to);
    else for (let i = 0; i < length; i++) buffer[to + i] = bytes[start + i] ?? 0;
    out.length += length;
    return length;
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
    if (length >= -1) return length;
    this.isCanonical = false;
    return -1;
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
      if (byte === 0) this.isCanonical = false;
      if (byte < 0x80) return low28Bits & 1 ? -magnitude - 1 : magnitude;
    }
    throw this.#invalid(`a varint is longer than ${VARINT_BYTES_MAX} bytes`);
  }

  #invalid(problem: string): BatchError {
    return new BatchError("INVALID_RECORD", `record ${this.#index} of the batch is invalid: ${problem}`);
  }
}
