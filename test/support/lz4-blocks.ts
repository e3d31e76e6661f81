/** Builds LZ4 blocks for tests, valid and damaged. */
import { ByteWriter } from "../../src/lib/bytes.ts";
import type { SeededRandom } from "./seeded-random.ts";

export interface Sequence {
  readonly literals: Uint8Array;
  /** The last sequence of a valid block has none. */
  readonly match?: { readonly distance: number; readonly length: number };
}

const MATCH_BYTES_MIN = 4;
const DISTANCE_MAX = 65_535;
/** Most lengths and distances are small, so that they fall on both sides of the decoder's steps and of the format's thresholds. */
const LENGTH_BOUNDS = [3, 20, 20, 20, 80, 80, 600];
const DISTANCE_BOUNDS = [4, 20, 80, DISTANCE_MAX];

export function encodeBlock(sequences: readonly Sequence[]): Uint8Array {
  const out = new ByteWriter();
  const writeRestOf = (count: number): void => {
    for (let rest = count - 15; rest >= 0; rest -= 255) out.u8(Math.min(rest, 255));
  };
  for (const { literals, match } of sequences) {
    const matchCount = match === undefined ? 0 : match.length - MATCH_BYTES_MIN;
    out.u8((Math.min(literals.length, 15) << 4) | Math.min(matchCount, 15));
    writeRestOf(literals.length);
    out.bytes(literals);
    if (match === undefined) continue;
    out.u8(match.distance & 0xff);
    out.u8(match.distance >> 8);
    writeRestOf(matchCount);
  }
  return out.copy();
}

/** A valid block that decodes to at least `bytesMin`, and to at most 2 KiB more. Its literals are below 128. */
export function randomBlock(random: SeededRandom, bytesMin: number, historyBytes = 0): { block: Uint8Array; length: number } {
  const randomLength = (): number => random.below(random.pick(LENGTH_BOUNDS));
  const randomLiterals = (count: number): Uint8Array => new Uint8Array(count).map(() => random.below(128));
  const sequences: Sequence[] = [];
  let length = 0;
  while (length < bytesMin) {
    const literals = randomLiterals(historyBytes + length === 0 ? 1 + randomLength() : randomLength());
    length += literals.length;
    const reach = Math.min(historyBytes + length, random.pick(DISTANCE_BOUNDS));
    const match = { distance: random.below(8) === 0 ? reach : 1 + random.below(reach), length: MATCH_BYTES_MIN + randomLength() };
    length += match.length;
    sequences.push({ literals, match });
  }
  const last = randomLiterals(randomLength());
  return { block: encodeBlock([...sequences, { literals: last }]), length: length + last.length };
}

/** Returns the block cut short, or with a few bytes changed. It may still be valid. */
export function damage(random: SeededRandom, block: Uint8Array): Uint8Array {
  if (random.below(3) === 0) return block.slice(0, random.below(block.length));
  const copy = block.slice();
  for (let changes = 1 + random.below(3); changes > 0; changes--) {
    copy[random.below(copy.length)] = random.pick([0, 0x0f, 0xf0, 0xff, random.below(256)]);
  }
  return copy;
}
