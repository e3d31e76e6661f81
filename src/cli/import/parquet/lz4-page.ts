/** Decompresses the pages of Parquet's two LZ4 codecs. */
import { decodeLz4Block } from "../../../lib/encoding/lz4-block.ts";

const LENGTH_BYTES = 4;

/** `LZ4_RAW`: the page is one block. */
export function decompressLz4Raw(input: Uint8Array, length: number): Uint8Array {
  if (length === 0) return new Uint8Array(0);
  const decoded = decodeLz4Block(input, length);
  if (decoded?.borrowedBytes.length !== length) throw new Error("an LZ4 block is malformed");
  return decoded.borrowedBytes.slice();
}

/** `LZ4`: Spark and Hive use Hadoop's framing, but fastparquet and old versions of Arrow write one block. */
export function decompressLz4(input: Uint8Array, length: number): Uint8Array {
  return decodeHadoopFrames(input, length) ?? decompressLz4Raw(input, length);
}

/** A frame is its decompressed length, and then blocks, each after its compressed length. Returns null if the page is not in this form. */
function decodeHadoopFrames(input: Uint8Array, length: number): Uint8Array | null {
  const view = new DataView(input.buffer, input.byteOffset, input.length);
  const out = new Uint8Array(length);
  let written = 0;
  let frameEnd = 0;
  for (let at = 0; at < input.length; ) {
    if (at + LENGTH_BYTES > input.length) return null;
    const size = view.getUint32(at);
    at += LENGTH_BYTES;
    if (written === frameEnd) {
      frameEnd += size;
      if (frameEnd > length) return null;
      continue;
    }
    const decoded = at + size > input.length ? null : decodeLz4Block(input.subarray(at, at + size), frameEnd - written);
    if (decoded === null) return null;
    out.set(decoded.borrowedBytes, written);
    written += decoded.borrowedBytes.length;
    at += size;
  }
  return written === length ? out : null;
}
