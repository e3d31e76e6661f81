import { afterEach, beforeEach, expect, test } from "bun:test";
import { STATE_MARK_ROWS, StateMarks } from "../../../src/metadata/membership/divergence-check.ts";
import { decodeLoad, encodeLoad } from "../../../src/metadata/membership/heartbeat-payload.ts";
import type { MetadataState } from "../../../src/metadata/state/state.ts";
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

/** As a flipped bit or a defect of the program would. */
function damage({ log }: TestNode): void {
  const state = log.view as MetadataState;
  const node = state.node(1);
  if (node === null) throw new Error("there is no node 1");
  state.putNode({ ...node, slots: 77 });
}

test("a node whose state is not that of most nodes stops, and the others say which one it was", async () => {
  const [a, b, c] = [await f.node(A), await f.node(B), await f.node(C)];
  await f.clock.advance(5000);
  expect([a, b, c].map(({ log }) => log.figures.differingCount)).toEqual([0, 0, 0]);
  damage(c);
  await a.log.propose(createCommand(1)).outcome;
  await f.clock.advance(5000);
  expect(c.fatal).toMatchObject([{ code: "corrupt" }]);
  expect([a.fatal, b.fatal]).toEqual([[], []]);
  expect([a, b].map(({ log }) => log.figures.differingCount)).toEqual([1, 1]);
});

test("of two nodes nobody can tell which is wrong: both go on, and count the other", async () => {
  const [a, b] = [await f.node(A), await f.node(B)];
  damage(b);
  await a.log.propose(createCommand(1)).outcome;
  await f.clock.advance(5000);
  expect([a.fatal, b.fatal]).toEqual([[], []]);
  expect([a, b].map(({ log }) => log.figures.differingCount)).toEqual([1, 1]);
});

test("nodes mark the same indexes while the log goes on, and where it rests", () => {
  const state = { appliedIndex: 0, hash: () => ({ rowCount: 1, rowSum: BigInt(state.appliedIndex) }) };
  const marks = new StateMarks("a", state);
  for (state.appliedIndex = 1; state.appliedIndex < STATE_MARK_ROWS + 10; state.appliedIndex++) marks.noteApplied();
  expect(marks.newest?.index).toBe(STATE_MARK_ROWS);
  marks.noteTime();
  expect(marks.newest?.index).toBe(STATE_MARK_ROWS);
  marks.noteTime();
  expect(marks.newest?.index).toBe(STATE_MARK_ROWS + 10);
});

test("marks of different indexes are not compared, and half of the nodes are not most", () => {
  const state = { appliedIndex: STATE_MARK_ROWS, hash: () => ({ rowCount: 1, rowSum: 1n }) };
  const marks = new StateMarks("a", state);
  marks.noteApplied();
  const own = marks.newest ?? { index: 0, hash: "" };
  const other = { index: own.index, hash: "other" };
  const verdict = (...told: ({ index: number; hash: string } | null)[]) => {
    const { differing, outvotedAt } = marks.compare(new Map(told.map((mark, at) => [`n${at}`, mark])));
    return [differing.size, outvotedAt];
  };
  expect(verdict({ index: own.index + STATE_MARK_ROWS, hash: "other" }, null)).toEqual([0, null]);
  expect(verdict(own, other)).toEqual([1, null]);
  expect(verdict(other, other, own)).toEqual([2, null]);
  expect(verdict(other, other)).toEqual([2, own.index]);
});

test("what a heartbeat tells is read back, and odd words of other programs are nothing", () => {
  const state = { index: 64, hash: "ff-3" };
  expect(
    decodeLoad(encodeLoad({ isServing: false, takesStreams: false, openStreams: 3, backlogBytes: 7, durableNumber: 9 }, state)),
  ).toEqual({
    isServing: false,
    takesStreams: false,
    openStreams: 3,
    backlogBytes: 7,
    durableNumber: 9,
    state,
  });
  const nothing = { isServing: null, takesStreams: null, openStreams: null, backlogBytes: null, durableNumber: null, state: null };
  for (const text of ["", "{}", "null", "7", '{"isServing":1}', '{"openStreams":-1,"stateIndex":3}', '{"stateHash":"a"}']) {
    expect(decodeLoad(text)).toEqual(nothing);
  }
});
