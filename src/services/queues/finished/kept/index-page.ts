/**
 * One page of the index of kept jobs. It covers a range of offsets in the stream of those jobs, and has a hash of each name under which a
 * job is looked up: its origin, its id, its SQS `MessageId`, and its first origin if a redrive has moved it. Pure.
 *
 *     version (u8) | stream id (f64) | from (f64) | to (f64) | n hashes (u32) | n offsets, counted from `from` (u16)
 *
 * The hash functions are part of the format.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { type JobOrigin, SQS_ID_HEADER } from "../../../../wire/jobs.ts";
import { firstOriginOf, headerText, sentIdBytesOf } from "../../definitions/record-headers.ts";

const VERSION = 1;
const STREAM_ID_AT = 1;
const FROM_AT = 9;
const TO_AT = 17;
const HEAD_BYTES = 25;
const HASH_BYTES = 4;
const OFFSET_BYTES = 2;

/** The most offsets that a page can cover. */
export const PAGE_OFFSETS_MAX = 2 ** 16;

/** A text counts as its UTF-8. */
export function hashOfId(id: Uint8Array | string): number {
  return Bun.hash.xxHash32(id) | 0;
}

export function hashOfOrigin({ segmentId, offset, timestampMs }: JobOrigin): number {
  return Math.imul(offset | 0, 0x9e3779b1) ^ Math.imul(segmentId, 0x85ebca6b) ^ timestampMs;
}

/** The part of the index that covers the offsets `[from, to)`. */
export interface IndexPage {
  readonly from: number;
  readonly to: number;
  /** Returns the offsets of the jobs that have a name with this hash, lowest first. */
  offsetsOf(hash: number): number[];
}

export class PageBuilder implements IndexPage {
  to: number;
  readonly #hashes: number[] = [];
  /** For each hash, its job's offset, counted from `from`. */
  readonly #distances: number[] = [];

  constructor(readonly from: number) {
    this.to = from;
  }

  /** Adds the job whose kept record has this offset. `sent` is the job's own record. */
  addJob(offset: number, queue: string, origin: JobOrigin, sent: StoredRecord): void {
    this.#add(hashOfOrigin(origin), offset);
    const id = sentIdBytesOf(sent);
    if (id !== null) this.#add(hashOfId(id), offset);
    const sqsId = headerText(sent, SQS_ID_HEADER);
    if (sqsId !== null) this.#add(hashOfId(sqsId), offset);
    const first = firstOriginOf(queue, sent);
    if (first !== null) this.#add(hashOfOrigin(first), offset);
    this.to = offset + 1;
  }

  /** Adds the jobs of another page, which then follow those of this one. */
  addPage(other: PageBuilder): void {
    const shift = this.to - this.from;
    for (const hash of other.#hashes) this.#hashes.push(hash);
    for (const distance of other.#distances) this.#distances.push(shift + distance);
    this.to += other.to - other.from;
  }

  #add(hash: number, offset: number): void {
    this.#hashes.push(hash);
    this.#distances.push(offset - this.from);
  }

  offsetsOf(hash: number): number[] {
    const offsets: number[] = [];
    for (let at = this.#hashes.indexOf(hash); at >= 0; at = this.#hashes.indexOf(hash, at + 1)) {
      offsets.push(this.from + (this.#distances[at] ?? 0));
    }
    return offsets;
  }

  /** `streamId` is that of the stream of kept jobs. */
  encode(streamId: number): Uint8Array {
    const bytes = Buffer.alloc(HEAD_BYTES + this.#hashes.length * (HASH_BYTES + OFFSET_BYTES));
    bytes[0] = VERSION;
    bytes.writeDoubleBE(streamId, STREAM_ID_AT);
    bytes.writeDoubleBE(this.from, FROM_AT);
    let at = bytes.writeDoubleBE(this.to, TO_AT);
    for (const hash of this.#hashes) at = bytes.writeInt32BE(hash, at);
    for (const distance of this.#distances) at = bytes.writeUInt16BE(distance, at);
    return bytes;
  }
}

/** Returns null for a page of a later version, or of another stream than the one with this id. The page shares the body's memory. */
export function decodePage(body: Uint8Array | null, streamId: number): IndexPage | null {
  if (body?.[0] !== VERSION) return null;
  const bytes = Buffer.from(body.buffer, body.byteOffset, body.length);
  if (bytes.readDoubleBE(STREAM_ID_AT) !== streamId) return null;
  const from = bytes.readDoubleBE(FROM_AT);
  const count = (bytes.length - HEAD_BYTES) / (HASH_BYTES + OFFSET_BYTES);
  const hashes = bytes.subarray(HEAD_BYTES, HEAD_BYTES + count * HASH_BYTES);
  const distances = bytes.subarray(HEAD_BYTES + hashes.length);
  return {
    from,
    to: bytes.readDoubleBE(TO_AT),
    offsetsOf(hash) {
      const wanted = Buffer.alloc(HASH_BYTES);
      wanted.writeInt32BE(hash);
      const offsets: number[] = [];
      // A search of the bytes is much faster than a loop, but can also match across two hashes.
      for (let at = hashes.indexOf(wanted); at >= 0; at = hashes.indexOf(wanted, at + 1)) {
        if (at % HASH_BYTES === 0) offsets.push(from + distances.readUInt16BE((at / HASH_BYTES) * OFFSET_BYTES));
      }
      return offsets;
    },
  };
}
