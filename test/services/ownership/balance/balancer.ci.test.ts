import { expect, test } from "bun:test";
import { ObjectWal } from "../../../../src/engine/wal/stores/object.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { encodeBatch, encodeCommand } from "../../../../src/metadata/commands/command-format.ts";
import { COMMAND_VERSION } from "../../../../src/metadata/commands/features.ts";
import { encodeLoad } from "../../../../src/metadata/membership/heartbeat-payload.ts";
import { requestTransfer } from "../../../../src/node/admin/service/operations.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { MemoryWal } from "../../../engine/wal/wal-fixtures.ts";
import { registerCommand } from "../../../metadata/state-fixture.ts";
import { codeOf } from "../../../support/code-of.ts";
import { NO_ADDRESSES } from "../../../support/core-settings.ts";
import { FaultyStore, failure } from "../../../support/faulty-store.ts";
import { GatedWal } from "../../../support/gated-wal.ts";
import { holdUpload } from "../../../support/held-upload.ts";
import { quiet, settled } from "../../../support/manual-clock.ts";
import { record } from "../../../support/test-node.ts";
import { append, bodies, create, entryOf, NodeGroup, nameOf, ownerOf, propose, startTransfer } from "../node-group.ts";

const TEST_MS = 60_000;
/** A WAL on a disk with no space for its first files. */
class FullWal extends ObjectWal {
  isFull = true;
  override async begin(): Promise<void> {
    if (this.isFull) throw new PicoError("storage_full", "no space for the first files of the WAL");
  }
}

const NAMES = Array.from({ length: 20 }, (_, at) => `/s${at}`);

/** How many of the streams each node owns, as `node` sees it. */
function counts(node: NodeCore): Record<number, number> {
  const owned: Record<number, number> = {};
  for (const name of NAMES) {
    const owner = ownerOf(node, name) ?? 0;
    owned[owner] = (owned[owner] ?? 0) + 1;
  }
  return owned;
}

test(
  "a single node's streams are shared with a new node after the settle period, and then nothing moves",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    await Promise.all(NAMES.map((name) => create(first, name, [name])));
    const second = await group.start(2);
    await group.clock.advance(5000);
    expect(counts(first)).toEqual({ 1: 20 });
    await group.until("each has its share", () => counts(first)[1] === 10 && counts(first)[2] === 10);
    const settledIndex = first.metadata.view.appliedIndex;
    await group.clock.advance(10_000);
    expect(first.metadata.view.appliedIndex).toBe(settledIndex);
    await group.until("node 2 sees its share", () => counts(second)[2] === 10);
    for (const name of NAMES) expect(await bodies(ownerOf(first, name) === 1 ? first : second, name)).toEqual([name]);
  },
  TEST_MS,
);

test(
  "a balanced cluster retains no stream iterator",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const { view } = first.metadata;
    const { streams } = view;
    const walks: WeakRef<object>[] = [];
    view.streams = () => {
      const walk = streams.call(view)[Symbol.iterator]();
      walks.push(new WeakRef(walk));
      return { [Symbol.iterator]: () => walk };
    };
    await Promise.all(NAMES.map((name) => create(first, name)));
    await group.start(2);
    await group.until("each has its share", () => counts(first)[1] === 10);
    await group.clock.advance(10_000);
    await Bun.sleep(0);
    Bun.gc(true);
    // An unfinished iterator would retain old map contents.
    expect(walks.filter((walk) => walk.deref() !== undefined)).toEqual([]);
  },
  TEST_MS,
);

test(
  "no streams move for balance during a GC hold",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    await Promise.all(NAMES.map((name) => create(first, name)));
    await propose(first, { type: "hold_removal", untilMs: first.metadata.databaseNowMs() + 60_000 });
    await group.start(2);
    await group.clock.advance(50_000);
    expect(counts(first)).toEqual({ 1: 20 });
    await group.until("each has its share", () => counts(first)[1] === 10);
  },
  TEST_MS,
);

test(
  "a node whose slots are set to 0 is drained immediately, whichever node holds the lease",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await Promise.all(NAMES.map((name) => create(first, name, [name])));
    expect([first.metadata.isLeaseHeld, second.metadata.isLeaseHeld]).toEqual([true, false]);
    await propose(second, { type: "resize", nodeId: 1, slots: 0 });
    await group.until("node 2 owns every stream", () => counts(second)[2] === 20, 10_000);
    await propose(second, { type: "resize", nodeId: 1, slots: 1 });
    await propose(second, { type: "resize", nodeId: 2, slots: 0 });
    await group.until("node 1 owns every stream again", () => counts(first)[1] === 20, 10_000);
    for (const name of NAMES) expect(await bodies(first, name)).toEqual([name]);
  },
  TEST_MS,
);

