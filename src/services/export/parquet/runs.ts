/** Writes small integers in Parquet's hybrid of run lengths and bit packing, which levels and the indexes of a dictionary use. */
import type { ByteWriter } from "../../../lib/bytes.ts";

/** Bits are packed in groups of this many values. A shorter run is not worth its header. */
const GROUP_LENGTH = 8;

/** Returns the bits that the integers up to `valueMax` need. */
export function bitWidthOf(valueMax: number): number {
  return 32 - Math.clz32(valueMax);
}

/** `bitWidth` is 1 to 24. */
export function writeRuns(output: ByteWriter, values: Uint8Array | Int32Array, bitWidth: number): void {
  let packedFrom = 0;
  for (let at = 0; at < values.length; ) {
    const value = values[at] ?? 0;
    let runEnd = at + 1;
    while (runEnd < values.length && values[runEnd] === value) runEnd++;
    if (runEnd - at < GROUP_LENGTH) {
      at += GROUP_LENGTH;
      continue;
    }
    writeGroups(output, values.subarray(packedFrom, at), bitWidth);
    output.varint(2 * (runEnd - at));
    for (let shift = 0; shift < bitWidth; shift += 8) output.u8(value >>> shift);
    at = runEnd;
    packedFrom = runEnd;
  }
  writeGroups(output, values.subarray(packedFrom), bitWidth);
}

function writeGroups(output: ByteWriter, values: Uint8Array | Int32Array, bitWidth: number): void {
  if (values.length === 0) return;
  output.varint(2 * Math.ceil(values.length / GROUP_LENGTH) + 1);
  packBits(output, values, bitWidth);
}

/** Starts with the lowest bit, and fills the last group with zeros. */
export function packBits(output: ByteWriter, values: Uint8Array | Int32Array, bitWidth: number): void {
  const paddedLength = Math.ceil(values.length / GROUP_LENGTH) * GROUP_LENGTH;
  let bits = 0;
  let bitCount = 0;
  for (let at = 0; at < paddedLength; at++) {
    if (at < values.length) bits |= (values[at] ?? 0) << bitCount;
    for (bitCount += bitWidth; bitCount >= 8; bitCount -= 8) {
      output.u8(bits);
      bits >>>= 8;
    }
  }
}
