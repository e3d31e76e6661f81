/**
 * Decides which records of an append that was routed by key a segment writes, and what producer state a new segment inherits. Pure.
 *
 * A segment sees only some of a producer's requests, so sequences may have gaps, and a producer has one request in flight. The
 * segment remembers the producer's highest (epoch, sequence). After a merge, that request may have been written in only a part of
 * the range, so the segment also remembers where. A retry then writes exactly the records that are missing.
 *
 * A new segment inherits only the producers that may have written in its range (`producer-keys.ts`). No retry of the others can reach it.
 *
 * A queue's sender is never fenced here, because other segments may have stored their parts of its request, and would store them again
 * under another stamp. Each epoch of its id counts as a producer of its own (`displaced-senders.ts`).
 */

import type { HashRange } from "../../../domain/key-hash.ts";
import { PRODUCER_IDLE_MS, PRODUCER_RETRY_MS } from "../../../domain/limits.ts";
import { senderKeyOf } from "../../../engine/records/displaced-senders.ts";
import { PackedRecords } from "../../../engine/records/packed-records.ts";
import { joinKeyHashes, type KeyHashes } from "../../../engine/records/producer-keys.ts";
import { producerSlots } from "../../../engine/records/producer-slots.ts";
import type { AppendPosition, DisplacedSender, ProducerStamp, ProducerState } from "../../../engine/records/tail-state.ts";
import { closedAt, PicoError } from "../../../lib/errors.ts";
import { type ProducerRule, reject, staleEpoch } from "./producer-rule.ts";

export const keyedRule: ProducerRule = (state, { producer, records, routed }) => {
  if (producer === null || routed === undefined) return null;
  const known = producer.isSender === true ? state.sender(producer) : state.producer(producer.producerId);
  if (known === undefined || compareMarks(markOf(producer), known) > 0) return null;
  const { hashes } = routed;
  const error = checkRetry(producer, known);
  if (error !== null) return reject(error);
  const { writtenRanges } = known;
  const isMissing = (hash: number) => writtenRanges?.every(({ lo, hi }) => hash < lo || hash >= hi) === true;
  if (!hashes.some(isMissing)) return { kind: "duplicate", lastSeq: known.lastSeq, positions: known.positions };
  if (state.isClosed) return reject(closedAt(state.nextOffset));
  if (hashes.length === 1 || records instanceof PackedRecords) return { kind: "write" };
  return { kind: "write", records: records.filter((_, at) => isMissing(hashes[at] ?? 0)) };
};

/** Returns null if the request repeats the producer's last one. */
function checkRetry(producer: ProducerStamp, known: ProducerState): PicoError | null {
  const { producerEpoch, seq } = producer;
  if (producerEpoch < known.producerEpoch) return staleEpoch(producerEpoch, known.producerEpoch);
  if (seq < known.lastSeq) {
    const message = `producer sequence ${seq} is stale: ${known.lastSeq} was already accepted. On a topic, send one request at a time per producer id`;
    return new PicoError("stale_sequence", message, { expected: (known.lastSeq + 1n).toString(), received: seq.toString() });
  }
  // A mark without a count was left before the stream had partitions.
  const partitions = known.partitionCount ?? 1;
  if (producer.partitionCount === undefined || producer.partitionCount === partitions) return null;
  const message = `producer sequence ${seq} was first routed over ${partitions} partitions, not ${producer.partitionCount}; retry it with Pico-Partitions: ${partitions}`;
  const other =
    known.partitionCount === undefined ? ". If it is not a retry, this id has appended to one partition directly: use another id" : "";
  return new PicoError("conflict", message + other, { partitions });
}

export interface ParentProducers extends HashRange {
  readonly segmentId: number;
  readonly producers: ReadonlyMap<string, ProducerState>;
  readonly displacedSenders?: readonly DisplacedSender[] | undefined;
}

