import { describe, expect, test } from "bun:test";
import { PRODUCER_IDLE_MS, PRODUCER_SLOTS_MIN } from "../../../../src/domain/limits.ts";
import type { ProducerState } from "../../../../src/engine/records/tail-state.ts";
import { decideAppend } from "../../../../src/services/streams/sessions/append-decision.ts";
import { inheritProducers } from "../../../../src/services/streams/sessions/keyed-append.ts";
import type { AppendState } from "../../../../src/services/streams/sessions/producer-rule.ts";
import { record } from "../../../support/test-node.ts";

const mark = (seq: number, more: Partial<ProducerState> = {}): ProducerState => ({
  producerEpoch: 1n,
  lastSeq: BigInt(seq),
  lastUsedMs: 0,
  ...more,
});
const parent = (lo: number, hi: number, state?: ProducerState) => ({
  segmentId: lo,
  lo,
  hi,
  producers: new Map(state === undefined ? [] : [["p", state]]),
});
const RECORDS = [record("low"), record("high")];

function setUp(known: ProducerState | undefined, seq: number, stamp = {}) {
  const state = {
    nextOffset: 0,
    isClosed: false,
    closedBy: null,
    streamSeq: null,
    mimeType: "a",
    producer: () => known,
  } as unknown as AppendState;
  const producer = { producerId: "p", producerEpoch: 1n, seq: BigInt(seq), ...stamp };
  return [state, { name: "s", records: RECORDS, close: false, producer, matchTail: null, streamSeq: null, mimeType: null }] as const;
}

/** The records have the hashes 5 and 15. */
function decide(known: ProducerState | undefined, seq: number, stamp = {}) {
  const [state, request] = setUp(known, seq, stamp);
  const decision = decideAppend(state, { ...request, routed: { streamId: 1, hashes: [5, 15] } });
  return decision.kind === "reject" ? decision.error.code : decision.kind === "write" ? (decision.records ?? RECORDS) : decision.kind;
}

describe("an append by key", () => {
  test("may start anywhere and skip sequences", () => {
    expect([decide(undefined, 9), decide(mark(3), 9), decide(mark(3), 1, { producerEpoch: 2n })]).toEqual([RECORDS, RECORDS, RECORDS]);
  });

  test("is a duplicate only if it repeats the last request", () => {
    expect([decide(mark(3), 3), decide(mark(3), 2), decide(mark(3), 9, { producerEpoch: 0n })]).toEqual([
      "duplicate",
      "stale_sequence",
      "fenced",
    ]);
  });

  test("is never a duplicate of a request that was routed over another number of partitions", () => {
    const known = mark(3, { partitionCount: 4 });
    expect([4, 8].map((partitionCount) => decide(known, 3, { partitionCount }))).toEqual(["duplicate", "conflict"]);
    expect([decide(mark(3), 3, { partitionCount: 2 }), decide(known, 4, { partitionCount: 8 })]).toEqual(["conflict", RECORDS]);
  });

  test("leaves a mark that a direct append to the partition is not mistaken for", () => {
    expect(decideAppend(...setUp(mark(3, { partitionCount: 4 }), 0))).toMatchObject({ kind: "reject", error: { code: "conflict" } });
  });
});

describe("a retry after a reshape", () => {
  const inherit = (parents: ReturnType<typeof parent>[], lo = 0, hi = 20) =>
    inheritProducers(parents, { lo, hi }, 0, PRODUCER_SLOTS_MIN)?.get("p");

  test("writes the half of a batch that one of two merged parents had not written", () => {
    expect(decide(inherit([parent(0, 10, mark(3)), parent(10, 20, mark(2))]), 3)).toEqual(RECORDS.slice(1));
    expect(decide(inherit([parent(0, 10), parent(10, 20, mark(3))]), 3)).toEqual(RECORDS.slice(0, 1));
  });

  test("writes nothing if both had, and the child needs no ranges then", () => {
    expect(inherit([parent(0, 10, mark(3)), parent(10, 20, mark(3))])).toEqual(mark(3));
  });

  test("still writes that half after the merged segment is split elsewhere", () => {
    const merged = inherit([parent(0, 10, mark(3)), parent(10, 30, mark(2))], 0, 30);
    expect(decide(inherit([parent(0, 30, merged)], 0, 20), 3)).toEqual(RECORDS.slice(1));
    expect(inherit([parent(0, 30, merged)], 20, 30)?.writtenRanges).toEqual([]);
  });
});

test("a merge over the producer limit drops only producers that have been idle for a week, or fails", () => {
  const many = (lo: number) => ({
    lo,
    hi: lo + 10,
    producers: new Map(Array.from({ length: PRODUCER_SLOTS_MIN }, (_, at) => [`${lo}-${at}`, mark(0, { lastUsedMs: lo })])),
  });
  const merge = (nowMs: number) => inheritProducers([many(0), many(10)], { lo: 0, hi: 20 }, nowMs, PRODUCER_SLOTS_MIN);
  expect([merge(PRODUCER_IDLE_MS - 1), merge(PRODUCER_IDLE_MS)?.size]).toEqual([null, PRODUCER_SLOTS_MIN]);
});
