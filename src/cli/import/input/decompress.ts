/** Opens a file for reading, and decompresses it first if it is gzip or zstd. The readers need to go back, so it becomes a temporary file. */
import { pipeline } from "node:stream/promises";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { messageOf } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import { compressionOf, MAGIC_BYTES } from "../../append/compression.ts";
import { InputFile } from "./input-file.ts";
import { InvalidFile } from "./invalid-file.ts";

const CHUNK_BYTES = 256 * KIB;
const ZSTD_MAGIC = 0xfd2fb528;
/** The lowest four bits are free. */
const ZSTD_SKIPPABLE_MAGIC = 0x184d2a50;
const ZSTD_RUN_BLOCK = 1;

/** Throws `InvalidFile`. */
export async function openDecompressed(path: string, signal?: AbortSignal): Promise<InputFile> {
  const file = InputFile.open(path);
  const compression = compressionOf(file.read(0, MAGIC_BYTES));
  if (compression === null) return file;
  using source = file;
  if (compression !== "gzip" && compression !== "zstd") {
    throw new InvalidFile(`the file is compressed with ${compression}; decompress it first`);
  }
  const target = InputFile.temporary();
  try {
    if (compression === "zstd") checkZstdFrames(source);
    const decoder = compression === "gzip" ? createGunzip({ chunkSize: CHUNK_BYTES }) : createZstdDecompress({ chunkSize: CHUNK_BYTES });
    await pipeline(source.chunks(CHUNK_BYTES), decoder, async (chunks: AsyncIterable<Uint8Array>) => {
      for await (const chunk of chunks) {
        signal?.throwIfAborted();
        target.append(chunk);
      }
    });
    return target;
  } catch (error) {
    target[Symbol.dispose]();
    if (error instanceof InvalidFile) throw error;
    throw new InvalidFile(`the ${compression} data cannot be decompressed (${messageOf(error)}); copy or save the file again`, {
      cause: error,
    });
  }
}

/** The runtime's decoder ignores other data after a frame, even the first bytes of another. So this walks the frames (RFC 8878, 3.1). */
function checkZstdFrames(file: InputFile): void {
  let at = 0;
  const take = (count: number): number => {
    const bytes = Buffer.from(file.read(at, count));
    if (bytes.length < count) throw new Error("unexpected end of file");
    at += count;
    return bytes.readUIntLE(0, count);
  };
  while (at < file.sizeBytes) {
    const magic = take(4);
    if ((magic & ~0xf) === ZSTD_SKIPPABLE_MAGIC) {
      const length = take(4);
      at += length;
      continue;
    }
    if (magic !== ZSTD_MAGIC) throw new Error("other data follows a frame");
    const flags = take(1);
    const isSingleSegment = (flags & 0x20) !== 0;
    const windowBytes = isSingleSegment ? 0 : 1;
    const dictionaryBytes = (1 << (flags & 3)) >> 1;
    const contentSizeBytes = flags >> 6 === 0 ? Number(isSingleSegment) : 1 << (flags >> 6);
    at += windowBytes + dictionaryBytes + contentSizeBytes;
    for (let isLast = false; !isLast; ) {
      const header = take(3);
      isLast = (header & 1) === 1;
      at += ((header >> 1) & 3) === ZSTD_RUN_BLOCK ? 1 : header >> 3;
    }
    const hasChecksum = (flags & 4) !== 0;
    if (hasChecksum) at += 4;
  }
  if (at > file.sizeBytes) throw new Error("unexpected end of file");
}