/**
 * Returns the producers of a new segment with `range`. `parents` are in range order. Returns null if a merge exceeds `slotsMax` even
 * without those that could be evicted at `nowMs`.
 */
export function inheritProducers(
  parents: readonly ParentProducers[],
  range: HashRange,
  nowMs: number,
  slotsMax: number,
): Map<string, ProducerState> | null {
  const inherited = inherit(parents, range, nowMs, highestEpochsOf);
  if (parents.length === 1 || slotsOf(inherited) <= slotsMax) return inherited;
  for (const [producerId, { lastUsedMs }] of inherited) if (nowMs - lastUsedMs >= PRODUCER_IDLE_MS) inherited.delete(producerId);
  return slotsOf(inherited) <= slotsMax ? inherited : null;
}

/** Gives each id to its highest epoch, even a displaced one. The new segment's holder then gets its state from every parent that has one. */
function highestEpochsOf({ producers, displacedSenders = [] }: ParentProducers): ReadonlyMap<string, ProducerState> {
  if (displacedSenders.length === 0) return producers;
  const highest = new Map(producers);
  for (const { producerId, ...state } of displacedSenders) {
    if (state.producerEpoch > (highest.get(producerId)?.producerEpoch ?? -1n)) highest.set(producerId, state);
  }
  return highest;
}

/**
 * Returns the displaced senders of the new segment whose producers are `holders`. They include a sender that holds its id in one parent,
 * if any parent knows a higher epoch of it.
 */
export function inheritDisplacedSenders(
  parents: readonly ParentProducers[],
  range: HashRange,
  nowMs: number,
  holders: ReadonlyMap<string, ProducerState>,
): DisplacedSender[] {
  const inherited = inherit(parents, range, nowMs, ({ producers, displacedSenders = [] }) => {
    const senders = displacedSenders.filter(({ producerId, producerEpoch }) => holders.get(producerId)?.producerEpoch !== producerEpoch);
    for (const [producerId, state] of producers) {
      const losesId = state.positions !== undefined && holders.get(producerId)?.producerEpoch !== state.producerEpoch;
      if (losesId) senders.push({ ...state, producerId, lastUsedMs: Math.max(nowMs, state.lastUsedMs) });
    }
    return new Map(senders.map((sender) => [senderKeyOf(sender), sender]));
  });
  return [...inherited.values()].sort((left, right) => left.lastUsedMs - right.lastUsedMs);
}

/** Combines the states that have the same key in several parents. */
function inherit<State extends ProducerState>(
  parents: readonly ParentProducers[],
  range: HashRange,
  nowMs: number,
  statesOf: (parent: ParentProducers) => ReadonlyMap<string, State>,
): Map<string, State> {
  const inherited = new Map<string, State>();
  for (const parent of parents) {
    const wholeParent = clip([parent], range);
    for (const [key, state] of statesOf(parent)) {
      const keyHashes = hashesIn(state.keyHashes, range);
      if (keyHashes?.length === 0) continue;
      // A split changes nothing for a device with one key. Sharing its state saves a copy of the fleet with each round of splits.
      const isUnchanged = parents.length === 1 && keyHashes === state.keyHashes && state.writtenRanges === undefined;
      if (isUnchanged && state.positions === undefined) {
        inherited.set(key, state);
        continue;
      }
      const writtenRanges = state.writtenRanges === undefined ? wholeParent : clip(state.writtenRanges, range);
      const positions = state.positions && inheritPositions(state.positions, parent, range, nowMs);
      inherited.set(
        key,
        combine(inherited.get(key), { ...state, writtenRanges, ...(keyHashes && { keyHashes }), ...(positions && { positions }) }),
      );
    }
  }
  for (const [key, state] of inherited) {
    const first = state.writtenRanges?.[0];
    if (first?.lo !== range.lo || first.hi !== range.hi) continue;
    const { writtenRanges: _whole, ...rest } = state;
    inherited.set(key, rest as State);
  }
  return inherited;
}

