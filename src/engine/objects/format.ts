/**
 * The layout of data objects: the records and tail states of many streams, in the order of stream ids.
 *
 *     "PICODATA"       8 bytes, identifies the format to other tools
 *     record blocks    the records, in the order of (stream id, offset)
 *     state blocks     the tail state of each stream that ends in this object
 *     leaves           index entries of the record blocks, then of the state blocks
 *     filter           over the stream ids, level 0 only (`bloom-filter.ts`)
 *     top index        one index entry per leaf: first those of record leaves, then those of state leaves
 *     footer
 *
 * A block holds parts of several streams: the parts, then a directory, then a u32 part count. A directory entry is a u64
 * stream id and the u32 position of its part in the block, in ascending order of id. A part of a record block is a
 * sequence of record batches; a part of a state block is one tail state.
 *
 * An index entry locates the block or leaf that begins at a record position (stream id and offset):
 *
 *     u64 stream id, u64 offset (0 in state blocks), u32 position, u32 length, u64 checksum
 *     from version 4 on:  u32 logical length, u32 count of records (0 for state blocks and leaves)
 *
 * A record block whose logical length differs from its length is compressed: it is stored as one zstd frame, which the checksum
 * covers. A block of the logical length, directory included, results from decompressing it.
 *
 * The footer:
 *
 *     u64  object id
 *     u8   level
 *     u32  count of streams         u64  count of records
 *     u64, u64  first position      u64, u64  last position (stream id, offset)
 *     u32  count of record leaves   u32  count of state leaves
 *     u32  position of the filter   u32  its length   u32  length of the top index
 *     u64  checksum of filter and top index
 *     text cluster id
 *     u16  length of the footer     u16  version      u32  0x5049434f
 *     u64  checksum of the footer's bytes before this one
 *
 * An object has the lowest version that can hold it: 4 if it has a compressed block or a wrapped or sparse batch, 3 if a batch has time flags,
 * 2 if one may have payload references, and otherwise 1.
 *
 * Invariants: every byte that a reader trusts is covered by a checksum that it has already read. The footer covers the
 * filter and top index, the top index covers the leaves, and the leaves cover the blocks. The footer names the object and
 * cluster, so an intact but wrong object is detected, as is a wrong block.
 */
import { ByteReader, type ByteWriter } from "../../lib/bytes.ts";
import { CHECKSUM_BYTES, checksum64 } from "../../lib/checksum.ts";
import { PicoError } from "../../lib/errors.ts";
import type { RecordPosition } from "../../metadata/commands/command.ts";
import { readU32, readU64 } from "../records/record-batch-view.ts";

export const DATA_OBJECT_MAGIC = "PICODATA";
/** The first version with compressed blocks and the longer index entries. */
export const COMPRESSION_VERSION = 4;
const DATA_OBJECT_VERSION_MAX = 4;
const FOOTER_MAGIC = 0x5049434f;

export const DIRECTORY_ENTRY_BYTES = 12;
export const PART_COUNT_BYTES = 4;
const SHORT_INDEX_ENTRY_BYTES = 32;
export const INDEX_ENTRY_BYTES_MAX = 40;
/** Size of the footer length, version, magic and checksum, whose position is the same in every version. */
const FOOTER_END_BYTES = 16;

/** After this many probes, the search of a directory bisects, so unevenly spread ids cost little more. */
const INTERPOLATED_PROBES_MAX = 6;

/** A byte range of an object, and the record position at which it begins. */
export interface IndexEntry extends RecordPosition {
  readonly position: number;
  readonly length: number;
  readonly checksum: bigint;
  /** The length after decompression. */
  readonly logicalLength: number;
  /** The number of offsets in a record block, gaps included, or 0 if the object's version does not tell. */
  readonly recordCount: number;
}

export function isCompressed({ length, logicalLength }: IndexEntry): boolean {
  return logicalLength !== length;
}

