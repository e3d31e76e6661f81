/** Decompresses the records of a batch, up to a limit. */
import { gunzipSync, zstdDecompressSync } from "node:zlib";
import { KIB } from "../../lib/limits.ts";
import { expandsTooFar, undecodable } from "./decompression-errors.ts";
import { decompressLz4 } from "./lz4.ts";
import { decompressSnappy } from "./snappy.ts";

/** Indexed by the number in a batch's attributes. */
export const COMPRESSIONS = ["none", "gzip", "snappy", "lz4", "zstd"] as const;

export type Compression = (typeof COMPRESSIONS)[number];

/**
 * Returns new memory, or throws `KafkaError`. `bytesMax` must be at least 1. A truncated zstd frame gives short output instead of
 * an error, so the caller must check that the records are complete.
 */
export function decompress(compression: Exclude<Compression, "none">, input: Uint8Array, bytesMax: number): Uint8Array {
  if (compression === "snappy") return decompressSnappy(input, bytesMax);
  if (compression === "lz4") return decompressLz4(input, bytesMax);
  // Bun's own functions are faster, but have no limit, and `Bun.gunzipSync` silently stops after the first member.
  const options = { maxOutputLength: bytesMax, chunkSize: Math.min(16 * KIB + 4 * input.length, 1024 * KIB) };
  try {
    const output = compression === "gzip" ? gunzipSync(input, options) : zstdDecompressSync(input, options);
    return new Uint8Array(output.buffer, output.byteOffset, output.length);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE") throw expandsTooFar(bytesMax);
    throw undecodable(compression, "the data is malformed", error);
  }
}
