/** How the memory of each node affects the growth of its cluster, and where streams go. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { streamBytesMaxOf } from "../../../src/domain/memory/stream-capacity.ts";
import { MIB } from "../../../src/lib/units.ts";
import { type NodeCore, UPKEEP_POSTPONED_MS_MAX } from "../../../src/node/core/node-core.ts";
import { append, bodies, create, NodeGroup, ownerOf, propose } from "../../services/ownership/node-group.ts";
import { quiet, settled } from "../../support/manual-clock.ts";
import { ManualMemory } from "../../support/manual-memory.ts";

setDefaultTimeout(120_000);

const HEARTBEATS_MS = 3000;

async function startNode(group: NodeGroup, nodeId: number, limitMib = 256): Promise<[NodeCore, ManualMemory]> {
  const memory = new ManualMemory(limitMib * MIB);
  group.memories.set(nodeId, memory);
  return [await group.start(nodeId), memory];
}

function createTopic(node: NodeCore, name: string, partitions: number) {
  return node.topics.create({ name, contentType: "text/plain", shape: { partitions } });
}

function ownedCount(node: NodeCore, nodeId: number): number {
  return [...node.metadata.view.ownedCounts()].find(([{ name }]) => name.nodeId === nodeId)?.[1] ?? 0;
}

test("a full peer stops creates until it has room again, or is gone", async () => {
  using group = new NodeGroup();
  const [first] = await startNode(group, 1);
  const [second, memory] = await startNode(group, 2);
  for (const [at, relieve] of [() => memory.measure("short"), () => second.abandon()].entries()) {
    memory.measure("full");
    await group.clock.advance(HEARTBEATS_MS);
    await expect(create(first, `/${at}`)).rejects.toThrow("the memory of node 2 (256.0 MiB) is full");
    relieve();
    await group.clock.advance(HEARTBEATS_MS + 1000);
    expect((await create(first, `/${at}`)).isNew).toBe(true);
  }
});

test("a burst of large topics stops near the limit of the smallest node, without any measurement, and deletes make room", async () => {
  using group = new NodeGroup();
  const [large] = await startNode(group, 1, 4096);
  await startNode(group, 2, 256);
  await group.clock.advance(HEARTBEATS_MS);
  // This stands for streams that have almost filled the small node.
  const { view } = large.metadata;
  const earlierBytes = streamBytesMaxOf(256 * MIB) - MIB;
  Object.defineProperty(view, "streamBytes", { get: () => earlierBytes + Reflect.get(Object.getPrototypeOf(view), "streamBytes", view) });

  const results = await settled(Promise.allSettled(Array.from({ length: 30 }, (_, at) => createTopic(large, `/${at}`, 1000))));
  expect(view.topics.size).toBeWithin(2, 5);
  expect(results.at(-1)).toMatchObject({ reason: { message: expect.stringContaining("streams fill the memory of node 2") } });
  const deleted = Promise.all([...view.topics.all()].map(({ name }) => large.topics.delete(name)));
  await group.until("the deletes", () => view.topics.size === 0);
  await settled(deleted);
  expect(view.streamBytes).toBe(earlierBytes);
  expect((await create(large, "/new")).isNew).toBe(true);
});

test("a burst of large topics waits for the snapshots, and has the memory measured as it goes", async () => {
  using group = new NodeGroup();
  const [node, memory] = await startNode(group, 1);
  const noteTraffic = spyOn(memory, "noteTraffic");
  const { topics } = node.metadata.view;
  const created = Promise.all(Array.from({ length: 20 }, (_, at) => createTopic(node, `/${at}`, 1000)));
  // No snapshot can finish until time passes.
  await quiet();
  expect(topics.size).toBeWithin(1, 16);
  expect(noteTraffic.mock.calls.reduce((sum, [bytes]) => sum + bytes, 0)).toBeGreaterThan(node.metadata.view.streamBytes);
  await group.until("the creates", () => topics.size === 20);
  await settled(created);
});

test("the partitions of a large topic are deleted without waiting for polls", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await settled(createTopic(node, "/large", 1000));
  await settled(node.topics.delete("/large"));
  expect(node.metadata.view.streamCount).toBe(0);
});

test("a short node gets no partitions and no moves, until it is the only one that can take them", async () => {
  using group = new NodeGroup();
  const [first] = await startNode(group, 1);
  const [, memory] = await startNode(group, 2);
  memory.measure("short");
  await group.clock.advance(HEARTBEATS_MS);
  await settled(createTopic(first, "/topic", 40));
  await group.clock.advance(30_000);
  expect(ownedCount(first, 1)).toBe(40);
  await propose(first, { type: "resize", nodeId: 1, slots: 0 });
  await group.until("the drain", () => ownedCount(first, 2) === 40);
});

test("a failover prefers a node with room, but a full node takes over if there is no other", async () => {
  using group = new NodeGroup();
  const [full, memory] = await startNode(group, 1);
  const [roomy] = await startNode(group, 2);
  const [failing] = await startNode(group, 3);
  await create(failing, "/s", ["a"]);
  memory.measure("full");
  await group.clock.advance(HEARTBEATS_MS);
  failing.abandon();
  await group.until("the first failover", () => ownerOf(full, "/s") !== 3);
  expect(ownerOf(full, "/s")).toBe(2);
  roomy.abandon();
  await group.until("the second failover", () => ownerOf(full, "/s") === 1);
  expect(await bodies(full, "/s")).toEqual(["a"]);
});

test.each(["there is room", "it has waited long enough"])("a node that starts full uploads, but merges only once %s", async (cause) => {
  using group = new NodeGroup();
  const [node, memory] = await startNode(group, 1);
  await create(node, "/s");
  memory.measure("full");
  for (let count = 0; count < 40; count++) {
    await append(node, "/s", "x");
    await settled(node.engine.uploadNow());
  }
  await group.clock.advance(120_000);
  expect([node.engine.backlogBytes, node.maintenance.merging.stats.planCount]).toEqual([0, 0]);
  if (cause === "there is room") memory.measure("short");
  else await group.clock.advance(UPKEEP_POSTPONED_MS_MAX);
  await group.until("a merge", () => node.maintenance.merging.stats.planCount > 0);
});
