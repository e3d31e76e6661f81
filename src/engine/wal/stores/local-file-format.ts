/**
 * The stored format of the files of a local-disk WAL, and their names.
 *
 * A file is a header page followed by frames. Each frame starts on a new 4096-byte page, so a torn write cannot affect
 * another frame. Bytes outside the frames are undefined.
 *
 * ```
 *  header page                            frame
 *  byte  size  field                      byte  size  field
 *     0     8  checksum64 of [8, 48)         0     8  checksum64 of [8, 48)
 *     8     4  magic "PICF"                  8     4  magic "PICR"
 *    12     2  version, 1                   12     2  version, 1
 *    14     2  reserved, 0                  14     2  reserved, 0
 *    16     4  node id, signed              16     4  node id, signed
 *    20     4  reserved, 0                  20     4  segment length in bytes
 *    24     8  node epoch                   24     8  node epoch
 *    32     8  file size when created       32     8  segment number
 *    40     8  salt                         40     8  salt of the file
 *                                           48     …  the segment
 * ```
 *
 * The salt is random and secret. Client data that happens to start a page inside a segment can therefore never pass for a
 * frame, and neither can frames from an earlier use of the file. This makes it safe to scan every page of the file,
 * whatever lies between the frames.
 *
 * A corrupt header page loses nothing, because the first frame, always on the second page, also has the salt. A file is
 * reused only after all its segments are trimmed and a header with a new salt is synced. If that sync tears the header,
 * the first frame reveals at worst some trimmed segments.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../../domain/identity/registration.ts";
import type { WalFile } from "../../../io/storage/file/wal-directory.ts";
import { ByteReader } from "../../../lib/bytes.ts";
import { checksum64 } from "../../../lib/checksum.ts";
import { PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";

export const WAL_PAGE_BYTES = 4096;
export const FRAME_HEADER_BYTES = 48;
const FILE_MAGIC = 0x50494346;
const FRAME_MAGIC = 0x50494352;
const VERSION = 1;
const CHECKED_FROM = 8;
const SCAN_BYTES = MIB;

export type WalFileName =
  | { readonly kind: "frames"; readonly registration: RegistrationName; readonly fileNumber: number }
  | { readonly kind: "tombstone"; readonly registration: RegistrationName; readonly number: number };

/** The location of a segment in its file. */
export interface FrameLocation {
  readonly number: number;
  /** Position of the segment's first byte. */
  readonly position: number;
  readonly length: number;
}

/** `1-1760000000000-3.wal` holds frames; `1-1760000000000-42.end` is the tombstone at number 42. */
export function formatWalFileName(name: WalFileName): string {
  const { nodeId, nodeEpoch } = name.registration;
  return name.kind === "frames" ? `${nodeId}-${nodeEpoch}-${name.fileNumber}.wal` : `${nodeId}-${nodeEpoch}-${name.number}.end`;
}

/** Returns null if the name is not that of a WAL file. */
export function parseWalFileName(text: string): WalFileName | null {
  const match = /^(-?\d+)-(\d+)-(\d+)\.(wal|end)$/.exec(text);
  if (match === null) return null;
  const registration = { nodeId: Number(match[1]), nodeEpoch: Number(match[2]) };
  const last = Number(match[3]);
  const name: WalFileName =
    match[4] === "wal" ? { kind: "frames", registration, fileNumber: last } : { kind: "tombstone", registration, number: last };
  return formatWalFileName(name) === text ? name : null;
}

/** Bytes that a segment of `length` bytes takes in a file, rounded up to whole pages. */
export function frameBytes(length: number): number {
  return Math.ceil((FRAME_HEADER_BYTES + length) / WAL_PAGE_BYTES) * WAL_PAGE_BYTES;
}

export function encodeFileHeader(registration: RegistrationName, sizeBytes: number, salt: bigint): Uint8Array {
  const page = new Uint8Array(WAL_PAGE_BYTES);
  writeFields(page, { magic: FILE_MAGIC, registration, length: 0, number: sizeBytes, salt });
  return page;
}

/** Fills the first `FRAME_HEADER_BYTES` of `header`. */
export function encodeFrameHeader(header: Uint8Array, registration: RegistrationName, number: number, length: number, salt: bigint): void {
  writeFields(header, { magic: FRAME_MAGIC, registration, length, number, salt });
}

