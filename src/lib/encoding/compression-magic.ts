/** Recognises compressed input by its first bytes. */

export const MAGIC_BYTES = 10;

/** In hexadecimal. Each name is also that of the program that decompresses it with `-dc`. */
const MAGIC = {
  gzip: /^1f8b08/,
  /** A frame, or the skippable one with which pzstd starts. */
  zstd: /^(?:28b52ffd|5.2a4d18)/,
  bzip2: /^425a683.314159265359/,
  xz: /^fd377a585a00/,
  lz4: /^04224d18/,
} as const;

export type Compression = keyof typeof MAGIC;

export function compressionOf(start: Uint8Array): Compression | null {
  const digits = start.subarray(0, MAGIC_BYTES).toHex();
  return (Object.keys(MAGIC) as Compression[]).find((name) => MAGIC[name].test(digits)) ?? null;
}
