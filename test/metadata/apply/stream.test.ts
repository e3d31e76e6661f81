import { expect, test } from "bun:test";
import type { StreamSettings } from "../../../src/metadata/commands/command.ts";
import { checkInvariants } from "../../support/state-invariants.ts";
import { nodeName, PLAIN, resultOf, START_MS, StateFixture, summaryOf } from "../state-fixture.ts";

const A = nodeName(1);
const B = nodeName(2);
const TTL_10: StreamSettings = { contentType: "text/plain", ttlSeconds: 10n, expiresAtMs: null };

/** Two registered nodes. The first one's stream ids start at 1. */
function pair(): StateFixture & { readonly idsOfB: number } {
  const f = new StateFixture();
  f.register(A);
  const { firstStreamId } = f.register(B);
  return Object.assign(f, { idsOfB: firstStreamId });
}

/** Leaves the streams of `A` unowned, as a crash does. */
function crash(f: StateFixture): void {
  f.run(B, { type: "fence", victim: A });
  f.run(B, { type: "end", victim: A, lastNumber: 0, successor: null });
}

test("the creator owns the stream as soon as it is created", () => {
  const f = pair();
  const entry = f.create(A, 1, "chat/1");
  expect(entry).toMatchObject({ streamEpoch: 1, startOffset: 0, createdAtMs: f.atMs, forkCount: 0, isDeleted: false });
  expect(f.state.ownerOf(entry)?.owner.name).toEqual(A);
  expect(f.state.streamByName("chat/1")).toEqual(entry);
});

test("creating a taken name is rejected with the id of the existing stream", () => {
  const f = pair();
  f.create(A, 1, "a");
  const create = { type: "create_stream", streamId: f.idsOfB, name: "a", settings: PLAIN, isClosed: false, fork: null } as const;
  expect(f.run(B, create)).toEqual({ applied: false, code: "name_taken", details: { streamId: 1, isDeleted: 0 } });
});

test("an id that is taken or reserved by another node is rejected", () => {
  const f = pair();
  f.create(A, 1, "a");
  for (const streamId of [1, f.idsOfB]) {
    const create = { type: "create_stream", streamId, name: "b", settings: PLAIN, isClosed: false, fork: null } as const;
    expect(resultOf(f.run(A, create))).toBe("id_taken");
  }
});

test("a deleted name can be created again with a new id", () => {
  const f = pair();
  f.create(A, 1, "a");
  f.run(A, { type: "delete_stream", streamId: 1 });
  expect(f.state.streamByName("a")).toBeNull();
  expect(f.create(A, 2, "a").streamId).toBe(2);
});

test("only the owner can delete, trim, release or expire a stream", () => {
  const f = pair();
  f.create(A, 1, "a");
  for (const command of [
    { type: "delete_stream", streamId: 1 },
    { type: "trim_stream", streamId: 1, startOffset: 1 },
    { type: "release_stream", streamId: 1, deadlineMs: null, walNumber: 0 },
    { type: "expire_stream", streamId: 1, deadlineMs: 0 },
  ] as const) {
    expect(resultOf(f.run(B, command))).toBe("not_owner");
  }
});

test("a stream cannot be changed between its owner's fence and end", () => {
  const f = pair();
  f.create(A, 1, "a", TTL_10);
  f.run(B, { type: "fence", victim: A });
  const entry = f.stream(1);
  f.atMs += 3_600_000;
  for (const command of [
    { type: "acquire_stream", streamId: 1 },
    { type: "expire_stream", streamId: 1, deadlineMs: 0 },
    { type: "delete_stream", streamId: 1 },
    { type: "start_transfer", streamId: 1, toNodeId: 2, deadlineMs: f.atMs + 1000 },
    { type: "trim_stream", streamId: 1, startOffset: 5 },
  ] as const) {
    expect(resultOf(f.run(B, command))).toBe("owner_in_recovery");
  }
  expect(f.stream(1)).toEqual(entry);
});

test("after the owner ends, another node can acquire the stream with a higher stream epoch", () => {
  const f = pair();
  f.create(A, 1, "a");
  expect(resultOf(f.run(B, { type: "acquire_stream", streamId: 1 }))).toBe("owned");
  crash(f);
  expect(f.run(B, { type: "acquire_stream", streamId: 1 })).toEqual({ applied: true, details: { streamEpoch: 2 } });
  expect(f.run(B, { type: "acquire_stream", streamId: 1 })).toEqual({ applied: true, details: { streamEpoch: 2 } });
});

