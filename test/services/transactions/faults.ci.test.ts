/** The coordinator through crashes, moves, restores and late messages, on the manual clock. */
import { expect, spyOn, test } from "bun:test";
import { TRANSACTIONAL_ID_IDLE_MS } from "../../../src/domain/limits.ts";
import { UNLIMITED_GROWTH } from "../../../src/domain/memory/growth-gate.ts";
import { NO_MEMORY_PRESSURE } from "../../../src/domain/memory/memory-level.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { unavailable } from "../../../src/lib/errors.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { STATE_STREAM } from "../../../src/services/streams/stream-service.ts";
import { Coordinator, NOT_COVERED } from "../../../src/services/transactions/coordinator.ts";
import { coordinatorStreamOf } from "../../../src/services/transactions/coordinator-table.ts";
import { type ProducerRequest, TIMED_OUT } from "../../../src/services/transactions/rules.ts";
import { SeenCommits } from "../../../src/services/transactions/seen-commits.ts";
import { TransactionBudget } from "../../../src/services/transactions/transaction-budget.ts";
import { quiet, settled } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";
import { record } from "../../support/test-node.ts";
import { append, bodies, create, entryOf, NodeGroup, ownerOf, startTransfer } from "../ownership/node-group.ts";

const STREAM = coordinatorStreamOf("t");
const NO_MEMBER = { memberId: "", instanceId: null, generation: -1 };

function coordinatorOn(node: NodeCore): Promise<Coordinator> {
  return settled(node.transactions.create(STREAM));
}

async function init(node: NodeCore, timeoutMs = 600_000): Promise<ProducerRequest> {
  return { id: "t", ...(await settled((await coordinatorOn(node)).init({ id: "t", timeoutMs, producer: null }, {}))) };
}

async function end(node: NodeCore, producer: ProducerRequest, isCommit: boolean): Promise<ProducerRequest> {
  const next = await settled((await coordinatorOn(node)).endTransaction({ ...producer, isCommit, raisesEpoch: true }, {}));
  return { ...producer, ...next };
}

function enlister(node: NodeCore, producer: ProducerRequest) {
  return (participant: number | string) => {
    const [streamIds, groups] = typeof participant === "number" ? [[participant], []] : [[], [participant]];
    return node.transactions.enlist({ ...producer, streamIds, groups, adds: true });
  };
}

/** Sends the first batch of the producer's epoch. */
async function submit(
  node: NodeCore,
  producer: ProducerRequest,
  name: string,
  body: string,
  enlist = enlister(node, producer),
): Promise<void> {
  const stamp = { producerId: BigInt(producer.producerId), producerEpoch: producer.epoch, baseSequence: 0, recordCount: 1 };
  const kafka = { stamp, ifUnknown: "accept", transaction: { transactionalId: producer.id, enlist } } as const;
  const request = { name, records: [record(body)], close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null, kafka };
  await (await node.streams.submit(request)).result;
}

function send(...call: Parameters<typeof submit>): Promise<void> {
  return settled(submit(...call));
}

function stage(node: NodeCore, producer: ProducerRequest, position: number, enlist = enlister(node, producer), name = "/a"): Promise<void> {
  const offsets = [[entryOf(node, name).streamId, position, null] as const];
  return node.groups.transactional.stage("g", { id: "t", producerId: producer.producerId, offsets, enlist: () => enlist("g") }, NO_MEMBER);
}

/** Null while it is pending. */
async function offsetOf(node: NodeCore): Promise<number | null | undefined> {
  const [offset] = (await settled(node.groups.classic.stableOffsets("g", null))).values();
  return offset === null ? null : offset?.position;
}

/** A transaction with a record in `/a` and in `/b`, and an offset. */
async function begin(node: NodeCore, timeoutMs?: number): Promise<ProducerRequest> {
  for (const name of ["/a", "/b"]) await create(node, name);
  const producer = await init(node, timeoutMs);
  for (const name of ["/a", "/b"]) await send(node, producer, name, "x");
  await settled(stage(node, producer, 5));
  return producer;
}

async function outcomeOn(node: NodeCore) {
  return [await bodies(node, "/a"), await bodies(node, "/b"), await offsetOf(node)];
}

