/**
 * The stored format of a WAL segment and of a tombstone, the same in every WAL store.
 *
 * ```
 *  byte  size  field
 *     0     8  checksum64 of the rest: bytes [8, end)
 *     8     4  magic "PICW"
 *    12     2  version: 1; 2 allows partition counts (`entry.ts`), 3 payload references, 4 create times and Kafka producers,
 *                5 wrapped batches and transactions, 6 gaps, 7 the senders of queues, 8 additional slots and keys of producers.
 *                A segment is written with the highest, a tombstone with 1
 *    14     1  kind: 1 segment, 2 tombstone
 *    15     1  reserved, 0
 *    16     4  node id, signed
 *    20     4  body length in bytes
 *    24     8  node epoch
 *    32     8  number, from 1
 *    40     8  trim point: highest number already trimmable when this was written; 0 if none
 *    48     8  durable number: highest number known durable, with all below it, at that time
 *    56     …  body
 * ```
 *
 * The body of a segment is a sequence of entries, opaque to this file. It is empty in a segment written only to verify
 * that the writer is not fenced. The body of a tombstone is the 12-byte node id and epoch of the registration that wrote
 * it. No sequence of entries has that size, so the stored size alone can rule out a tombstone.
 *
 * The checksum comes first and is verified before any other field is trusted, including the version. A flipped bit
 * therefore always throws `corrupt`, and `incompatible` always means an intact segment from a newer release.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { SEGMENT_BYTES_MAX } from "../../domain/limits.ts";
import { ByteReader, type ByteWriter } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { PicoError } from "../../lib/errors.ts";

export const SEGMENT_HEADER_BYTES = 56;
const TOMBSTONE_BODY_BYTES = 12;
/** The exact size of every tombstone. */
export const TOMBSTONE_BYTES = SEGMENT_HEADER_BYTES + TOMBSTONE_BODY_BYTES;

const MAGIC = 0x50494357;
const VERSION_MAX = 8;
const KIND_AT = 14;
const KIND_SEGMENT = 1;
const KIND_TOMBSTONE = 2;
const CHECKED_FROM = 8;

/** The header fields other than kind and length. */
export interface SegmentMarks {
  readonly registration: RegistrationName;
  readonly number: number;
  /** Highest segment number that can be trimmed, or 0 if none. */
  readonly trimPoint: number;
  /** Highest number up to which all segments are known to be durable, or 0 if none. */
  readonly durableNumber: number;
}

export interface DecodedSegment extends SegmentMarks {
  /** Checksum of the stored bytes. Equal checksums identify the same segment. */
  readonly checksum: bigint;
  /** A view of the entries; empty for a tombstone. */
  readonly body: Uint8Array;
  /** The registration that wrote this tombstone. Null for an ordinary segment. */
  readonly tombstoneBy: RegistrationName | null;
}

/** Reserves space for the header at the start of an empty writer. The body follows it. */
export function reserveSegmentHeader(out: ByteWriter): void {
  out.reserve(SEGMENT_HEADER_BYTES);
  out.length += SEGMENT_HEADER_BYTES;
}

/** Fills the reserved header in front of the body that is already in `bytes`. */
export function encodeSegmentHeader(bytes: Uint8Array, marks: SegmentMarks): void {
  writeHeader(bytes, VERSION_MAX, KIND_SEGMENT, marks);
}

/** Encodes the tombstone that `takenBy` writes at `marks.number`. */
export function encodeTombstone(marks: SegmentMarks, takenBy: RegistrationName): Uint8Array {
  const bytes = new Uint8Array(TOMBSTONE_BYTES);
  const view = new DataView(bytes.buffer);
  view.setInt32(SEGMENT_HEADER_BYTES, takenBy.nodeId);
  view.setBigUint64(SEGMENT_HEADER_BYTES + 4, BigInt(takenBy.nodeEpoch));
  writeHeader(bytes, 1, KIND_TOMBSTONE, marks);
  return bytes;
}

