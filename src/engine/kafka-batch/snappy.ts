/** Snappy in both forms that producers send: one raw block, or the framing of Java's xerial library. */
import { snappyUncompressor } from "hysnappy";
import type { Steps } from "../../lib/async/work-queue.ts";
import { concatBytes, EMPTY_BYTES } from "../../lib/bytes.ts";
import { readU32 } from "../records/record-batch-view.ts";
import { expandsTooFar, undecodable } from "./batch-errors.ts";

/** Two int32 versions follow the magic. Then come the blocks, each preceded by its length as an int32. */
const XERIAL_MAGIC = [0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0x00];
const XERIAL_HEADER_BYTES = 16;
/** Each block costs a call into the library. Producers write blocks of 32 KiB, so this allows 512 MiB. */
const XERIAL_BLOCKS_MAX = 16_384;
/** The densest element copies 64 bytes and takes 3. */
const EXPANSION_MAX = 22;

let uncompress: ReturnType<typeof snappyUncompressor> | null = null;

/** Yields after each block. */
export function* decompressSnappy(input: Uint8Array, bytesMax: number): Steps<Uint8Array> {
  const blocks = hasXerialHeader(input, 0) ? xerialBlocks(input) : [input];
  if (blocks.reduce((sum, block) => sum + declaredLength(block), 0) > bytesMax) throw expandsTooFar(bytesMax);
  const parts: Uint8Array[] = [];
  for (const block of blocks) {
    parts.push(decompressBlock(block));
    yield;
  }
  return parts.length > 1 ? concatBytes(parts) : (parts[0] ?? EMPTY_BYTES);
}

/** Whether valid input is one raw block, or one stream whose versions are both 1. */
export function isPortableSnappy(input: Uint8Array): boolean {
  if (!hasXerialHeader(input, 0)) return true;
  const streamBytes = xerialBlocks(input).reduce((sum, block) => sum + 4 + block.length, XERIAL_HEADER_BYTES);
  return streamBytes === input.length && readU32(input, 8) === 1 && readU32(input, 12) === 1;
}

function hasXerialHeader(input: Uint8Array, at: number): boolean {
  return input.length - at >= XERIAL_HEADER_BYTES && XERIAL_MAGIC.every((byte, index) => input[at + index] === byte);
}

function xerialBlocks(input: Uint8Array): Uint8Array[] {
  const blocks: Uint8Array[] = [];
  for (let at = 0; at < input.length; ) {
    // Streams may be concatenated, each with its own header.
    if (hasXerialHeader(input, at)) {
      at += XERIAL_HEADER_BYTES;
      continue;
    }
    const end = at + 4 + readU32(input, at);
    if (end > input.length) throw undecodable("snappy", "a block is truncated");
    if (blocks.length === XERIAL_BLOCKS_MAX) throw undecodable("snappy", `it has more than ${XERIAL_BLOCKS_MAX} blocks`);
    blocks.push(input.subarray(at + 4, end));
    at = end;
  }
  return blocks;
}

/** A block begins with its decompressed length, as a varint. */
function declaredLength(block: Uint8Array): number {
  let length = 0;
  for (let i = 0; i < Math.min(5, block.length); i++) {
    const byte = block[i] ?? 0;
    length += (byte & 0x7f) * 2 ** (7 * i);
    if (byte < 0x80 && length <= block.length * EXPANSION_MAX) return length;
    if (byte < 0x80) break;
  }
  throw undecodable("snappy", "a block declares an impossible length");
}

function decompressBlock(block: Uint8Array): Uint8Array {
  uncompress ??= snappyUncompressor();
  try {
    // The library checks its output against the length in the block, not against this argument, so the two must be equal.
    return uncompress(block, declaredLength(block));
  } catch (error) {
    // A trap leaves the instance's stack pointer wrong.
    if (error instanceof WebAssembly.RuntimeError) uncompress = null;
    throw undecodable("snappy", "a block is malformed", error);
  }
}
