/** A plain LZ4 compressor. The other tests' batches have uncompressed blocks, which would not run the node's decoder. */
import { lz4Frame } from "../../api/kafka/support/batches.ts";

const BLOCK_BYTES = 65_536;
const MATCH_BYTES_MIN = 4;
/** The format requires a block to end with literals. */
const TAIL_BYTES = 12;
/** The largest length that fits in half of a token. */
const NIBBLE_MAX = 15;

export function compressLz4(bytes: Uint8Array): Uint8Array {
  const blocks: Uint8Array[] = [];
  for (let at = 0; at < bytes.length; at += BLOCK_BYTES) blocks.push(compressBlock(Buffer.from(bytes.subarray(at, at + BLOCK_BYTES))));
  return lz4Frame(blocks);
}

function compressBlock(input: Buffer): Uint8Array {
  const output: number[] = [];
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
    const distance = at - earlier;
    output.push(...sequenceStart(input.subarray(literalsStart, at), length - MATCH_BYTES_MIN));
    output.push(distance & 0xff, distance >> 8, ...extraLengthBytes(length - MATCH_BYTES_MIN));
    at += length;
    literalsStart = at;
  }
  return Uint8Array.from([...output, ...sequenceStart(input.subarray(literalsStart), 0)]);
}

/** The token and the literals. */
function sequenceStart(literals: Uint8Array, matchLength: number): number[] {
  const token = (Math.min(literals.length, NIBBLE_MAX) << 4) | Math.min(matchLength, NIBBLE_MAX);
  return [token, ...extraLengthBytes(literals.length), ...literals];
}

function extraLengthBytes(length: number): number[] {
  const rest = length - NIBBLE_MAX;
  return rest < 0 ? [] : [...new Array<number>(Math.floor(rest / 255)).fill(255), rest % 255];
}