/** Whether the bytes are a tombstone. Does not validate them, so use it only on bytes that this process encoded. */
export function isTombstone(bytes: Uint8Array): boolean {
  return bytes.length === TOMBSTONE_BYTES && bytes[KIND_AT] === KIND_TOMBSTONE;
}

/**
 * Validates and decodes a stored segment. Throws `corrupt` if it fails validation or belongs to another registration or
 * number, and `incompatible` if a newer release wrote it.
 */
export function decodeSegment(bytes: Uint8Array, registration: RegistrationName, number: number): DecodedSegment {
  const where = describeSegment(registration, number);
  if (bytes.length < SEGMENT_HEADER_BYTES) throw corrupt(where, number, `${bytes.length} bytes are too few for a header`);
  const reader = new ByteReader(bytes, 0, bytes.length, where);
  const checksum = reader.bigU64();
  if (checksum !== checksum64(bytes.subarray(CHECKED_FROM))) throw corrupt(where, number, "the checksum does not match");
  if (reader.u32() !== MAGIC) throw corrupt(where, number, "not a WAL segment");
  const version = reader.u16();
  if (version === 0 || version > VERSION_MAX) {
    throw new PicoError("incompatible", `${where} has format version ${version}, this program reads up to ${VERSION_MAX}; upgrade PicoMQ`, {
      where,
    });
  }
  const kind = reader.u8();
  if (reader.u8() !== 0) throw corrupt(where, number, "the reserved byte is set");
  const nodeId = reader.i32();
  const bodyBytes = reader.u32();
  const owner: RegistrationName = { nodeId, nodeEpoch: reader.u64() };
  const storedNumber = reader.u64();
  const trimPoint = reader.u64();
  const durableNumber = reader.u64();
  if (bodyBytes !== reader.remaining) throw corrupt(where, number, `the body has ${reader.remaining} bytes instead of ${bodyBytes}`);
  if (!sameRegistration(owner, registration) || storedNumber !== number) {
    throw corrupt(where, number, `it is ${describeSegment(owner, storedNumber)}`);
  }
  if (trimPoint >= number || durableNumber >= number)
    throw corrupt(where, number, "its trim point or durable number is not below its own number");
  const marks = { registration: owner, number, trimPoint, durableNumber, checksum };
  if (kind === KIND_SEGMENT) return { ...marks, body: reader.bytes(bodyBytes), tombstoneBy: null };
  if (kind !== KIND_TOMBSTONE) throw corrupt(where, number, `unknown kind ${kind}`);
  const tombstoneBy = { nodeId: reader.i32(), nodeEpoch: reader.u64() };
  reader.expectEnd();
  return { ...marks, body: bytes.subarray(bytes.length), tombstoneBy };
}

/** Names a segment in messages: `WAL segment 7 of 1@1760000000000`. */
export function describeSegment(registration: RegistrationName, number: number): string {
  return `WAL segment ${number} of ${formatRegistration(registration)}`;
}

function corrupt(where: string, number: number, what: string): PicoError {
  return new PicoError("corrupt", `${where} is corrupt: ${what}`, { where, number });
}

function writeHeader(bytes: Uint8Array, version: number, kind: number, marks: SegmentMarks): void {
  if (bytes.length > SEGMENT_BYTES_MAX) {
    throw new PicoError("payload_too_large", `a WAL segment of ${bytes.length} bytes exceeds the limit of ${SEGMENT_BYTES_MAX} bytes`, {
      limit: SEGMENT_BYTES_MAX,
      size: bytes.length,
    });
  }
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  view.setUint32(8, MAGIC);
  view.setUint16(12, version);
  view.setUint8(KIND_AT, kind);
  view.setUint8(15, 0);
  view.setInt32(16, marks.registration.nodeId);
  view.setUint32(20, bytes.length - SEGMENT_HEADER_BYTES);
  view.setBigUint64(24, BigInt(marks.registration.nodeEpoch));
  view.setBigUint64(32, BigInt(marks.number));
  view.setBigUint64(40, BigInt(marks.trimPoint));
  view.setBigUint64(48, BigInt(marks.durableNumber));
  view.setBigUint64(0, checksum64(bytes.subarray(CHECKED_FROM)));
}
