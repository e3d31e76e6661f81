/**
 * Reads the LZ4 frame format. The libraries on npm either have no limit on the output or accept truncated input.
 */

import type { Steps } from "../../lib/async/work-queue.ts";
import { ByteWriter, EMPTY_BYTES } from "../../lib/bytes.ts";
import { decodeLz4Block } from "../../lib/encoding/lz4-block.ts";
import { expandsTooFar, undecodable } from "./batch-errors.ts";

const FRAME_MAGIC = 0x184d2204;
const VERSION_MASK = 0xc0;
const VERSION_1 = 0x40;
const INDEPENDENT_BLOCKS_FLAG = 0x20;
const BLOCK_CHECKSUM_FLAG = 0x10;
const CONTENT_SIZE_FLAG = 0x08;
const CONTENT_CHECKSUM_FLAG = 0x04;
/** A reserved bit, and the bit for a dictionary. */
const UNSUPPORTED_FLAGS = 0x03;
const UNCOMPRESSED_BLOCK_FLAG = 0x80000000;

export interface Lz4Frame {
  readonly content: Uint8Array;
  /** Whether the blocks are independent, which the Java client requires, and end as the LZ4 library requires. */
  readonly isPortable: boolean;
}

/** Yields after each block. The content is the start of `buffer` if that has room, and otherwise new memory. */
export function* decompressLz4(input: Uint8Array, bytesMax: number, buffer?: Uint8Array): Steps<Lz4Frame> {
  const view = new DataView(input.buffer, input.byteOffset, input.length);
  let at = 0;
  const take = (count: number): number => {
    if (count > input.length - at) throw undecodable("lz4", "the frame is truncated");
    at += count;
    return at - count;
  };
  const u32 = (): number => view.getUint32(take(4), true);

  if (u32() !== FRAME_MAGIC) throw undecodable("lz4", "it is not an LZ4 frame");
  const flags = view.getUint8(take(1));
  const sizeCode = view.getUint8(take(1)) >> 4;
  if ((flags & (VERSION_MASK | UNSUPPORTED_FLAGS)) !== VERSION_1 || sizeCode < 4 || sizeCode > 7) {
    throw undecodable("lz4", "the frame has unsupported options");
  }
  const blockBytesMax = 1 << (8 + 2 * sizeCode);
  const contentBytes = flags & CONTENT_SIZE_FLAG ? u32() + u32() * 2 ** 32 : null;
  const headerChecksum = (Bun.hash.xxHash32(input.subarray(4, at)) >>> 8) & 0xff;
  if (view.getUint8(take(1)) !== headerChecksum) throw undecodable("lz4", "the header's checksum does not match");

  const isLinked = !(flags & INDEPENDENT_BLOCKS_FLAG);
  let isPortable = !isLinked;
  const out = new ByteWriter(0);
  if (buffer !== undefined) out.moveTo(buffer);
  for (let word = u32(); word !== 0; word = u32()) {
    const block = input.subarray(take(word & ~UNCOMPRESSED_BLOCK_FLAG), at);
    if (flags & BLOCK_CHECKSUM_FLAG && u32() !== Bun.hash.xxHash32(block)) throw undecodable("lz4", "a block's checksum does not match");
    if (block.length > blockBytesMax) throw undecodable("lz4", "a block is larger than the frame allows");
    if (word >= UNCOMPRESSED_BLOCK_FLAG) {
      out.bytes(block);
    } else {
      const decoded = decodeLz4Block(block, blockBytesMax, isLinked ? out.written() : EMPTY_BYTES);
      if (decoded === null) throw undecodable("lz4", "a block is malformed");
      out.bytes(decoded.borrowedBytes);
      isPortable &&= decoded.hasRegularEnd;
    }
    if (out.length > bytesMax) throw expandsTooFar(bytesMax);
    yield;
  }
  const content = out.written();
  if (flags & CONTENT_CHECKSUM_FLAG && u32() !== Bun.hash.xxHash32(content)) throw undecodable("lz4", "the checksum does not match");
  if (contentBytes !== null && contentBytes !== content.length) throw undecodable("lz4", "the content does not have the declared size");
  if (at < input.length) throw undecodable("lz4", "bytes follow the frame");
  return { content, isPortable };
}
