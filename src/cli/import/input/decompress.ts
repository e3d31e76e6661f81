/** Opens a file for reading, and decompresses it first if it is gzip or zstd. The readers need to go back, so it becomes a temporary file. */

import { pipeline } from "node:stream/promises";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { endOfZstdFrame } from "../../../lib/encoding/zstd-frame.ts";
import { messageOf } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import { compressionOf, MAGIC_BYTES } from "../../append/compression.ts";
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
    return target;
  } catch (error) {
    target[Symbol.dispose]();
    if (error instanceof InvalidFile) throw error;
    throw new InvalidFile(`the ${compression} data cannot be decompressed (${messageOf(error)}); copy or save the file again`, {
      cause: error,
    });
  }
}

/** The runtime's decoder ignores other data after a frame, even the first bytes of another. */
function checkZstdFrames(file: InputFile): void {
  for (let at = 0; at < file.sizeBytes; ) {
    const end = endOfZstdFrame(file, at);
    if (end === null) throw new Error("other data follows a frame");
    if (end > file.sizeBytes) throw new Error("unexpected end of file");
    at = end;
  }
}