test(
  "a node recovering its previous incarnation gets no streams until it is serving",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await group.start(3);
    await Promise.all(NAMES.map((name) => create(first, name)));
    const previous = second.metadata.registration;
    if (previous === null) throw new Error("the second node is registered");
    second.abandon();
    const next = { nodeId: 2, nodeEpoch: previous.nodeEpoch + 1 };
    const wal = first.metadata.view.registration(previous)?.wal;
    if (wal === undefined) throw new Error("the others know the second node");
    const { statements } = group.database;
    const payload = encodeBatch([encodeCommand({ ...registerCommand(next, previous.nodeEpoch), commandVersion: COMMAND_VERSION, wal })]);
    statements.insertBatch({ rowId: "2".repeat(32), proposer: next, batch: 0, payload, fences: [{ victim: previous, counter: null }] });
    let counter = 0;
    const load = encodeLoad({ isServing: false, takesStreams: false, openStreams: 0, backlogBytes: 0, durableNumber: 0 }, null);
    const recovers = () => statements.heartbeat({ registration: next, counter: ++counter, appliedIndex: 1, recovering: previous, load });
    recovers();
    await group.clock.advance(1000);
    await propose(first, { type: "resize", nodeId: 1, slots: 0 });
    await group.until(
      "node 3 owns every stream",
      () => {
        recovers();
        return counts(first)[3] === 20;
      },
      10_000,
    );
    expect(first.metadata.view.registration(previous)?.state).toBe("fenced");
  },
  TEST_MS,
);

test(
  "a registered node that cannot finish starting gets no streams, even on an operator's request",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    await Promise.all(NAMES.map((name) => create(first, name)));
    const wal = new FullWal(group.store, "c");
    const second = await group.open(2, {}, wal);
    const starting = second.start(NO_ADDRESSES);
    await propose(first, { type: "resize", nodeId: 1, slots: 0 });
    await group.clock.advance(15_000);
    expect(first.metadata.view.currentRegistration(2)?.state).toBe("live");
    expect([second.isReady, counts(first), first.metadata.view.transferringCount]).toEqual([false, { 1: 20 }, 0]);
    const code = codeOf(() => requestTransfer(first, group.clock, { stream: "/s0", toNode: 2 }));
    await group.clock.advance(3000);
    expect(await settled(code)).toBe("unavailable");
    wal.isFull = false;
    await group.until("node 2 owns every stream", () => counts(first)[2] === 20);
    await settled(starting);
  },
  TEST_MS,
);

test(
  "a node that lacks a listener gets no streams from nodes that have it, even during a drain",
  async () => {
    using group = new NodeGroup();
    const start = async (nodeId: number, durableStreams: string | null) => {
      const core = await group.open(nodeId);
      await settled(core.start({ pico: `http://127.0.0.1:${nodeId}`, durableStreams, admin: null }));
      return core;
    };
    const first = await start(1, "http://127.0.0.1:11");
    await Promise.all(NAMES.map((name) => create(first, name)));
    await start(2, null);
    await group.clock.advance(20_000);
    await propose(first, { type: "resize", nodeId: 1, slots: 0 });
    await group.clock.advance(5000);
    expect(counts(first)).toEqual({ 1: 20 });
    await start(3, "http://127.0.0.1:13");
    await group.until("node 3 owns every stream", () => counts(first)[3] === 20);
  },
  TEST_MS,
);

test(
  "a deleted stream retained for a fork is not counted or moved, so its node can be fully drained",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/source", ["x"]);
    const fork = { sourceName: "/source", offset: null, subOffset: 0 };
    const request = { contentType: null, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };
    await settled(first.streams.create({ ...request, name: "/fork", fork }));
    await settled(first.streams.delete("/source"));
    await propose(second, { type: "resize", nodeId: 1, slots: 0 });
    await group.until("node 2 owns the fork", () => ownerOf(first, "/fork") === 2, 10_000);
    expect(first.metadata.view.streamByName("/source")).toMatchObject({ isDeleted: true, owner: { nodeId: 1 } });
    expect([...first.metadata.view.ownedCounts()].map(([{ name }, count]) => [name.nodeId, count])).toEqual([[2, 1]]);
  },
  TEST_MS,
);

test(
  "a stale transfer with no owner to finish it is cleared",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a");
    const { streamId } = first.metadata.view.streamByName("/a") ?? { streamId: 0 };
    second.abandon();
    const deadlineMs = first.metadata.databaseNowMs() + 3000;
    // Proposed in one batch, so that the owner cannot react to the transfer first.
    await Promise.all([
      propose(first, { type: "start_transfer", streamId, toNodeId: 2, deadlineMs: Math.ceil(deadlineMs) }),
      propose(first, { type: "release_stream", streamId, deadlineMs: null, walNumber: 0 }),
    ]);
    expect(first.metadata.view.streamById(streamId)).toMatchObject({ owner: null, transfer: { toNodeId: 2 } });
    await group.until("the transfer is cleared", () => first.metadata.view.streamById(streamId)?.transfer === null, 10_000);
    expect(await bodies(first, "/a")).toEqual([]);
    expect(ownerOf(first, "/a")).toBe(1);
  },
  TEST_MS,
);