/** Returns the same array if it can, because a fleet has one for each device. */
function hashesIn(hashes: KeyHashes, { lo, hi }: HashRange): KeyHashes {
  const isInside = (hash: number): boolean => hash >= lo && hash < hi;
  return hashes === undefined || hashes.every(isInside) ? hashes : hashes.filter(isInside);
}

/** Leaves out the positions that no retry will ask this segment for, which would otherwise add up with each merge. */
function inheritPositions(
  positions: readonly AppendPosition[],
  { segmentId, lo, hi }: ParentProducers,
  range: HashRange,
  nowMs: number,
): AppendPosition[] {
  return positions
    .map((position) => ({ ...position, ancestor: position.ancestor ?? { segmentId, lo, hi } }))
    .filter(({ ancestor, timestampMs }) => ancestor.lo < range.hi && range.lo < ancestor.hi && nowMs - timestampMs < PRODUCER_RETRY_MS);
}

/** `right` is from the higher range. */
function combine<State extends ProducerState>(left: State | undefined, right: State): State {
  if (left === undefined) return right;
  const { keyHashes: _ofOneParent, ...combined } = combineMarks(left, right);
  const keyHashes = joinKeyHashes(left.keyHashes, right.keyHashes);
  return (keyHashes === undefined ? combined : { ...combined, keyHashes }) as State;
}

function combineMarks<State extends ProducerState>(left: State, right: State): State {
  const order = compareMarks(left, right);
  const lastUsedMs = Math.max(left.lastUsedMs, right.lastUsedMs);
  if (order !== 0) return { ...(order > 0 ? left : right), lastUsedMs };
  const combined = { ...left, lastUsedMs, writtenRanges: coalesce([...(left.writtenRanges ?? []), ...(right.writtenRanges ?? [])]) };
  if (right.positions === undefined) return combined;
  // Both parents may have inherited a position from the same segment.
  const bySegment = new Map([...(left.positions ?? []), ...right.positions].map((position) => [position.ancestor?.segmentId, position]));
  return { ...combined, positions: [...bySegment.values()] };
}

function clip(ranges: readonly HashRange[], bounds: HashRange): HashRange[] {
  return ranges.map(({ lo, hi }) => ({ lo: Math.max(lo, bounds.lo), hi: Math.min(hi, bounds.hi) })).filter(({ lo, hi }) => lo < hi);
}

function coalesce(ascending: readonly HashRange[]): HashRange[] {
  const joined: HashRange[] = [];
  for (const range of ascending) {
    const last = joined.at(-1);
    if (last?.hi === range.lo) joined[joined.length - 1] = { lo: last.lo, hi: range.hi };
    else joined.push(range);
  }
  return joined;
}

/** The slots that a segment's producers need in a merge, if its partner has none of them. */
export function slotsInMerge(producers: ReadonlyMap<string, ProducerState>, nowMs: number): number {
  let slots = 0;
  for (const [producerId, { lastUsedMs, writtenRanges = [] }] of producers) {
    if (nowMs - lastUsedMs < PRODUCER_IDLE_MS) slots += producerSlots([producerId]) + Math.max(0, writtenRanges.length - 1);
  }
  return slots;
}

/** Each range after a producer's first takes a slot of its own. */
function slotsOf(producers: ReadonlyMap<string, ProducerState>): number {
  let slots = producerSlots(producers.keys());
  for (const { writtenRanges = [] } of producers.values()) slots += Math.max(0, writtenRanges.length - 1);
  return slots;
}

type Mark = Pick<ProducerState, "producerEpoch" | "lastSeq">;

function markOf({ producerEpoch, seq }: ProducerStamp): Mark {
  return { producerEpoch, lastSeq: seq };
}

function compareMarks(left: Mark, right: Mark): number {
  return Number(left.producerEpoch === right.producerEpoch ? left.lastSeq - right.lastSeq : left.producerEpoch - right.producerEpoch);
}