async function failOver(nodes: NodeGroup, node: NodeCore): Promise<NodeCore> {
  const survivor = await nodes.start(2);
  node.abandon();
  await nodes.until("node 1 has ended", () => [...survivor.metadata.view.unendedRegistrations()].length === 1);
  return survivor;
}

test("an acknowledged commit that reached one partition is completed after a failover, without a request", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node);
  const writeMarker = node.streams.transactions.writeMarker.bind(node.streams.transactions);
  spyOn(node.streams.transactions, "writeMarker").mockImplementation((streamId, marker) =>
    streamId === entryOf(node, "/a").streamId ? writeMarker(streamId, marker) : Promise.reject(unavailable("lost")),
  );
  const next = await end(node, producer, true);
  await quiet();
  expect(await outcomeOn(node)).toEqual([["x"], [], 5]);
  const survivor = await failOver(nodes, node);
  await nodes.until("the commit is complete", () => survivor.transactions.stats.committed === 1);
  expect(await outcomeOn(survivor)).toEqual([["x"], ["x"], 5]);
  expect(await end(survivor, producer, true)).toEqual(next);
});

test("a transaction whose marker hangs counts as overdue a minute after its timeout", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node, 10_000);
  spyOn(node.streams.transactions, "writeMarker").mockImplementation(() => new Promise(() => {}));
  await end(node, producer, true);
  await nodes.clock.advance(60_000);
  expect(node.transactions.stats).toMatchObject({ openCount: 1, overdueCount: 0, oldestAgeMs: 60_000 });
  await nodes.clock.advance(11_000);
  expect(node.transactions.stats).toMatchObject({ openCount: 1, overdueCount: 1 });
}, 120_000);

test("an open transaction, with offsets that are only in a snapshot, can commit after a failover", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node);
  const offsets = [[entryOf(node, "/b").streamId, 0, "m".repeat(300_000)] as const];
  await settled(node.groups.classic.commit("g", { offsets, deletedOffsets: [] }, NO_MEMBER));
  await settled(node.groups.classic.commit("g", { offsets: [], deletedOffsets: [entryOf(node, "/b").streamId] }, NO_MEMBER));
  await nodes.until("the snapshot has trimmed the stream", () => entryOf(node, "group g").startOffset > 0);
  const survivor = await failOver(nodes, node);
  expect(await outcomeOn(survivor)).toEqual([[], [], null]);
  await end(survivor, producer, true);
  await nodes.until("the commit is complete", () => survivor.transactions.stats.committed === 1);
  expect(await outcomeOn(survivor)).toEqual([["x"], ["x"], 5]);
});

test("a transaction times out on a successor that gets no request", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await begin(node, 20_000);
  await append(node, "/a", "behind");
  const survivor = await failOver(nodes, node);
  await nodes.until("the transaction is aborted", () => survivor.transactions.stats.aborted === 1);
  expect(await outcomeOn(survivor)).toEqual([["behind"], [], undefined]);
  expect(survivor.transactions.stats).toMatchObject({ timedOut: 1, openCount: 0, oldestAgeMs: 0 });
});

/** Begins a transaction of version 1 for librdkafka. */
async function addOn(node: NodeCore, producer: ProducerRequest, connectionNumber: number): Promise<void> {
  const request = { ...producer, streamIds: [entryOf(node, "/a").streamId], groups: [], resumesAfterTimeout: true };
  await settled((await coordinatorOn(node)).add(request, { connectionNumber }));
}

async function commitOn(node: NodeCore, producer: ProducerRequest, connectionNumber: number): Promise<void> {
  await settled((await coordinatorOn(node)).endTransaction({ ...producer, isCommit: true, raisesEpoch: false }, { connectionNumber }));
}

const TIMEOUT = { code: "conflict", details: { what: TIMED_OUT } };

