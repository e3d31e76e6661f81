import { expect, test } from "bun:test";
import { STREAM_IDS_PER_RESERVATION } from "../../../src/domain/limits.ts";
import { checkInvariants } from "../../support/state-invariants.ts";
import { nodeName, registerCommand, resultOf, StateFixture } from "../state-fixture.ts";

const A = nodeName(1);

function fixture(): StateFixture {
  const f = new StateFixture();
  f.run(A, registerCommand(A));
  return f;
}

test("a GC hold lasts until it is replaced or released", () => {
  const f = fixture();
  expect(f.state.gcHeldUntilMs).toBeNull();
  f.run(A, { type: "hold_removal", untilMs: f.atMs + 1000 });
  expect(f.state.gcHeldUntilMs).toBe(f.atMs + 1000);
  f.run(A, { type: "hold_removal", untilMs: f.atMs + 500 });
  expect(f.state.gcHeldUntilMs).toBe(f.atMs + 500);
  f.run(A, { type: "hold_removal", untilMs: null });
  expect(f.state.gcHeldUntilMs).toBeNull();
  checkInvariants(f.state);
});

test("allocation continues from raised ids, and the counters never decrease", () => {
  const f = fixture();
  f.run(A, { type: "raise_ids", nextStreamId: 2 ** 40, nextObjectId: 2 ** 33 });
  f.run(A, { type: "raise_ids", nextStreamId: 5, nextObjectId: 5 });
  expect(f.run(A, { type: "reserve_ids" }).details).toEqual({ firstStreamId: 2 ** 40 });
  expect(f.state.counters.nextStreamId).toBe(2 ** 40 + STREAM_IDS_PER_RESERVATION);
  const prepare = { type: "prepare_objects", randoms: ["00ff00ff00ff00ff"], expiresAtMs: 1 } as const;
  expect(f.run(A, prepare).details).toEqual({ firstObjectId: 2 ** 33 });
  checkInvariants(f.state);
});

test("a build cannot register once the log contains a command version that it does not support", () => {
  const f = fixture();
  f.run(A, { type: "hold_removal", untilMs: null });
  const B = nodeName(2);
  expect(resultOf(f.run(B, registerCommand(B)))).toBe("stale_version");
  expect(resultOf(f.run(B, { ...registerCommand(B), commandVersion: 2 }))).toBe("applied");
});