test("a trim point never decreases", () => {
  const f = pair();
  f.create(A, 1, "a");
  expect(f.run(A, { type: "trim_stream", streamId: 1, startOffset: 5 }).details).toEqual({ startOffset: 5 });
  expect(f.run(A, { type: "trim_stream", streamId: 1, startOffset: 3 }).details).toEqual({ startOffset: 5 });
  expect(f.stream(1).startOffset).toBe(5);
});

test("a release is rejected until the WAL is committed, and then leaves the stream unowned", () => {
  const f = pair();
  f.create(A, 1, "a");
  const release = { type: "release_stream", streamId: 1, deadlineMs: null, walNumber: 3 } as const;
  expect(f.run(A, release)).toEqual({ applied: false, code: "wal_position", details: { committedNumber: 0 } });
  const [objectId = 0] = f.prepare(A, 1);
  f.run(A, { type: "commit", wal: A, from: 0, to: 3, objects: [summaryOf(objectId)], closedStreams: [] });
  expect(resultOf(f.run(A, release))).toBe("applied");
  expect(f.state.ownerOf(f.stream(1))).toBeNull();
});

test("an owned TTL stream expires at the owner's stated deadline and no sooner", () => {
  const f = pair();
  f.create(A, 1, "a", TTL_10);
  f.atMs = START_MS + 15_000;
  expect(resultOf(f.run(A, { type: "expire_stream", streamId: 1, deadlineMs: START_MS + 20_000 }))).toBe("not_due");
  f.atMs = START_MS + 20_000;
  expect(resultOf(f.run(A, { type: "expire_stream", streamId: 1, deadlineMs: START_MS + 20_000 }))).toBe("applied");
  expect(f.state.streamByName("a")).toBeNull();
});

test("a stated deadline earlier than the initial TTL or the stored deadline does not expire a stream", () => {
  const f = pair();
  f.create(A, 1, "a", TTL_10);
  f.atMs = START_MS + 9_999;
  expect(resultOf(f.run(A, { type: "expire_stream", streamId: 1, deadlineMs: 0 }))).toBe("not_due");
  f.run(A, { type: "release_stream", streamId: 1, deadlineMs: START_MS + 30_000, walNumber: 0 });
  f.atMs = START_MS + 29_999;
  expect(resultOf(f.run(A, { type: "expire_stream", streamId: 1, deadlineMs: 0 }))).toBe("not_due");
});

test("a stored deadline never decreases", () => {
  const f = pair();
  f.create(A, 1, "a", TTL_10);
  for (const deadlineMs of [START_MS + 30_000, START_MS + 20_000]) {
    f.run(A, { type: "release_stream", streamId: 1, deadlineMs, walNumber: 0 });
    f.run(A, { type: "acquire_stream", streamId: 1 });
  }
  expect(f.stream(1).deadlineMs).toBe(START_MS + 30_000);
});

test("a stream without TTL or expiry never expires", () => {
  const f = pair();
  f.create(A, 1, "a");
  f.atMs += 1e12;
  expect(resultOf(f.run(A, { type: "expire_stream", streamId: 1, deadlineMs: 0 }))).toBe("not_due");
});

test("an absolute expiry overrides the stated deadline", () => {
  const f = pair();
  f.create(A, 1, "a", { ...PLAIN, expiresAtMs: START_MS + 500 });
  f.atMs = START_MS + 499;
  expect(resultOf(f.run(A, { type: "expire_stream", streamId: 1, deadlineMs: 0 }))).toBe("not_due");
  f.atMs = START_MS + 500;
  expect(resultOf(f.run(A, { type: "expire_stream", streamId: 1, deadlineMs: 0 }))).toBe("applied");
});

test("after its owner crashes, a stream lasts a full TTL from the end and any node can then expire it", () => {
  const f = pair();
  f.create(A, 1, "a", TTL_10);
  f.atMs = START_MS + 60_000;
  crash(f);
  expect(f.state.unownedDeadlineMs(f.stream(1))).toBe(START_MS + 70_000);
  f.atMs = START_MS + 69_999;
  expect(resultOf(f.run(B, { type: "expire_stream", streamId: 1, deadlineMs: 0 }))).toBe("not_due");
  f.atMs = START_MS + 70_000;
  expect(resultOf(f.run(B, { type: "expire_stream", streamId: 1, deadlineMs: 0 }))).toBe("applied");
});

test("an acquire past the deadline removes the stream instead", () => {
  const f = pair();
  f.create(A, 1, "a", TTL_10);
  crash(f);
  f.atMs += 10_000;
  expect(resultOf(f.run(B, { type: "acquire_stream", streamId: 1 }))).toBe("expired");
  expect(f.state.streamByName("a")).toBeNull();
});

