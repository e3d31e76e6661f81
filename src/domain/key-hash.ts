/** Maps a record's key to a part of a topic. The server and the client share it, and it can never change: stored topics depend on it. */
import { utf8Encoder } from "../lib/bytes.ts";

/** Hashes are the integers from 0 up to, but excluding, this one. */
export const HASH_SPACE = 2 ** 32;

/** The hashes `[lo, hi)`. */
export interface HashRange {
  readonly lo: number;
  readonly hi: number;
}

const SEED = 0x9747b28c;
const MULTIPLIER = 0x5bd1e995;

/** MurmurHash2 with the seed of Kafka's Java client, as an unsigned 32-bit integer. */
export function hashKey(key: Uint8Array): number {
  const { length } = key;
  const wordsEnd = length & ~3;
  let hash = SEED ^ length;
  for (let at = 0; at < wordsEnd; at += 4) {
    const word = (key[at] ?? 0) | ((key[at + 1] ?? 0) << 8) | ((key[at + 2] ?? 0) << 16) | ((key[at + 3] ?? 0) << 24);
    const mixed = Math.imul(word, MULTIPLIER);
    hash = Math.imul(hash, MULTIPLIER) ^ Math.imul(mixed ^ (mixed >>> 24), MULTIPLIER);
  }
  if (length > wordsEnd) {
    for (let at = wordsEnd; at < length; at++) hash ^= (key[at] ?? 0) << (8 * (at - wordsEnd));
    hash = Math.imul(hash, MULTIPLIER);
  }
  hash = Math.imul(hash ^ (hash >>> 13), MULTIPLIER);
  return (hash ^ (hash >>> 15)) >>> 0;
}

/** The hash of all keyless records in a producer's request. A retry gets the same one. */
export function hashKeyless(producerId: string, epoch: bigint | number, seq: bigint | number): number {
  return hashKey(utf8Encoder.encode(`${producerId}/${epoch}/${seq}`));
}

/** The partition of a hash, as Kafka's Java client chooses it. */
export function partitionOf(hash: number, partitionCount: number): number {
  return (hash & 0x7fffffff) % partitionCount;
}

/** Returns the index of the range that holds `hash`. The ranges must be ascending and cover the hash space. */
export function rangeIndexOf(hash: number, ranges: readonly HashRange[]): number {
  let low = 0;
  let high = ranges.length - 1;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (hash < (ranges[middle]?.hi ?? HASH_SPACE)) high = middle;
    else low = middle + 1;
  }
  return low;
}