/** The number of streams in a decompressed block, or 0 if it is too short to say. */
export function partCountOf(block: Uint8Array): number {
  return block.length < PART_COUNT_BYTES ? 0 : readU32(block, block.length - PART_COUNT_BYTES);
}

export function indexEntryBytes(version: number): number {
  return version < COMPRESSION_VERSION ? SHORT_INDEX_ENTRY_BYTES : INDEX_ENTRY_BYTES_MAX;
}

export interface DataObjectFooter {
  readonly objectId: number;
  readonly level: number;
  readonly streamCount: number;
  readonly recordCount: number;
  readonly first: RecordPosition;
  readonly last: RecordPosition;
  readonly recordLeafCount: number;
  readonly stateLeafCount: number;
  readonly filterPosition: number;
  /** 0: no filter. */
  readonly filterLength: number;
  readonly topLength: number;
  /** Checksum of the filter and top index together. */
  readonly headChecksum: bigint;
  readonly clusterId: string;
  readonly version: number;
}

export function encodeFooter(out: ByteWriter, footer: DataObjectFooter): void {
  const start = out.length;
  out.u64(footer.objectId);
  out.u8(footer.level);
  out.u32(footer.streamCount);
  out.u64(footer.recordCount);
  for (const record of [footer.first, footer.last]) {
    out.u64(record.streamId);
    out.u64(record.offset);
  }
  out.u32(footer.recordLeafCount);
  out.u32(footer.stateLeafCount);
  out.u32(footer.filterPosition);
  out.u32(footer.filterLength);
  out.u32(footer.topLength);
  out.bigU64(footer.headChecksum);
  out.text(footer.clusterId);
  out.u16(out.length - start + FOOTER_END_BYTES);
  out.u16(footer.version);
  out.u32(FOOTER_MAGIC);
  out.bigU64(checksum64(out.buffer.subarray(start, out.length)));
}

/**
 * Decodes the footer at the end of `bytes`. `what` names the object in errors. Throws `corrupt` if validation fails, and
 * `incompatible` for an unsupported version.
 */
export function decodeFooter(bytes: Uint8Array, what: string): { readonly footer: DataObjectFooter; readonly footerLength: number } {
  const reader = new ByteReader(bytes, Math.max(0, bytes.length - FOOTER_END_BYTES), bytes.length, what);
  const footerLength = reader.u16();
  const version = reader.u16();
  const isOurs = reader.u32() === FOOTER_MAGIC && footerLength <= bytes.length && footerLength > FOOTER_END_BYTES;
  const start = bytes.length - footerLength;
  if (!isOurs || reader.bigU64() !== checksum64(bytes.subarray(start, bytes.length - CHECKSUM_BYTES))) {
    throw new PicoError("corrupt", `${what}: the footer is corrupt`, { where: what });
  }
  if (version === 0 || version > DATA_OBJECT_VERSION_MAX) {
    const message = `${what}: a data object of version ${version}, this program reads up to version ${DATA_OBJECT_VERSION_MAX}`;
    throw new PicoError("incompatible", message, { where: what, version });
  }
  const fields = new ByteReader(bytes, start, bytes.length - FOOTER_END_BYTES, what);
  const footer: DataObjectFooter = {
    version,
    objectId: fields.u64(),
    level: fields.u8(),
    streamCount: fields.u32(),
    recordCount: fields.u64(),
    first: { streamId: fields.u64(), offset: fields.u64() },
    last: { streamId: fields.u64(), offset: fields.u64() },
    recordLeafCount: fields.u32(),
    stateLeafCount: fields.u32(),
    filterPosition: fields.u32(),
    filterLength: fields.u32(),
    topLength: fields.u32(),
    headChecksum: fields.bigU64(),
    clusterId: fields.text(),
  };
  fields.expectEnd();
  return { footer, footerLength };
}

/** A zero-copy view of index entries: a leaf, or the record or state half of a top index. */
export class IndexEntries {
  constructor(
    private readonly bytes: Uint8Array,
    private readonly start: number,
    readonly count: number,
    private readonly entryBytes: number,
  ) {}

