/**
 * Reads the LZ4 frame format. The libraries on npm either have no limit on the output or accept truncated input.
 *
 * Invariants: a block is decoded only within its own input and the room reserved for it, and a match only copies bytes that
 * were already written.
 */
import { ByteWriter } from "../../lib/bytes.ts";
import type { Steps } from "../../protocol/codec/work-queue.ts";
import { expandsTooFar, undecodable } from "./decompression-errors.ts";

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
const MATCH_BYTES_MIN = 4;
/** One more byte of a match's length adds at most this much output. */
const EXPANSION_MAX = 255;
/** Up to this length, a loop is faster than a call that copies. */
const SHORT_COPY_BYTES = 32;

/** Yields after each block. */
export function* decompressLz4(input: Uint8Array, bytesMax: number): Steps<Uint8Array> {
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

  const out = new ByteWriter(0);
  for (let word = u32(); word !== 0; word = u32()) {
    const block = input.subarray(take(word & ~UNCOMPRESSED_BLOCK_FLAG), at);
    if (flags & BLOCK_CHECKSUM_FLAG && u32() !== Bun.hash.xxHash32(block)) throw undecodable("lz4", "a block's checksum does not match");
    if (block.length > blockBytesMax) throw undecodable("lz4", "a block is larger than the frame allows");
    if (word >= UNCOMPRESSED_BLOCK_FLAG) {
      out.bytes(block);
    } else {
      const room = Math.min(blockBytesMax, block.length * EXPANSION_MAX);
      out.reserve(room);
      out.length = decodeBlock(block, out.buffer, out.length, out.length + room, flags & INDEPENDENT_BLOCKS_FLAG ? out.length : 0);
    }
    if (out.length > bytesMax) throw expandsTooFar(bytesMax);
    yield;
  }
  const content = out.written();
  if (flags & CONTENT_CHECKSUM_FLAG && u32() !== Bun.hash.xxHash32(content)) throw undecodable("lz4", "the checksum does not match");
  if (contentBytes !== null && contentBytes !== content.length) throw undecodable("lz4", "the content does not have the declared size");
  if (at < input.length) throw undecodable("lz4", "bytes follow the frame");
  return content;
}

/** Writes to `out` from `start`, at most up to `limit`, and returns the end. Matches may reach back to `windowStart`. */
function decodeBlock(block: Uint8Array, out: Uint8Array, start: number, limit: number, windowStart: number): number {
  const { length } = block;
  let at = 0;
  let to = start;
  while (at < length) {
    const token = block[at++] ?? 0;
    let literals = token >> 4;
    for (let more = literals === 15; more && at < length; at++) {
      literals += block[at] ?? 0;
      more = block[at] === 255;
    }
    if (literals > length - at || literals > limit - to) break;
    if (literals > SHORT_COPY_BYTES) out.set(block.subarray(at, at + literals), to);
    else for (let i = 0; i < literals; i++) out[to + i] = block[at + i] ?? 0;
    at += literals;
    to += literals;
    // The last sequence has no match.
    if (at === length) return to;

    if (length - at < 2) break;
    const from = to - ((block[at] ?? 0) | ((block[at + 1] ?? 0) << 8));
    at += 2;
    let matched = (token & 15) + MATCH_BYTES_MIN;
    for (let more = (token & 15) === 15; more && at < length; at++) {
      matched += block[at] ?? 0;
      more = block[at] === 255;
    }
    if (from === to || from < windowStart || matched > limit - to) break;
    const end = to + matched;
    if (matched <= SHORT_COPY_BYTES) for (let source = from; to < end; ) out[to++] = out[source++] ?? 0;
    // A match may overlap its own output. Each copy then doubles the repeated part.
    while (to < end) {
      const count = Math.min(to - from, end - to);
      out.copyWithin(to, from, from + count);
      to += count;
    }
  }
  throw undecodable("lz4", "a block is malformed");
}