test.each(["before", "after"])("a producer resumes from a timeout %s a failover, and its enlisted batch stays out", async (when) => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  for (const name of ["/a", "/b"]) await create(node, name);
  const producer = await init(node, 20_000);
  await addOn(node, producer, 1);
  await send(node, producer, "/a", "x");
  const number = await settled(enlister(node, producer)(entryOf(node, "/b").streamId));
  if (when === "before") await nodes.until("the transaction is aborted", () => node.transactions.stats.aborted === 1);
  const survivor = await failOver(nodes, node);
  if (when === "after") await nodes.until("the transaction is aborted", () => survivor.transactions.stats.aborted === 1);
  await expect(commitOn(survivor, producer, 1)).rejects.toMatchObject(TIMEOUT);
  const next = { ...producer, ...(await settled((await coordinatorOn(survivor)).init({ id: "t", timeoutMs: 20_000, producer }, {}))) };
  await addOn(survivor, next, 1);
  await send(survivor, next, "/a", "y");
  await expect(send(survivor, producer, "/b", "late", async () => number)).rejects.toMatchObject({ code: "conflict" });
  await commitOn(survivor, next, 1);
  await quiet();
  expect([await bodies(survivor, "/a"), await bodies(survivor, "/b")]).toEqual([["y"], []]);
});

test.each([
  { began: "on the connection of the last commit", connectionNumber: 2, failsOver: false, error: TIMEOUT },
  { began: "on an older connection", connectionNumber: 1, failsOver: false, error: { code: "fenced" } },
  { began: "on another coordinator", connectionNumber: 3, failsOver: true, error: { code: "fenced" } },
])("a commit that may be a repeated one is not reported as aborted: the timed-out transaction began $began", async (options) => {
  using nodes = new NodeGroup();
  const first = await nodes.start(1);
  await create(first, "/a");
  const producer = await init(first, 20_000);
  await addOn(first, producer, 2);
  await commitOn(first, producer, 2);
  const node = options.failsOver ? await failOver(nodes, first) : first;
  await addOn(node, producer, options.connectionNumber);
  await nodes.until("the transaction is aborted", () => node.transactions.stats.aborted === 1);
  await expect(commitOn(node, producer, 4)).rejects.toMatchObject(options.error);
  await expect(addOn(node, producer, 4)).rejects.toMatchObject(TIMEOUT);
});

test("a coordinator whose stream has moved decides nothing", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node);
  const former = await coordinatorOn(node);
  const target = await nodes.start(2);
  await nodes.clock.advance(2000);
  await startTransfer(node, STREAM, 2);
  await nodes.until("the stream has moved", () => ownerOf(node, STREAM) === 2 && target.transactions.stats.openCount === 1);
  await expect(settled(former.endTransaction({ ...producer, isCommit: true, raisesEpoch: true }, {}))).rejects.toMatchObject({
    code: "unavailable",
  });
  expect(await settled((await coordinatorOn(target)).describe("t", {}))).toMatchObject({ status: "open" });
});

test("a node that lost the database before its first peer joined does not deny a producer", async () => {
  using group = new NodeGroup();
  const cutOff = await group.start(1);
  spyOn(group.connections[0] ?? expect.unreachable(), "readLog").mockImplementation(() => Promise.reject(unavailable("cut off")));
  await init(await group.start(2));
  await expect(settled(cutOff.transactions.find(STREAM))).rejects.toMatchObject({ code: "unavailable" });
});

test("a decision that is not durable is neither acknowledged nor sent", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node);
  const writeMarker = spyOn(node.streams.transactions, "writeMarker");
  spyOn(node.streams, "append").mockRejectedValueOnce(unavailable("the WAL is full"));
  await expect(end(node, producer, true)).rejects.toMatchObject({ code: "unavailable" });
  await nodes.clock.advance(2000);
  expect(writeMarker).not.toHaveBeenCalled();
  await end(node, producer, true);
  await quiet();
  expect(await outcomeOn(node)).toEqual([["x"], ["x"], 5]);
});