  static ofLeaf(bytes: Uint8Array, version: number): IndexEntries {
    const entryBytes = indexEntryBytes(version);
    return new IndexEntries(bytes, 0, Math.floor(bytes.length / entryBytes), entryBytes);
  }

  at(index: number): IndexEntry {
    const reader = new ByteReader(this.bytes, this.start + index * this.entryBytes, this.bytes.length, "index entry");
    const streamId = reader.u64();
    const offset = reader.u64();
    const position = reader.u32();
    const length = reader.u32();
    const checksum = reader.bigU64();
    const isShort = this.entryBytes === SHORT_INDEX_ENTRY_BYTES;
    const logicalLength = isShort ? length : reader.u32();
    return { streamId, offset, position, length, checksum, logicalLength, recordCount: isShort ? 0 : reader.u32() };
  }

  /** Returns the index of the last entry at or below the given record position, or -1 if there is none. */
  lastAtOrBelow(streamId: number, offset: number): number {
    let low = 0;
    let high = this.count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const at = this.start + middle * this.entryBytes;
      const middleId = readU64(this.bytes, at);
      const isAbove = middleId > streamId || (middleId === streamId && readU64(this.bytes, at + 8) > offset);
      if (isAbove) high = middle;
      else low = middle + 1;
    }
    return low - 1;
  }
}

export function encodeIndexEntry(out: ByteWriter, entry: IndexEntry, version: number): void {
  out.u64(entry.streamId);
  out.u64(entry.offset);
  out.u32(entry.position);
  out.u32(entry.length);
  out.bigU64(entry.checksum);
  if (version < COMPRESSION_VERSION) return;
  out.u32(entry.logicalLength);
  out.u32(entry.recordCount);
}

/** Finds a stream's part in a block, or returns null if it has none. Throws `corrupt` if the directory is malformed. */
export function findPart(block: Uint8Array, streamId: number, what: string): { readonly start: number; readonly end: number } | null {
  const count = partCountOf(block);
  const directoryStart = block.length - PART_COUNT_BYTES - count * DIRECTORY_ENTRY_BYTES;
  if (count < 1 || directoryStart < 0) throw new PicoError("corrupt", `${what}: a block without a directory`, { where: what });
  const low = findInDirectory(block, directoryStart, count, streamId);
  const entryAt = directoryStart + low * DIRECTORY_ENTRY_BYTES;
  if (low === count || readU64(block, entryAt) !== streamId) return null;
  const start = readU32(block, entryAt + 8);
  const end = low + 1 === count ? directoryStart : readU32(block, entryAt + DIRECTORY_ENTRY_BYTES + 8);
  if (start >= end || end > directoryStart) throw new PicoError("corrupt", `${what}: a block's parts overlap`, { where: what });
  return { start, end };
}

/**
 * Returns the index of the first directory entry at or above `streamId`, or `count`. A directory has up to thousands of entries and
 * is rarely in the processor's cache. Their ids are usually spread evenly, so the first probes interpolate instead of bisecting.
 */
function findInDirectory(block: Uint8Array, start: number, count: number, streamId: number): number {
  let low = 0;
  let high = count - 1;
  let lowId = readU64(block, start);
  let highId = readU64(block, start + high * DIRECTORY_ENTRY_BYTES);
  if (streamId <= lowId) return 0;
  if (streamId > highId) return count;
  for (let probes = 0; high - low > 1 && highId !== streamId; probes++) {
    const share = probes < INTERPOLATED_PROBES_MAX ? (streamId - lowId) / (highId - lowId) : 0.5;
    const middle = Math.min(high - 1, low + Math.ceil(share * (high - low)));
    const middleId = readU64(block, start + middle * DIRECTORY_ENTRY_BYTES);
    if (middleId < streamId) {
      low = middle;
      lowId = middleId;
    } else {
      high = middle;
      highId = middleId;
    }
  }
  return high;
}
