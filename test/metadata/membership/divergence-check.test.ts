import { afterEach, beforeEach, expect, test } from "bun:test";
import { DivergenceCheck, STATE_MARK_ROWS } from "../../../src/metadata/membership/divergence-check.ts";
import { decodeLoad, encodeLoad } from "../../../src/metadata/membership/heartbeat-payload.ts";
import type { MetadataState } from "../../../src/metadata/tables/state.ts";
import { A, B, createCommand, LogFixture, type TestNode } from "../log-fixture.ts";
import { nodeName } from "../state-fixture.ts";

const C = nodeName(3, 10);

let f: LogFixture;
beforeEach(() => {
  f = new LogFixture();
});
afterEach(async () => {
  await f.close();
});

/** Corrupts the node's state, as a flipped bit or a bug would. */
function corrupt({ log }: TestNode): void {
  const state = log.view as MetadataState;
  const node = state.node(1);
  if (node === null) throw new Error("there is no node 1");
  state.putNode({ ...node, slots: 77 });
}

test("a node that diverges from the majority stops, and its peers count it as differing", async () => {
  const [a, b, c] = [await f.node(A), await f.node(B), await f.node(C)];
  await f.clock.advance(5000);
  expect([a, b, c].map(({ log }) => log.stats.differingCount)).toEqual([0, 0, 0]);
  corrupt(c);
  await a.log.propose(createCommand(1)).outcome;
  await f.clock.advance(5000);
  expect(c.fatal).toMatchObject([{ code: "corrupt" }]);
  expect([a.fatal, b.fatal]).toEqual([[], []]);
  expect([a, b].map(({ log }) => log.stats.differingCount)).toEqual([1, 1]);
});

test("if two nodes diverge, both keep running and each counts the other as differing", async () => {
  const [a, b] = [await f.node(A), await f.node(B)];
  corrupt(b);
  await a.log.propose(createCommand(1)).outcome;
  await f.clock.advance(5000);
  expect([a.fatal, b.fatal]).toEqual([[], []]);
  expect([a, b].map(({ log }) => log.stats.differingCount)).toEqual([1, 1]);
});

test("marks are recorded at fixed indexes while the log grows, and at the head when it is idle", () => {
  const state = { appliedIndex: 0, hash: () => ({ rowCount: 1, rowSum: BigInt(state.appliedIndex) }) };
  const marks = new DivergenceCheck("a", state);
  for (state.appliedIndex = 1; state.appliedIndex < STATE_MARK_ROWS + 10; state.appliedIndex++) marks.noteApplied();
  expect(marks.newest?.index).toBe(STATE_MARK_ROWS);
  marks.noteTime();
  expect(marks.newest?.index).toBe(STATE_MARK_ROWS);
  marks.noteTime();
  expect(marks.newest?.index).toBe(STATE_MARK_ROWS + 10);
});

test("marks at different indexes are not compared, and half of the nodes is not a majority", () => {
  const state = { appliedIndex: STATE_MARK_ROWS, hash: () => ({ rowCount: 1, rowSum: 1n }) };
  const marks = new DivergenceCheck("a", state);
  marks.noteApplied();
  const own = marks.newest ?? { index: 0, hash: "" };
  const other = { index: own.index, hash: "other" };
  const compare = (...reported: ({ index: number; hash: string } | null)[]) => {
    const { differing, outvotedAt } = marks.compare(new Map(reported.map((mark, at) => [`n${at}`, mark])));
    return [differing.size, outvotedAt];
  };
  expect(compare({ index: own.index + STATE_MARK_ROWS, hash: "other" }, null)).toEqual([0, null]);
  expect(compare(own, other)).toEqual([1, null]);
  expect(compare(other, other, own)).toEqual([2, null]);
  expect(compare(other, other)).toEqual([2, own.index]);
});

test("the heartbeat payload round-trips, and missing or malformed fields decode as null", () => {
  const state = { index: 64, hash: "ff-3" };
  const load = { isServing: false, takesStreams: false, openStreams: 3, backlogBytes: 7, durableNumber: 9 };
  const probes = { isStoreFailing: true, storeWriteCount: 4, contacts: { isReachable: false, reached: ["2@1"], failed: ["3@1"] } };
  const memory = { level: "short", limitBytes: 1024 } as const;
  expect(decodeLoad(encodeLoad({ ...load, ...probes, memory }, state))).toEqual({
    ...load,
    ...probes,
    memory,
    traffic: null,
    kafka: null,
    zone: null,
    presence: null,
    state,
  });
  const nothing = {
    isServing: null,
    takesStreams: null,
    openStreams: null,
    backlogBytes: null,
    durableNumber: null,
    isStoreFailing: null,
    contacts: null,
    memory: null,
    storeWriteCount: null,
    traffic: null,
    kafka: null,
    zone: null,
    presence: null,
    state: null,
  };
  for (const text of ["", "{}", "null", "7", '{"isServing":1}', '{"openStreams":-1,"stateIndex":3}', '{"stateHash":"a"}']) {
    expect(decodeLoad(text)).toEqual(nothing);
  }
  expect(decodeLoad('{"memory":{"level":"other","limitBytes":1}}')).toEqual(nothing);
});