test("the next transaction waits for delayed markers, and repeated ones do not touch it", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node, 1000);
  const { transactions } = node.streams;
  const writeMarker = spyOn(transactions, "writeMarker").mockImplementation(() => Promise.reject(unavailable("lost")));
  const next = await end(node, producer, true);
  const sending = enlister(node, next)(entryOf(node, "/a").streamId).catch((error: unknown) => error);
  // This is beyond the timeout, which no longer applies.
  await nodes.clock.advance(3000);
  expect(await sending).toMatchObject({ code: "unavailable", details: { what: "markers" } });
  const sent = [...writeMarker.mock.calls];
  writeMarker.mockRestore();
  await nodes.until("the commit is complete", () => node.transactions.stats.committed === 1);
  await send(node, next, "/a", "y");
  for (const call of sent) await settled(transactions.writeMarker(...call));
  await end(node, next, false);
  await quiet();
  expect(await outcomeOn(node)).toEqual([["x"], ["x"], 5]);
  expect(transactions.listOpen()).toEqual([]);
});

test("a deleted participant does not hold up the others", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node);
  await settled(node.streams.delete("/b"));
  await end(node, producer, true);
  await nodes.until("the commit is complete", () => node.transactions.stats.committed === 1);
  expect(await bodies(node, "/a")).toEqual(["x"]);
});

test("offsets that their marker overtakes are refused, and a later plain commit wins over pending ones", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node);
  const offsets = [[entryOf(node, "/a").streamId, 9, null] as const];
  await settled(node.groups.classic.commit("g", { offsets, deletedOffsets: [] }, NO_MEMBER));
  const delay = Promise.withResolvers<void>();
  const staging = stage(node, producer, 6, (group) => enlister(node, producer)(group).finally(() => delay.promise));
  await quiet();
  await end(node, producer, true);
  await quiet();
  delay.resolve();
  await expect(settled(staging)).rejects.toMatchObject({ code: "conflict" });
  expect(await offsetOf(node)).toBe(9);
});

test.each([
  { isCommit: true, positions: [2, 3] },
  { isCommit: false, positions: [1, 3] },
])("of two transactions, the offset sent last wins whichever marker comes first (%j)", async ({ isCommit, positions }) => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  for (const name of ["/a", "/b"]) await create(node, name);
  const offset = (producerId: string, name: string, position: number) =>
    settled(stage(node, { id: "t", producerId, epoch: 0 }, position, async () => 1, name));
  await offset("1", "/a", 1);
  await offset("2", "/a", 2);
  await offset("2", "/b", 2);
  await offset("1", "/b", 3);
  await settled(node.groups.transactional.end("g", { producerId: "2", number: 1, isCommit }));
  await settled(node.stop());
  const { groups } = await nodes.start(1);
  await settled(groups.transactional.end("g", { producerId: "1", number: 1, isCommit: true }));
  const stored = await settled(groups.classic.stableOffsets("g", null));
  expect([...stored.values()].map((each) => each?.position)).toEqual(positions);
});

test("with --routing local, a transaction reaches a partition on another node", async () => {
  using nodes = new NodeGroup();
  const [first, second] = [await nodes.startReachable(1, { routing: "local" }), await nodes.startReachable(2, { routing: "local" })];
  await create(second, "/a");
  const producer = await init(first);
  await nodes.clock.advance(2000);
  await send(second, producer, "/a", "x");
  await end(first, producer, true);
  await nodes.until("the commit is complete", () => first.transactions.stats.committed === 1);
  expect(await bodies(second, "/a")).toEqual(["x"]);
});

test("a coordinator checks the token of a batch that arrives on another node", async () => {
  using nodes = new NodeGroup();
  const [first, second] = [await nodes.startReachable(1, { routing: "local" }), await nodes.startReachable(2, { routing: "local" })];
  const producer = await begin(first);
  await nodes.clock.advance(2000);
  const enlist = (prefix: string) =>
    settled(second.transactions.enlist({ ...producer, streamIds: [], groups: ["g"], adds: true, scope: [{ prefix }] }));
  await expect(enlist("/a")).rejects.toMatchObject({ code: "permission_denied", details: { what: NOT_COVERED } });
  expect(await enlist("/")).toBeNumber();
});

test("a node without a Kafka listener hands a coordinator to one that producers can reach", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await begin(node);
  const broker = await nodes.start(2);
  await nodes.clock.advance(3000);
  expect(ownerOf(node, STREAM)).toBe(1);
  broker.kafkaAddress = { host: "broker", port: 9092 };
  await nodes.until("the coordinator has moved", () => broker.transactions.stats.openCount === 1);
  expect(node.transactions.stats.openCount).toBe(0);
});