/**
 * Returns every frame in file order, without validating the segments in them. Throws `corrupt` if the file's salt is lost,
 * and `incompatible` for a newer format.
 */
export async function scanWalFile(file: WalFile, path: string, registration: RegistrationName): Promise<readonly FrameLocation[]> {
  const frames: FrameLocation[] = [];
  let salt: bigint | null = null;
  const buffer = new Uint8Array(Math.min(SCAN_BYTES, file.sizeBytes));
  for (let from = 0; from < file.sizeBytes; from += SCAN_BYTES) {
    const chunk = await file.read(from, SCAN_BYTES, buffer);
    if (from === 0) {
      salt = findSalt(chunk, path, registration);
      if (salt === null) return frames;
    }
    const view = new DataView(chunk.buffer, chunk.byteOffset, chunk.length);
    for (let at = 0; at + FRAME_HEADER_BYTES <= chunk.length; at += WAL_PAGE_BYTES) {
      if (view.getUint32(at + 8) !== FRAME_MAGIC || view.getBigUint64(at + 40) !== salt) continue;
      const fields = readFields(chunk, at, FRAME_MAGIC, path);
      if (fields === null || !sameRegistration(fields.registration, registration)) continue;
      frames.push({ number: fields.number, position: from + at + FRAME_HEADER_BYTES, length: fields.length });
    }
  }
  return frames;
}

/** Returns the file's current salt, or null if the file was never used. */
function findSalt(chunk: Uint8Array, path: string, registration: RegistrationName): bigint | null {
  const header = readFields(chunk, 0, FILE_MAGIC, path);
  const first = readFields(chunk, WAL_PAGE_BYTES, FRAME_MAGIC, path);
  const fields = header ?? first;
  if (fields === null) {
    // A crash between creating a file and its first sync leaves this; no frame is written before that sync.
    if (chunk.subarray(WAL_PAGE_BYTES, 2 * WAL_PAGE_BYTES).every((byte) => byte === 0)) return null;
    throw new PicoError("corrupt", `${path} is corrupt: neither its header nor its first frame is readable`, { where: path });
  }
  if (!sameRegistration(fields.registration, registration)) {
    throw new PicoError("corrupt", `${path} holds the WAL of ${formatRegistration(fields.registration)}`, { where: path });
  }
  return fields.salt;
}

interface HeaderFields {
  readonly magic: number;
  readonly registration: RegistrationName;
  readonly length: number;
  readonly number: number;
  readonly salt: bigint;
}

/** Returns null unless the bytes are an intact header with this magic number. */
function readFields(bytes: Uint8Array, at: number, magic: number, path: string): HeaderFields | null {
  if (bytes.length - at < FRAME_HEADER_BYTES) return null;
  const reader = new ByteReader(bytes, at, at + FRAME_HEADER_BYTES, path);
  const checksum = reader.bigU64();
  if (checksum !== checksum64(bytes.subarray(at + CHECKED_FROM, at + FRAME_HEADER_BYTES)) || reader.u32() !== magic) return null;
  const version = reader.u16();
  if (version !== VERSION) {
    throw new PicoError("incompatible", `${path} has format version ${version}, this program reads ${VERSION}; upgrade PicoMQ`, {
      where: path,
    });
  }
  if (reader.u16() !== 0) return null;
  const nodeId = reader.i32();
  const length = reader.u32();
  const registration = { nodeId, nodeEpoch: reader.u64() };
  return { magic, registration, length, number: reader.u64(), salt: reader.bigU64() };
}

function writeFields(bytes: Uint8Array, fields: HeaderFields): void {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  view.setUint32(8, fields.magic);
  view.setUint16(12, VERSION);
  view.setUint16(14, 0);
  view.setInt32(16, fields.registration.nodeId);
  view.setUint32(20, fields.length);
  view.setBigUint64(24, BigInt(fields.registration.nodeEpoch));
  view.setBigUint64(32, BigInt(fields.number));
  view.setBigUint64(40, fields.salt);
  view.setBigUint64(0, checksum64(bytes.subarray(CHECKED_FROM, FRAME_HEADER_BYTES)));
}