test("release and acquire preserve the deadline and never shorten it", () => {
  const f = pair();
  f.create(A, 1, "a", TTL_10);
  f.run(A, { type: "release_stream", streamId: 1, deadlineMs: START_MS + 12_000, walNumber: 0 });
  expect(f.state.unownedDeadlineMs(f.stream(1))).toBe(START_MS + 12_000);
  f.run(B, { type: "acquire_stream", streamId: 1 });
  f.run(B, { type: "release_stream", streamId: 1, deadlineMs: START_MS + 1, walNumber: 0 });
  expect(f.state.unownedDeadlineMs(f.stream(1))).toBe(START_MS + 12_000);
});

test("a successor inherits the deadline that the crash extended", () => {
  const f = pair();
  f.create(A, 1, "a", TTL_10);
  f.atMs = START_MS + 60_000;
  f.run(B, { type: "fence", victim: A });
  f.run(B, { type: "end", victim: A, lastNumber: 0, successor: B });
  f.atMs = START_MS + 69_999;
  expect(resultOf(f.run(B, { type: "expire_stream", streamId: 1, deadlineMs: 0 }))).toBe("not_due");
});

test("the deadline follows the latest end in a chain of successors, even if the database clock jumped back", () => {
  const f = pair();
  const C = nodeName(3);
  f.register(C);
  f.create(A, 1, "a", TTL_10);
  f.atMs = START_MS + 60_000;
  f.run(B, { type: "fence", victim: A });
  f.run(B, { type: "end", victim: A, lastNumber: 0, successor: B });
  f.atMs = START_MS + 20_000;
  f.run(B, { type: "end", victim: B, lastNumber: 0, successor: C });
  f.run(C, { type: "end", victim: C, lastNumber: 0, successor: null });
  expect(f.state.unownedDeadlineMs(f.stream(1))).toBe(START_MS + 70_000);
});

test("a TTL of 2^64-1 seconds never expires", () => {
  const f = pair();
  f.create(A, 1, "a", { ...PLAIN, ttlSeconds: 2n ** 64n - 1n });
  crash(f);
  f.atMs = 8_640_000_000_000_000;
  expect(resultOf(f.run(B, { type: "expire_stream", streamId: 1, deadlineMs: 0 }))).toBe("not_due");
});

test("a fork inherits the source's trim point and is counted only if it is created", () => {
  const f = pair();
  f.create(A, 1, "source");
  f.run(A, { type: "trim_stream", streamId: 1, startOffset: 4 });
  expect(resultOf(f.fork(A, 2, 1, 3))).toBe("fork_source");
  expect(resultOf(f.fork(A, 1, 1, 5))).toBe("id_taken");
  expect(resultOf(f.fork(A, 2, 99, 5))).toBe("fork_source");
  expect(resultOf(f.fork(B, f.idsOfB, 1, 5))).toBe("fork_source");
  expect(f.stream(1).forkCount).toBe(0);
  expect(resultOf(f.fork(A, 2, 1, 5))).toBe("applied");
  expect(resultOf(f.fork(A, 2, 1, 5))).toBe("name_taken");
  expect(f.stream(1).forkCount).toBe(1);
  expect(f.stream(2).startOffset).toBe(4);
  checkInvariants(f.state);
});

test("a deleted source stays hidden, with its name taken, until its last fork is deleted", () => {
  const f = pair();
  f.create(A, 1, "source");
  f.fork(A, 2, 1);
  f.fork(A, 3, 1);
  f.run(A, { type: "delete_stream", streamId: 1 });
  expect(f.state.streamByName("source")).toMatchObject({ isDeleted: true, forkCount: 2 });
  expect(f.state.listStreams("", null, 10).map((entry) => entry.streamId)).toEqual([2, 3]);
  expect(resultOf(f.fork(A, 4, 1))).toBe("fork_source");
  expect(resultOf(f.run(A, { type: "delete_stream", streamId: 1 }))).toBe("unknown_stream");
  const create = { type: "create_stream", streamId: 5, name: "source", settings: PLAIN, isClosed: false, fork: null } as const;
  expect(f.run(A, create).details).toEqual({ streamId: 1, isDeleted: 1 });
  f.run(A, { type: "delete_stream", streamId: 2 });
  expect(f.state.streamById(1)).not.toBeNull();
  f.run(A, { type: "delete_stream", streamId: 3 });
  expect(f.state.streamCount).toBe(0);
  checkInvariants(f.state);
});