test("participants abort a transaction that a restore has removed from the coordinator, and keep a running one", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node);
  await create(node, "/c");
  const lost = { id: "t", producerId: "7", epoch: 0 };
  await send(node, lost, "/c", "lost", async () => 1);
  await append(node, "/c", "behind");
  await settled(stage(node, lost, 6, async () => 1));
  await nodes.until("only the running one is left", () => node.streams.transactions.listOpen().length === 2);
  await nodes.clock.advance(10_000);
  expect(await bodies(node, "/c")).toEqual(["behind"]);
  await end(node, producer, true);
  await quiet();
  expect(await outcomeOn(node)).toEqual([["x"], ["x"], 5]);
});

test("a participant whose marker a restore has removed gets the commit, even from a forced abort", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await begin(node);
  const writeMarker = spyOn(node.streams.transactions, "writeMarker").mockResolvedValue();
  await end(node, producer, true);
  await quiet();
  writeMarker.mockRestore();
  const forced = node.streams.transactions.listOpen().slice(0, 1);
  expect(await settled(Promise.all(forced.map((open) => node.transactions.forceAbort(open))))).toEqual(["commit"]);
  await nodes.until("nothing is open", () => node.streams.transactions.listOpen().length === 0);
  expect(await outcomeOn(node)).toEqual([["x"], ["x"], 5]);
});

test("on a slow bucket, a whole transaction is visible within five PUTs", async () => {
  const putMs = 1000;
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const producer = await end(node, await begin(node), false);
  await quiet();
  const put = nodes.store.create.bind(nodes.store);
  spyOn(nodes.store, "create").mockImplementation((...call) => sleep(nodes.clock, putMs).then(() => put(...call)));
  const coordinator = await coordinatorOn(node);
  const committing = submit(node, producer, "/a", "y").then(() =>
    coordinator.endTransaction({ ...producer, isCommit: true, raisesEpoch: true }, {}),
  );
  await nodes.until("the commit is complete", () => node.transactions.stats.committed === 1, 5 * putMs);
  await committing;
  expect(await bodies(node, "/a")).toEqual(["y"]);
});

test("ids are limited in number and expire, and their stream is trimmed", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await settled(node.streams.create({ ...STATE_STREAM, name: "state", records: [] }));
  let nowMs = 0;
  const deps = {
    ...{
      clock: nodes.clock,
      log: silentLog,
      streams: node.streams,
      growth: UNLIMITED_GROWTH,
      idsMax: 5,
      counts: { committed: 0, aborted: 0, timedOut: 0 },
    },
    metadata: { view: node.metadata.view, databaseNowMs: () => nowMs },
    budget: new TransactionBudget({
      clock: nodes.clock,
      log: silentLog,
      memoryPressure: NO_MEMORY_PRESSURE,
      openBytesMax: Number.POSITIVE_INFINITY,
    }),
    seenCommits: new SeenCommits(),
    ...{ newProducerId: () => "7", deliver: async () => {}, onFatal: () => {} },
  };
  const first = await settled(Coordinator.load(deps, "state"));
  first.log.snapshotAfterBytes = 1000;
  const initId = (id: string) => settled(first.init({ id, timeoutMs: 60_000, producer: null }, {}));
  await settled(first.add({ id: "open", ...(await initId("open")), streamIds: [1], groups: [] }, {}));
  for (let count = 0; count < 50; count++) await initId(`t${count}`);
  await nodes.until("the stream is short", () => first.log.tail - entryOf(node, "state").startOffset < 20);
  first.end();
  const second = await settled(Coordinator.load(deps, "state"));
  second.start();
  const ids = async () => (await settled(second.list())).map(({ id }) => id);
  expect(await ids()).toEqual(["open", "t46", "t47", "t48", "t49"]);
  nowMs = TRANSACTIONAL_ID_IDLE_MS;
  await nodes.clock.advance(1000);
  expect(await ids()).toEqual(["open"]);
  second.end();
});
