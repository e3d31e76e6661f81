/** A plain LZ4 compressor. `buildBatch` leaves its blocks uncompressed, which would not run the node's decoder. */
import { lz4Frame } from "../../api/kafka/support/batches.ts";
import { encodeBlock, type Sequence } from "../../support/lz4-blocks.ts";

const BLOCK_BYTES = 65_536;
const MATCH_BYTES_MIN = 4;
/** The format requires a block to end with literals. */
const TAIL_BYTES = 12;

export function compressLz4(bytes: Uint8Array): Uint8Array {
  const blocks: Uint8Array[] = [];
  for (let at = 0; at < bytes.length; at += BLOCK_BYTES) blocks.push(compressBlock(Buffer.from(bytes.subarray(at, at + BLOCK_BYTES))));
  return lz4Frame(blocks);
}

function compressBlock(input: Buffer): Uint8Array {
  const sequences: Sequence[] = [];
  const positions = new Map<number, number>();
  const end = input.length - TAIL_BYTES;
  let literalsStart = 0;
  let at = 0;
  while (at + MATCH_BYTES_MIN <= end) {
    const word = input.readUInt32LE(at);
    const earlier = positions.get(word);
    positions.set(word, at);
    if (earlier === undefined) {
      at++;
      continue;
    }
    let length = MATCH_BYTES_MIN;
    while (at + length < end && input[earlier + length] === input[at + length]) length++;
    sequences.push({ literals: input.subarray(literalsStart, at), match: { distance: at - earlier, length } });
    at += length;
    literalsStart = at;
  }
  return encodeBlock([...sequences, { literals: input.subarray(literalsStart) }]);
}
