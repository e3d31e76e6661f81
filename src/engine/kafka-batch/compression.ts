/** Decompresses the records of a batch, up to a limit, without blocking the event loop for long. */
import { promisify } from "node:util";
import { constants, gunzip, gunzipSync, zstdDecompress, zstdDecompressSync } from "node:zlib";
import { type Job, waitFor } from "../../lib/async/work-queue.ts";
import { KIB } from "../../lib/units.ts";
import { expandsTooFar, undecodable } from "./batch-errors.ts";
import { decompressLz4 } from "./lz4.ts";
import { decompressSnappy } from "./snappy.ts";

/** Indexed by the number in a batch's attributes. */
export const COMPRESSIONS = ["none", "gzip", "snappy", "lz4", "zstd"] as const;

export type Compression = (typeof COMPRESSIONS)[number];

/** Their decoders cannot pause. Bun's own functions are faster, but have no limit. */
type ZlibCodec = "gzip" | "zstd";

const BLOCKING = { gzip: gunzipSync, zstd: zstdDecompressSync };
const THREADED = { gzip: promisify(gunzip), zstd: promisify(zstdDecompress) };
/** A zstd frame may lack its end, as long as its records are complete. By default, the decoder would reject it. */
const FINISH_FLUSH = { gzip: constants.Z_FINISH, zstd: constants.ZSTD_e_flush };

/** This much output takes about a millisecond. */
const BLOCKING_BYTES_MAX = 256 * KIB;
/** A typical ratio, by which the output is estimated. */
const EXPANSION = 4;

/** Decompresses on another thread, one batch at a time, so that only one partial output is in memory. */
export class BackgroundDecompressor {
  #last: Promise<unknown> = Promise.resolve();

  run(codec: ZlibCodec, input: Uint8Array, bytesMax: number): Promise<Uint8Array> {
    const output = this.#last.then(() => THREADED[codec](input, optionsOf(codec, input, bytesMax)));
    const forget = () => {};
    this.#last = output.then(forget, forget);
    return output;
  }
}

/**
 * Returns new memory, or throws `BatchError`. `bytesMax` must be at least 1. A truncated zstd frame gives short output instead of
 * an error, so the caller must check that the records are complete. Without `background`, the job never waits.
 * The output may use `buffer` instead of new memory.
 */
export function* decompress(
  compression: Exclude<Compression, "none">,
  input: Uint8Array,
  bytesMax: number,
  background?: BackgroundDecompressor,
  buffer?: Uint8Array,
): Job<Uint8Array> {
  if (compression === "snappy") return yield* decompressSnappy(input, bytesMax);
  if (compression === "lz4") return (yield* decompressLz4(input, bytesMax, buffer)).content;
  try {
    const output =
      background === undefined || bytesMax <= BLOCKING_BYTES_MAX
        ? BLOCKING[compression](input, optionsOf(compression, input, bytesMax))
        : (decompressIfSmall(compression, input) ?? (yield* waitFor(background.run(compression, input, bytesMax))));
    return new Uint8Array(output.buffer, output.byteOffset, output.length);
  } catch (error) {
    throw isTooLarge(error) ? expandsTooFar(bytesMax) : undecodable(compression, "the data is malformed", error);
  }
}

function decompressIfSmall(codec: ZlibCodec, input: Uint8Array): Uint8Array | null {
  if (input.length * EXPANSION > BLOCKING_BYTES_MAX) return null;
  try {
    return BLOCKING[codec](input, optionsOf(codec, input, BLOCKING_BYTES_MAX));
  } catch (error) {
    if (isTooLarge(error)) return null;
    throw error;
  }
}

function optionsOf(codec: ZlibCodec, input: Uint8Array, bytesMax: number) {
  return {
    maxOutputLength: bytesMax,
    chunkSize: Math.min(16 * KIB + EXPANSION * input.length, 1024 * KIB),
    finishFlush: FINISH_FLUSH[codec],
  };
}

function isTooLarge(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE";
}
