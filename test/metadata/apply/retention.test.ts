import { expect, test } from "bun:test";
import type { Command } from "../../../src/metadata/commands/command.ts";
import type { Retention, RetentionChange } from "../../../src/metadata/commands/retention.ts";
import { nodeName, PLAIN, resultOf, StateFixture } from "../state-fixture.ts";

const A = nodeName(1);
const B = nodeName(2);
const BOTH: Retention = { ms: 1000, bytes: 500 };

function withStream(retention: Retention = BOTH) {
  const f = new StateFixture();
  const { firstStreamId: streamId } = f.register(A);
  f.register(B);
  f.create(A, streamId, "/a", { ...PLAIN, retention });
  const set = (change: RetentionChange): Command => ({ type: "set_retention", streamId, change });
  const trim = (startOffset: number, olderThanMs: number | null = null): Command => ({
    type: "trim_for_retention",
    streamId,
    startOffset,
    retention,
    olderThanMs,
  });
  return { f, streamId, set, trim };
}

test("a change keeps absent limits and removes null ones, and only the owner may make it", () => {
  const { f, streamId, set } = withStream();
  expect(resultOf(f.run(B, set({ ms: 1 })))).toBe("not_owner");
  f.run(A, set({ ms: 0 }));
  expect(f.stream(streamId).settings.retention).toEqual({ ms: 0, bytes: 500 });
  f.run(A, set({ bytes: null }));
  expect(f.stream(streamId).settings.retention).toEqual({ ms: 0, bytes: null });
  expect([...f.state.streamIdsWithRetention()]).toEqual([streamId]);
  f.run(A, set({ ms: null }));
  expect(f.stream(streamId).settings).toStrictEqual(PLAIN);
  expect([...f.state.streamIdsWithRetention()]).toEqual([]);
});

test("streams that differ only in retention do not share their settings", () => {
  const { f, streamId } = withStream();
  expect(f.create(A, streamId + 1, "/b").settings.retention).toBeUndefined();
  expect(f.create(A, streamId + 2, "/c", { ...PLAIN, retention: { ms: 1000, bytes: null } }).settings.retention?.bytes).toBeNull();
});

test("a trim reports how many records it removed, and never lowers the trim point", () => {
  const { f, streamId, trim } = withStream();
  expect(f.run(A, trim(7))).toEqual({ applied: true, details: { trimmedCount: 7 } });
  expect([...f.state.shrunkStreams()]).toEqual([streamId]);
  expect(f.run(A, trim(5))).toEqual({ applied: true, details: { trimmedCount: 0 } });
  expect(f.stream(streamId).startOffset).toBe(7);
});

test.each<RetentionChange>([{ ms: 2000 }, { bytes: 501 }, { ms: null, bytes: null }])(
  "a trim after the change %j is rejected",
  (change) => {
    const { f, streamId, set, trim } = withStream();
    expect(f.batch(A, [set(change), trim(7), trim(7, f.atMs - 1000)]).map(resultOf)).toEqual(["applied", "not_due", "not_due"]);
    expect(f.stream(streamId).startOffset).toBe(0);
  },
);

test("a trim by age is checked against the time of its row", () => {
  const { f, trim } = withStream({ ms: 1000, bytes: null });
  expect(resultOf(f.run(A, trim(7, f.atMs - 999)))).toBe("not_due");
  expect(resultOf(f.run(A, trim(7)))).toBe("not_due");
  expect(resultOf(f.run(A, trim(7, f.atMs - 1000)))).toBe("applied");
});

test("another node can trim a stream only while it has no owner, and does not acquire it", () => {
  const { f, streamId, trim } = withStream();
  expect(resultOf(f.run(B, trim(7)))).toBe("not_owner");
  f.run(A, { type: "release_stream", streamId, deadlineMs: null, walNumber: 0 });
  expect(resultOf(f.run(B, trim(7)))).toBe("applied");
  expect(f.stream(streamId)).toMatchObject({ startOffset: 7, owner: null });
});

test("a deleted stream that is kept for a fork is neither listed nor trimmed", () => {
  const { f, streamId, trim } = withStream();
  f.fork(A, streamId + 1, streamId);
  f.run(A, { type: "delete_stream", streamId });
  expect([...f.state.streamIdsWithRetention()]).toEqual([]);
  expect(resultOf(f.run(A, trim(7)))).toBe("unknown_stream");
});
