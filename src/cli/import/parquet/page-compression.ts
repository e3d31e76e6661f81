/** The decompressors of Parquet pages. */
import { brotliDecompressSync, gunzipSync } from "node:zlib";
import type { CompressionCodec, Compressors, PageHeader } from "hyparquet";
import { decompressSnappy } from "../../../engine/kafka-batch/snappy.ts";
import { runInline } from "../../../lib/async/work-queue.ts";
import { MIB } from "../../../lib/units.ts";
import { InvalidFile } from "../input/invalid-file.ts";
import { decompressLz4, decompressLz4Raw } from "./lz4-page.ts";

/** The fast Snappy decoder copies a page into its own memory, both compressed and decompressed, and that memory never shrinks. */
export const FAST_SNAPPY_BYTES_MAX = 16 * MIB;

/** Without an entry, hyparquet decodes Snappy itself, more slowly but in no more memory than the page. */
const FOR_LARGE_PAGES: Compressors = {
  ZSTD: (bytes) => Bun.zstdDecompressSync(bytes),
  GZIP: (bytes) => gunzipSync(bytes),
  BROTLI: (bytes) => brotliDecompressSync(bytes),
  LZ4: decompressLz4,
  LZ4_RAW: decompressLz4Raw,
};
const FOR_USUAL_PAGES: Compressors = { ...FOR_LARGE_PAGES, SNAPPY: decompressSnappyPage };

/** Throws `InvalidFile`. */
export function checkCodec(codec: CompressionCodec): void {
  if (codec === "UNCOMPRESSED" || codec in FOR_USUAL_PAGES) return;
  throw new InvalidFile(`the compression ${codec} is not supported; save the file with snappy, zstd, gzip, brotli or lz4`);
}

export function decompressorsFor(header: Pick<PageHeader, "compressed_page_size" | "uncompressed_page_size">): Compressors {
  return header.compressed_page_size + header.uncompressed_page_size <= FAST_SNAPPY_BYTES_MAX ? FOR_USUAL_PAGES : FOR_LARGE_PAGES;
}

function decompressSnappyPage(bytes: Uint8Array, length: number): Uint8Array {
  // An empty page may have no bytes at all, which is not valid Snappy.
  if (length === 0 && bytes.length === 0) return bytes;
  try {
    return runInline(decompressSnappy(bytes, length));
  } catch (error) {
    // The decoder's messages are about Kafka's record batches.
    throw new Error("a page is not valid Snappy", { cause: error });
  }
}
