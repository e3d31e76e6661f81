/** Reads the structure of zstd frames (RFC 8878, section 3.1) without decompressing them. */

const MAGIC = 0xfd2fb528;
/** The lowest four bits are free. */
const SKIPPABLE_MAGIC = 0x184d2a50;
const MAGIC_BYTES = 4;
const SKIPPABLE_SIZE_BYTES = 4;
const DESCRIPTOR_AT = MAGIC_BYTES;
const SINGLE_SEGMENT_FLAG = 0x20;
const CHECKSUM_FLAG = 0x04;
const DICTIONARY_MASK = 0x03;
const CHECKSUM_BYTES = 4;
/** A content size of two bytes counts from here. */
const TWO_BYTE_SIZE_MIN = 256;
const BLOCK_HEADER_BYTES = 3;
const RUN_BLOCK = 1;

/** Bytes in memory or in a file. */
export interface ZstdInput {
  readonly sizeBytes: number;
  /** Reads a little-endian number of up to four bytes. Those beyond the end of the input count as 0. */
  readonly numberAt: (position: number, length: number) => number;
}

/**
 * Returns the position after the frame at `start`, which is beyond the input if that is cut off, or null if no frame starts there. The
 * decoder reports neither a frame that lacks its end nor bytes that follow it.
 */
export function endOfZstdFrame(input: ZstdInput, start: number): number | null {
  const { numberAt } = input;
  if (start + MAGIC_BYTES >= input.sizeBytes) return Number.POSITIVE_INFINITY;
  const magic = numberAt(start, MAGIC_BYTES);
  if ((magic & ~0xf) === SKIPPABLE_MAGIC) {
    return start + MAGIC_BYTES + SKIPPABLE_SIZE_BYTES + numberAt(start + MAGIC_BYTES, SKIPPABLE_SIZE_BYTES);
  }
  if (magic !== MAGIC) return null;
  const descriptor = numberAt(start + DESCRIPTOR_AT, 1);
  const sizeField = sizeFieldOf(descriptor);
  let at = start + sizeField.at + sizeField.length;
  while (at + BLOCK_HEADER_BYTES <= input.sizeBytes) {
    const header = numberAt(at, BLOCK_HEADER_BYTES);
    at += BLOCK_HEADER_BYTES + (((header >> 1) & 3) === RUN_BLOCK ? 1 : header >> 3);
    if (header & 1) return at + (descriptor & CHECKSUM_FLAG ? CHECKSUM_BYTES : 0);
  }
  return Number.POSITIVE_INFINITY;
}

/**
 * Returns why the input is not a sequence of whole frames, or null if it is one. The decoder ignores other data after a frame, and even the
 * first bytes of another.
 */
export function findZstdFramingProblem(input: ZstdInput): string | null {
  for (let at = 0; at < input.sizeBytes; ) {
    const end = endOfZstdFrame(input, at);
    if (end === null) return `other data follows at byte ${at}`;
    if (end > input.sizeBytes) return "unexpected end of file";
    at = end;
  }
  return null;
}

/** Reading it allocates nothing, because a request can have millions of empty blocks. */
export function zstdInputOf(bytes: Uint8Array): ZstdInput {
  return { sizeBytes: bytes.length, numberAt: (position, length) => littleEndian(bytes, position, length) };
}

/** Whether the bytes are exactly one frame, which needs no dictionary. */
export function isOneZstdFrame(bytes: Uint8Array): boolean {
  const input = zstdInputOf(bytes);
  if (input.numberAt(0, MAGIC_BYTES) !== MAGIC || (bytes[DESCRIPTOR_AT] ?? 0) & DICTIONARY_MASK) return false;
  return endOfZstdFrame(input, 0) === bytes.length;
}

/** The size of the content that the bytes declare. Returns null if they declare none, or fail `isOneZstdFrame`. */
export function zstdContentBytes(bytes: Uint8Array): number | null {
  const { at, length } = sizeFieldOf(bytes[DESCRIPTOR_AT] ?? 0);
  if (length === 0 || !isOneZstdFrame(bytes)) return null;
  return littleEndian(bytes, at, length) + (length === 2 ? TWO_BYTE_SIZE_MIN : 0);
}

/** Locates the content size, which ends the header of a frame. */
function sizeFieldOf(descriptor: number): { readonly at: number; readonly length: number } {
  const isSingleSegment = (descriptor & SINGLE_SEGMENT_FLAG) !== 0;
  const windowFieldBytes = isSingleSegment ? 0 : 1;
  const dictionaryFieldBytes = (1 << (descriptor & DICTIONARY_MASK)) >> 1;
  const sizeFlag = descriptor >> 6;
  return {
    at: DESCRIPTOR_AT + 1 + windowFieldBytes + dictionaryFieldBytes,
    length: sizeFlag === 0 ? Number(isSingleSegment) : 1 << sizeFlag,
  };
}

function littleEndian(bytes: Uint8Array, position: number, length: number): number {
  let value = 0;
  for (let at = position + length - 1; at >= position; at--) value = value * 256 + (bytes[at] ?? 0);
  return value;
}
