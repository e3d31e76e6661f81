/** Opens a file for reading, and decompresses it first if it is gzip or zstd. The readers need to go back, so it becomes a temporary file. */

import { pipeline } from "node:stream/promises";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { compressionOf, MAGIC_BYTES } from "../../../lib/encoding/compression-magic.ts";
import { findZstdFramingProblem, zstdInputOf } from "../../../lib/encoding/zstd-frame.ts";
import { messageOf } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import { InputFile, type MakeRoom } from "./input-file.ts";
import { InvalidFile } from "./invalid-file.ts";

const CHUNK_BYTES = 256 * KIB;

/** Throws `InvalidFile`. */
export async function openDecompressed(path: string, signal?: AbortSignal, makeRoom?: MakeRoom): Promise<InputFile> {
  const file = InputFile.open(path);
  const compression = compressionOf(file.read(0, MAGIC_BYTES));
  if (compression === null) return file;
  using source = file;
  if (compression !== "gzip" && compression !== "zstd") {
    throw new InvalidFile(`the file is compressed with ${compression}; decompress it first`);
  }
  const target = InputFile.temporary(makeRoom);
  try {
    if (compression === "zstd") checkZstdFrames(source);
    const decoder = compression === "gzip" ? createGunzip({ chunkSize: CHUNK_BYTES }) : createZstdDecompress({ chunkSize: CHUNK_BYTES });
    await pipeline(source.chunks(CHUNK_BYTES), decoder, async (chunks: AsyncIterable<Uint8Array>) => {
      for await (const chunk of chunks) {
        signal?.throwIfAborted();
        target.append(chunk);
      }
    });
    if (compression === "gzip") checkGzipPadding(source, decoder.bytesWritten);
    return target;
  } catch (error) {
    target[Symbol.dispose]();
    if (error instanceof InvalidFile) throw error;
    throw new InvalidFile(`the ${compression} data cannot be decompressed (${messageOf(error)}); copy or save the file again`, {
      cause: error,
    });
  }
}

function checkZstdFrames(file: InputFile): void {
  const numberAt = (position: number, length: number): number => zstdInputOf(file.read(position, length)).numberAt(0, length);
  const problem = findZstdFramingProblem({ sizeBytes: file.sizeBytes, numberAt });
  if (problem !== null) throw new Error(problem);
}

/** The decoder takes a zero byte after a member for padding, and stops there even if another member follows. */
function checkGzipPadding(file: InputFile, start: number): void {
  for (let position = start; position < file.sizeBytes; position += CHUNK_BYTES) {
    if (file.read(position, CHUNK_BYTES).some((byte) => byte !== 0)) throw new Error(`other data follows at byte ${start}`);
  }
}
