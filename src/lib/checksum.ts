/**
 * The checksum used by every stored format: XXH3, 64 bits, seed 0
 * (https://github.com/Cyan4973/xxHash/blob/dev/doc/xxhash_spec.md). It detects bit rot and torn writes, not tampering.
 */
export function checksum64(bytes: Uint8Array): bigint {
  return Bun.hash.xxHash3(bytes);
}

/** Size of a stored checksum. */
export const CHECKSUM_BYTES = 8;
