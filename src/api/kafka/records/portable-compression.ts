/**
 * Our decoders accept more than those of some consumers. A batch is served as it arrived only if it has the plain form that
 * producers' libraries write, because a consumer cannot get past a batch that it fails to decode.
 */
import { undecodable } from "../../../engine/kafka-batch/batch-errors.ts";
import { type BackgroundDecompressor, type Compression, decompress } from "../../../engine/kafka-batch/compression.ts";
import { decompressLz4 } from "../../../engine/kafka-batch/lz4.ts";
import { isPortableSnappy } from "../../../engine/kafka-batch/snappy.ts";
import type { Job } from "../../../lib/async/work-queue.ts";
import { endOfZstdFrame, findZstdFramingProblem, isOneZstdFrame, zstdInputOf } from "../../../lib/encoding/zstd-frame.ts";

const PORTABILITY_CHECKS = { gzip: isOneGzipMember, snappy: isPortableSnappy, zstd: isOneZstdFrame };

export interface SentRecords {
  readonly plain: Uint8Array;
  /** Whether every consumer can decompress them. Call it only if `plain` is not empty. */
  isPortable(): boolean;
}

/** Like `decompress`, for the records that a producer sent. Uncompressed records are not copied. */
export function* decompressSent(
  compression: Compression,
  sent: Uint8Array,
  bytesMax: number,
  background: BackgroundDecompressor | undefined,
  buffer: Uint8Array | undefined,
): Job<SentRecords> {
  if (compression === "none") return { plain: sent, isPortable: () => true };
  if (compression === "lz4") {
    // The decoder knows, which saves a second pass over the blocks.
    const frame = yield* decompressLz4(sent, bytesMax, buffer);
    return { plain: frame.content, isPortable: () => frame.isPortable };
  }
  const plain = yield* decompress(compression, sent, bytesMax, background, buffer);
  if (compression === "zstd") checkLaterZstdFrames(sent);
  return { plain, isPortable: () => PORTABILITY_CHECKS[compression](sent, plain) };
}

/** A single frame may lack its end, because the batch says how many records it has. Whatever follows a whole frame must be whole too. */
function checkLaterZstdFrames(sent: Uint8Array): void {
  const input = zstdInputOf(sent);
  if ((endOfZstdFrame(input, 0) ?? 0) >= sent.length) return;
  const problem = findZstdFramingProblem(input);
  if (problem !== null) throw undecodable("zstd", problem);
}

/** A member ends with the checksum and the length of its own output. */
function isOneGzipMember(input: Uint8Array, output: Uint8Array): boolean {
  const trailer = new DataView(input.buffer, input.byteOffset + input.length - 8, 8);
  return trailer.getUint32(4, true) === output.length && trailer.getUint32(0, true) === Bun.hash.crc32(output);
}
