/** Compresses and decompresses the record blocks of data objects. A compressed block is one zstd frame. */
import { promisify } from "node:util";
import { zstdDecompress, zstdDecompressSync } from "node:zlib";
import { zstdContentBytes } from "../../lib/encoding/zstd-frame.ts";
import { PicoError } from "../../lib/errors.ts";
import { KIB } from "../../lib/units.ts";
import type { IndexEntry } from "./format.ts";
import { COMPRESSED_BLOCK_BYTES_MAX } from "./limits.ts";

/** Threads enter through this interface, because the order in which they finish cannot be replayed. */
export interface BlockCodec {
  /** The block must stay unchanged until the promise settles. */
  compress(block: Uint8Array): Promise<Uint8Array>;
  /** Rejects if the frame is malformed, or as soon as its output exceeds `bytesMax`. */
  decompress(frame: Uint8Array, bytesMax: number): Promise<Uint8Array>;
}

export type BlockCompressor = Pick<BlockCodec, "compress">;

/** On blocks of JSON, level 3 takes nearly twice as long and saves less than 1 %. */
const COMPRESSION = { level: 1 };
/** Up to this size, handing a block to another thread costs the event loop about as much as decompressing it. */
const BLOCKING_BYTES_MAX = 256 * KIB;
/** The smallest output buffer that zlib accepts. */
const CHUNK_BYTES_MIN = 64;

/** Does all work on the calling thread. */
export const inlineCodec: BlockCodec = {
  compress: async (block) => Bun.zstdCompressSync(block, COMPRESSION),
  async decompress(frame, bytesMax) {
    // Bun's own decompressor takes a third less time. It has no limit, but keeps to the size that a small frame declares.
    const isBounded = bytesMax <= BLOCKING_BYTES_MAX && zstdContentBytes(frame) === bytesMax;
    return isBounded ? Bun.zstdDecompressSync(frame) : zstdDecompressSync(frame, limitTo(bytesMax));
  },
};

const decompressOnThread = promisify(zstdDecompress);

/** Uses the runtime's thread pool. */
export const threadedCodec: BlockCodec = {
  compress: (block) => Bun.zstdCompress(block, COMPRESSION),
  decompress: (frame, bytesMax) =>
    bytesMax <= BLOCKING_BYTES_MAX ? inlineCodec.decompress(frame, bytesMax) : decompressOnThread(frame, limitTo(bytesMax)),
};

/** With one byte to spare, zlib needs no second buffer to find the end. */
function limitTo(bytesMax: number) {
  return { maxOutputLength: bytesMax, chunkSize: Math.max(bytesMax + 1, CHUNK_BYTES_MIN) };
}

/** Returns the contents of a compressed block. Throws `corrupt` unless they have exactly the length that its index entry states. */
export async function decompressBlock(codec: BlockCodec, frame: Uint8Array, entry: IndexEntry, what: string): Promise<Uint8Array> {
  const { logicalLength } = entry;
  const corrupt = (cause?: unknown) =>
    new PicoError("corrupt", `${what}: the block does not decompress to its ${logicalLength} bytes`, { where: what }, cause);
  if (logicalLength < frame.length || logicalLength > COMPRESSED_BLOCK_BYTES_MAX) throw corrupt();
  const block = await codec.decompress(frame, logicalLength).catch((error: unknown) => Promise.reject(corrupt(error)));
  if (block.length !== logicalLength) throw corrupt();
  return new Uint8Array(block.buffer, block.byteOffset, block.length);
}
