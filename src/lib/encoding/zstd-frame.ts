/** Reads the structure of a zstd frame (RFC 8878) without decompressing it. */

const MAGIC = 0xfd2fb528;
const DESCRIPTOR_AT = 4;
const SINGLE_SEGMENT_FLAG = 0x20;
const CHECKSUM_FLAG = 0x04;
const DICTIONARY_MASK = 0x03;
const CHECKSUM_BYTES = 4;
/** A content size of two bytes counts from here. */
const TWO_BYTE_SIZE_MIN = 256;
const BLOCK_HEADER_BYTES = 3;
const RUN_BLOCK = 1;

/**
 * Whether the input is exactly one frame, which needs no dictionary. Walks the blocks, because the decoder reports neither a frame that
 * lacks its end nor bytes that follow it.
 */
export function isOneZstdFrame(input: Uint8Array): boolean {
  const descriptor = input[DESCRIPTOR_AT] ?? 0;
  if (readLittleEndian(input, 0, DESCRIPTOR_AT) !== MAGIC || descriptor & DICTIONARY_MASK) return false;
  const sizeField = sizeFieldOf(descriptor);
  let at = sizeField.at + sizeField.length;
  while (at + BLOCK_HEADER_BYTES <= input.length) {
    const header = readLittleEndian(input, at, BLOCK_HEADER_BYTES);
    at += BLOCK_HEADER_BYTES + (((header >> 1) & 3) === RUN_BLOCK ? 1 : header >> 3);
    if (header & 1) return at + (descriptor & CHECKSUM_FLAG ? CHECKSUM_BYTES : 0) === input.length;
  }
  return false;
}

/** The size of the content that the input declares. Returns null if it declares none, or fails `isOneZstdFrame`. */
export function zstdContentBytes(input: Uint8Array): number | null {
  const { at, length } = sizeFieldOf(input[DESCRIPTOR_AT] ?? 0);
  if (length === 0 || !isOneZstdFrame(input)) return null;
  return readLittleEndian(input, at, length) + (length === 2 ? TWO_BYTE_SIZE_MIN : 0);
}

/** Locates the content size, which ends the header of a frame without a dictionary. */
function sizeFieldOf(descriptor: number): { readonly at: number; readonly length: number } {
  const isSingleSegment = (descriptor & SINGLE_SEGMENT_FLAG) !== 0;
  const windowFieldBytes = isSingleSegment ? 0 : 1;
  const sizeFlag = descriptor >> 6;
  return { at: DESCRIPTOR_AT + 1 + windowFieldBytes, length: sizeFlag === 0 ? Number(isSingleSegment) : 1 << sizeFlag };
}

function readLittleEndian(input: Uint8Array, at: number, length: number): number {
  let value = 0;
  for (let index = length - 1; index >= 0; index--) value = value * 256 + (input[at + index] ?? 0);
  return value;
}