test("deleting the last fork removes its chain of deleted sources, up to the first live one", () => {
  const f = pair();
  f.create(A, 1, "root");
  for (let id = 2; id <= 40; id++) f.fork(A, id, id - 1);
  for (let id = 2; id <= 39; id++) f.run(A, { type: "delete_stream", streamId: id });
  expect(f.state.streamCount).toBe(40);
  checkInvariants(f.state);
  f.run(A, { type: "delete_stream", streamId: 40 });
  expect([...f.state.streams()].map((entry) => [entry.streamId, entry.forkCount])).toEqual([[1, 0]]);
});

test("an expired source with forks is retained like a deleted one", () => {
  const f = pair();
  f.create(A, 1, "source", TTL_10);
  f.fork(A, 2, 1);
  f.atMs += 10_000;
  f.run(A, { type: "expire_stream", streamId: 1, deadlineMs: 0 });
  expect(f.stream(1).isDeleted).toBe(true);
});

test("only the target can acquire a stream while its transfer is pending", () => {
  const f = pair();
  const C = nodeName(3);
  f.register(C);
  f.create(A, 1, "a");
  const start = { type: "start_transfer", streamId: 1, toNodeId: 2, deadlineMs: f.atMs + 5000 } as const;
  expect(resultOf(f.run(C, { ...start, toNodeId: 9 }))).toBe("unknown_node");
  expect(resultOf(f.run(C, { ...start, toNodeId: 1 }))).toBe("owned");
  expect(resultOf(f.run(C, start))).toBe("applied");
  expect(resultOf(f.run(C, start))).toBe("transfer_pending");
  f.run(A, { type: "release_stream", streamId: 1, deadlineMs: null, walNumber: 0 });
  expect(resultOf(f.run(C, { type: "acquire_stream", streamId: 1 }))).toBe("transfer_pending");
  expect(resultOf(f.run(C, { type: "finish_transfer", streamId: 1 }))).toBe("transfer_pending");
  expect(resultOf(f.run(B, { type: "acquire_stream", streamId: 1 }))).toBe("applied");
  expect(f.stream(1)).toMatchObject({ transfer: null, streamEpoch: 2 });
  expect(resultOf(f.run(B, { type: "finish_transfer", streamId: 1 }))).toBe("no_transfer");
});

test("a hand-over completes a transfer in one command, and the remaining TTL counts from its row", () => {
  const f = pair();
  f.create(A, 1, "a", TTL_10);
  const handOver = { type: "hand_over_stream", streamId: 1, to: B, remainingMs: 4000, walNumber: 0 } as const;
  expect(resultOf(f.run(A, handOver))).toBe("no_transfer");
  f.run(A, { type: "start_transfer", streamId: 1, toNodeId: 2, deadlineMs: f.atMs + 30_000 });
  expect(resultOf(f.run(B, handOver))).toBe("not_owner");
  expect(resultOf(f.run(A, { ...handOver, walNumber: 1 }))).toBe("wal_position");
  expect(resultOf(f.run(A, { ...handOver, to: nodeName(2, 7) }))).toBe("unknown_registration");
  f.atMs = START_MS + 20_000;
  expect(resultOf(f.run(A, handOver))).toBe("applied");
  expect(f.stream(1)).toMatchObject({ owner: B, streamEpoch: 2, transfer: null, deadlineMs: START_MS + 24_000 });
  checkInvariants(f.state);
});

test("a hand-over never shortens the stored deadline, and is rejected if its target is fenced", () => {
  const f = pair();
  for (const streamId of [1, 2]) {
    f.create(A, streamId, `s${streamId}`, TTL_10);
    f.run(A, { type: "start_transfer", streamId, toNodeId: 2, deadlineMs: f.atMs + 30_000 });
  }
  const handOver = { type: "hand_over_stream", streamId: 1, to: B, remainingMs: 0, walNumber: 0 } as const;
  f.run(A, handOver);
  expect(f.stream(1)).toMatchObject({ owner: B, deadlineMs: START_MS + 10_000 });
  f.run(A, { type: "fence", victim: B });
  expect(resultOf(f.run(A, { ...handOver, streamId: 2 }))).toBe("unknown_registration");
});

test("any node can finish a transfer once its deadline passes or its target is fenced", () => {
  const f = pair();
  const C = nodeName(3);
  f.register(C);
  f.create(A, 1, "a");
  const start = { type: "start_transfer", streamId: 1, toNodeId: 2, deadlineMs: f.atMs + 5000 } as const;
  f.run(C, start);
  f.atMs += 5000;
  expect(resultOf(f.run(C, { type: "finish_transfer", streamId: 1 }))).toBe("applied");
  f.run(C, { ...start, deadlineMs: f.atMs + 5000 });
  f.run(C, { type: "fence", victim: B });
  expect(resultOf(f.run(C, { type: "finish_transfer", streamId: 1 }))).toBe("applied");
});
