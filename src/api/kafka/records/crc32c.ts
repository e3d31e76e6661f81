/** CRC-32C (Castagnoli), which Bun lacks. It processes 16 bytes per step ("slicing by 16"). */

const POLYNOMIAL = 0x82f63b78;
const STEP_BYTES = 16;

/** Entry `256 * n + byte` is the checksum of that byte followed by `n` zero bytes. Filled on first use. */
const TABLE = new Int32Array(STEP_BYTES * 256);

function fillTable(): void {
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ POLYNOMIAL : crc >>> 1;
    TABLE[byte] = crc;
  }
  for (let i = 256; i < TABLE.length; i++) {
    const shorter = TABLE[i - 256] ?? 0;
    TABLE[i] = (shorter >>> 8) ^ (TABLE[shorter & 0xff] ?? 0);
  }
}

/** The contribution of four bytes that are followed by `distance` more in their step. */
function fold(word: number, distance: number): number {
  const base = distance * 256;
  return (
    (TABLE[base + 768 + (word & 0xff)] ?? 0) ^
    (TABLE[base + 512 + ((word >>> 8) & 0xff)] ?? 0) ^
    (TABLE[base + 256 + ((word >>> 16) & 0xff)] ?? 0) ^
    (TABLE[base + (word >>> 24)] ?? 0)
  );
}

/** Returns the checksum as an unsigned integer. */
export function crc32c(bytes: Uint8Array): number {
  if (TABLE[1] === 0) fillTable();
  const { length } = bytes;
  const view = new DataView(bytes.buffer, bytes.byteOffset, length);
  let crc = -1;
  let at = 0;
  for (; at + STEP_BYTES <= length; at += STEP_BYTES) {
    const rest = fold(view.getInt32(at + 4, true), 8) ^ fold(view.getInt32(at + 8, true), 4) ^ fold(view.getInt32(at + 12, true), 0);
    crc = rest ^ fold(crc ^ view.getInt32(at, true), 12);
  }
  for (; at < length; at++) crc = (crc >>> 8) ^ (TABLE[(crc ^ view.getUint8(at)) & 0xff] ?? 0);
  return ~crc >>> 0;
}
