/**
 * Works out where each record of a queue sender's request is stored, whichever attempt stored it. The sender makes the references of
 * its jobs from that. Pure.
 *
 * A segment reports only the first offset and the number of the records that it, or an ancestor, has stored. It stored the records in
 * its range that no ancestor had stored yet, in the request's order. An ancestor has a lower id, so each record is in the reported
 * segment with the lowest id that covers its hash.
 */
import { partitionOf } from "../../../domain/key-hash.ts";
import { resultAt } from "../../streams/sessions/sender-rule.ts";
import type { StoredPart } from "../topic-service.ts";

export interface RoutedRequest {
  readonly recordCount: number;
  /** The hash of each record, or a single one that all of them share. */
  readonly hashes: readonly number[];
  /** Null for an elastic topic. */
  readonly partitionCount: number | null;
}

/** Returns null if the positions do not account for exactly these records, for example because an older version stored some. */
export function findSenderParts(
  reported: readonly StoredPart[],
  { recordCount, hashes, partitionCount }: RoutedRequest,
): StoredPart[] | null {
  const bySegment = new Map<number, StoredPart & { readonly indexes: number[] }>();
  for (const part of reported) {
    for (const position of part.result.positions ?? []) {
      const { segmentId, lo, hi } = position.ancestor ?? part;
      bySegment.set(segmentId, { segmentId, lo, hi, result: resultAt(position, part.result), indexes: [] });
    }
  }
  const parts = [...bySegment.values()].sort((left, right) => left.segmentId - right.segmentId);
  for (let index = 0; index < recordCount; index++) {
    const hash = hashes[index] ?? hashes[0] ?? 0;
    const part =
      partitionCount === null ? parts.find(({ lo, hi }) => lo <= hash && hash < hi) : bySegment.get(partitionOf(hash, partitionCount));
    if (part === undefined) return null;
    part.indexes.push(index);
  }
  return parts.every(({ result, indexes }) => result.startOffset === result.nextOffset - indexes.length) ? parts : null;
}
