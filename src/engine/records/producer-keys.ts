/**
 * An elastic segment remembers the hashes of the keys that each producer has written, so that a split passes a producer on only to the
 * children that its retries can reach. Otherwise every segment of a topic would hold all of a fleet's devices.
 *
 * The hashes cover all of the producer's requests and epochs, because a delayed copy of an old request must be rejected too. Undefined
 * stands for any hash, and is always safe.
 *
 *     varint count; each: u32 hash
 */
import { PRODUCER_KEYS_MAX } from "../../domain/limits.ts";
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";

export type KeyHashes = readonly number[] | undefined;

/** Returns `known` with the hashes that it lacks, or undefined if they are too many. `added` may have repeats. */
export function joinKeyHashes(known: KeyHashes, added: KeyHashes): KeyHashes {
  if (known === undefined || added === undefined) return undefined;
  let joined = known;
  for (const hash of added) {
    if (joined.includes(hash)) continue;
    if (joined.length >= PRODUCER_KEYS_MAX) return undefined;
    joined = joined.concat(hash);
  }
  return joined;
}

export function encodeKeyHashes(out: ByteWriter, hashes: readonly number[]): void {
  out.varint(hashes.length);
  for (const hash of hashes) out.u32(hash);
}

/** The count is untrusted, but each hash consumes bytes, so the loop ends when the input does. */
export function decodeKeyHashes(reader: ByteReader): number[] {
  const hashes: number[] = [];
  for (let count = reader.varint(); count > 0; count--) hashes.push(reader.u32());
  // The copy has no spare capacity, which would add up over a fleet.
  return hashes.slice();
}