test.each(["a node whose write-ahead log rejects writes", "a node whose uploads fail"])(
  "%s gets no streams and acquires no unowned ones, unless no other node can",
  async (fault) => {
    using group = new NodeGroup();
    const first = await group.start(1);
    await Promise.all(NAMES.map((name) => create(first, name, [name])));
    const wal = new GatedWal(new ObjectWal(group.store, "c"));
    const bucket = Object.assign(new FaultyStore(group.clock), { inner: group.store });
    const second = await group.open(2, { uploadIntervalMs: 1000 }, wal, bucket);
    await settled(second.start(NO_ADDRESSES));
    const third = await group.start(3);
    await create(second, "/own");
    await group.until("node 1 sees that node 2 accepts streams", () => first.liveness.takesStreams(nameOf(second)));
    if (fault === "a node whose uploads fail") bucket.onCreate = () => Promise.reject(failure());
    else wal.failure = failure();
    const request = { name: "/own", close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
    const appended = Promise.resolve(second.streams.append({ ...request, records: [record("x")] }));
    appended.catch(() => {});
    await group.until("node 1 sees that node 2 no longer accepts streams", () => !first.liveness.takesStreams(nameOf(second)));
    expect(first.liveness.isServing(nameOf(second))).toBe(true);

    await propose(first, { type: "resize", nodeId: 1, slots: 0 });
    await group.until("node 3 owns every stream", () => counts(third)[3] === 20, 10_000);
    const { streamId } = entryOf(third, "/s0");
    await propose(third, { type: "release_stream", streamId, deadlineMs: null, walNumber: third.engine.committedNumber });
    await group.until("the stream is unowned", () => ownerOf(second, "/s0") === null);
    expect(await codeOf(() => bodies(second, "/s0"))).toBe("unavailable");
    expect(await codeOf(() => create(second, "/new"))).toBe("unavailable");
    expect(await create(second, "/own")).toMatchObject({ isNew: false });
    expect(await bodies(third, "/s0")).toEqual(["/s0"]);

    await settled(Promise.all([first.stop(), third.stop()]));
    await group.until("node 2 has no peers", () => !second.hasPeers);
    expect(await bodies(second, "/s0")).toEqual(["/s0"]);
  },
  TEST_MS,
);

test(
  "a balanced cluster moves nothing while one node is temporarily unable to write",
  async () => {
    using group = new NodeGroup();
    const wal = new GatedWal(new ObjectWal(group.store, "c"));
    const nodes = [await group.start(1), await group.start(2), await group.start(3), await group.open(4, {}, wal)];
    const [first, , , last] = nodes;
    if (first === undefined || last === undefined) throw new Error("there are four nodes");
    await settled(last.start(NO_ADDRESSES));
    // All four are within the slack of two streams, but the first three alone would not be.
    for (const [at, count] of [12, 8, 8, 12].entries()) {
      const node = nodes[at];
      for (let stream = 0; node !== undefined && stream < count; stream++) await create(node, `/n${at}/${stream}`);
    }
    await group.clock.advance(15_000);
    expect(first.liveness.takesStreams(nameOf(last))).toBe(true);
    wal.failure = failure();
    const appended = append(last, "/n3/0", "x");
    appended.catch(() => {});
    await group.until("node 1 sees that node 4 no longer accepts streams", () => !first.liveness.takesStreams(nameOf(last)));
    await group.clock.advance(15_000);
    wal.failure = null;
    await group.clock.advance(15_000);
    const owned = new Map([...first.metadata.view.ownedCounts()].map(([{ name }, count]) => [name.nodeId, count]));
    expect([1, 2, 3, 4].map((nodeId) => owned.get(nodeId))).toEqual([12, 8, 8, 12]);
  },
  TEST_MS,
);

test(
  "no streams are moved off a stopping node, which serves them until its upload finishes",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await Promise.all(NAMES.map((name) => create(second, name, [name])));
    await group.until("node 1 sees that node 2 is serving", () => first.liveness.isServing(nameOf(second)));
    const upload = holdUpload(group.store);
    const stopped = second.stop();
    await group.until("node 1 sees that node 2 is stopping", () => !first.liveness.isServing(nameOf(second)));
    await propose(first, { type: "resize", nodeId: 2, slots: 0 });
    await group.clock.advance(15_000);
    expect([counts(first), first.metadata.view.transferringCount]).toEqual([{ 2: 20 }, 0]);
    expect(await bodies(second, "/s0")).toEqual(["/s0"]);
    upload.letGo();
    await quiet();
    await settled(stopped);
    await group.until("every stream is unowned", () => counts(first)[0] === 20);
    expect(await bodies(first, "/s0")).toEqual(["/s0"]);
  },
  TEST_MS,
);

test(
  "a transfer from a dead node with a local WAL is cleared after its deadline",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.open(2, {}, Object.assign(new MemoryWal(), { kind: "local" as const }));
    await settled(second.start(NO_ADDRESSES));
    await create(second, "/a");
    await group.until("node 1 sees the stream", () => ownerOf(first, "/a") === 2);
    second.abandon();
    await startTransfer(first, "/a", 1, 5000);
    await group.clock.advance(4000);
    expect(entryOf(first, "/a").transfer).toMatchObject({ toNodeId: 1 });
    await group.until("the transfer is cleared", () => entryOf(first, "/a").transfer === null, 5000);
    expect(ownerOf(first, "/a")).toBe(2);
  },
  TEST_MS,
);
