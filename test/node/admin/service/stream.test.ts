import { afterEach, describe, expect, test } from "bun:test";
import { Value } from "@sinclair/typebox/value";
import { ADMIN_ITEMS_MAX } from "../../../../src/domain/limits.ts";
import { objectKey } from "../../../../src/metadata/state/entries.ts";
import { NodesResponse, StreamResponse } from "../../../../src/node/admin/schemas/cluster.ts";
import { describeNodes } from "../../../../src/node/admin/service/nodes.ts";
import { describeStream } from "../../../../src/node/admin/service/stream.ts";
import { nodeName, resultOf, StateFixture } from "../../../metadata/state-fixture.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { TestNode, type TestNodeOptions } from "../../../support/test-node.ts";

const LOCAL = { nodeId: 1, address: "http://127.0.0.1:4437" };
const nodes: TestNode[] = [];

afterEach(() => {
  for (const node of nodes.splice(0)) node.kill();
});

async function open(options: TestNodeOptions = {}): Promise<TestNode> {
  const node = await new TestNode(options).start(1);
  nodes.push(node);
  return node;
}

/** Describes a stream, and checks the result against the response schema. */
async function inspect(node: TestNode, name: string) {
  const entry = node.metadata.view.streamByName(name);
  if (entry === null) throw new Error(`no stream ${name}`);
  const { metadata, engine, streams } = node;
  const result = await describeStream(entry, { metadata, engine, streams, erasures: { statusInView: () => null } }, LOCAL, () => true);
  if (result === null) throw new Error(`stream ${name} is gone`);
  // JSON has no bigint: the listener writes its digits.
  const sent = { ...result, ttlSeconds: result.ttlSeconds === null ? null : Number(result.ttlSeconds) };
  expect([...Value.Errors(StreamResponse, sent)]).toEqual([]);
  return result;
}

describe("describeStream", () => {
  test("records that are not uploaded yet count in the durable tail, but are in no object", async () => {
    const node = await open();
    await node.create("/s", { contentType: "text/x", ttlSeconds: 60n });
    await node.append("/s", "one");
    const described = await inspect(node, "/s");
    expect(described).toMatchObject({
      name: "/s",
      ownerNodeId: 1,
      ownerAdvertisedAddress: LOCAL.address,
      ownerLocal: true,
      contentType: "text/x",
      kafkaTopic: "s",
      ttlSeconds: 60n,
      expiresAtMs: null,
      closed: false,
      state: "opened",
      epoch: 1,
      nodeId: 1,
      startOffset: 0,
      endOffset: 0,
      pendingTransfer: null,
      deleted: false,
      fork: null,
      forks: { count: 0, items: [] },
      objects: { coveringCount: 0, isComplete: true, items: [] },
      serving: { nextOffset: 1, closed: false, liveReads: 0, producers: { count: 0, items: [] } },
    });
    expect(described.deadlineMs).toBeGreaterThanOrEqual(described.createdAtMs + 60_000);
  });

  test("lists each uploaded object with its offsets, newest first, and advances the end offset", async () => {
    const node = await open();
    await node.create("/s");
    await node.create("/other");
    for (const body of ["one", "two"]) {
      await node.append("/s", body);
      await node.append("/other", body);
      await node.engine.uploadNow();
    }
    await node.append("/other", "three");
    await node.engine.uploadNow();
    await node.streams.trim("/s", 1n);
    const { startOffset, endOffset, objects } = await inspect(node, "/s");
    expect({ startOffset, endOffset }).toEqual({ startOffset: 1, endOffset: 2 });
    expect(objects.items.map((item) => [item.level, item.startOffset, item.endOffset])).toEqual([
      [0, 1, 2],
      [0, 0, 1],
    ]);
    expect(objects.isComplete).toBe(true);
    for (const { objectId, bytes } of objects.items) expect(node.metadata.view.object(objectId)?.summary?.sizeBytes).toBe(bytes);
  });

  test.each([1, 40])("with %i objects over the limit, lists the newest and marks the list incomplete", async (extra) => {
    const node = await open();
    await node.create("/s");
    const count = ADMIN_ITEMS_MAX + extra;
    for (let i = 0; i < count; i++) {
      await node.append("/s", "x");
      await node.engine.uploadNow();
    }
    const { objects, endOffset } = await inspect(node, "/s");
    expect(endOffset).toBe(count);
    expect(objects.items).toHaveLength(ADMIN_ITEMS_MAX);
    expect(objects.items[0]).toMatchObject({ startOffset: count - 1, endOffset: count });
    expect(objects).toMatchObject({ coveringCount: count, isComplete: false });
  });

  test("a fork and its source refer to each other, and a deleted source is still described", async () => {
    const node = await open();
    await node.create("/source");
    await node.append("/source", "one");
    await node.append("/source", "two");
    await node.create("/fork", { contentType: null, fork: { sourceName: "/source", offset: 1, subOffset: 0 } });
    const source = await inspect(node, "/source");
    const fork = await inspect(node, "/fork");
    expect(source.forks).toEqual({ count: 1, items: [{ name: "/fork", streamId: fork.streamId, offset: 1, deleted: false }] });
    expect(fork.fork).toEqual({ name: "/source", streamId: source.streamId, offset: 1 });
    expect(fork.endOffset).toBe(1);
    await node.streams.delete("/source");
    expect(await inspect(node, "/source")).toMatchObject({ deleted: true, serving: null });
  });

  test("lists the first producers with exact 64-bit values, and their total count", async () => {
    const node = await open();
    await node.create("/s");
    const big = 2n ** 64n - 1n;
    for (let i = 0; i < ADMIN_ITEMS_MAX + 1; i++) {
      const producer = { producerId: `p${i}`, producerEpoch: big, seq: 0n };
      await node.append("/s", "x", { producer });
    }
    const producers = (await inspect(node, "/s")).serving?.producers;
    expect(producers?.count).toBe(ADMIN_ITEMS_MAX + 1);
    expect(producers?.items).toHaveLength(ADMIN_ITEMS_MAX);
    expect(producers?.items[0]).toMatchObject({ id: "p0", epoch: "18446744073709551615", lastSeq: "0" });
  });

  test("neither opens the stream nor renews its TTL", async () => {
    const clock = new ManualClock();
    const first = await open({ clock });
    await first.create("/s", { ttlSeconds: 60n });
    await first.append("/s", "one");
    await first.engine.uploadNow();
    const node = await first.restart();
    nodes.push(node);
    const before = await inspect(node, "/s");
    expect(before.serving).toBeNull();
    expect(before.endOffset).toBe(1);
    await clock.advance(5000);
    expect((await inspect(node, "/s")).deadlineMs).toBe(before.deadlineMs);
    expect(node.streams.isInUse("/s")).toBe(false);
    expect(node.streams.sessionCount).toBe(0);
  });

  test("a missing data object is reported as corrupt, with its key", async () => {
    const node = await open();
    await node.create("/s");
    await node.append("/s", "one");
    await node.engine.uploadNow();
    const [key = ""] = [...node.metadata.view.objects()].map((entry) => objectKey("c", entry));
    await node.store.delete([key]);
    const second = await node.restart();
    nodes.push(second);
    await expect(inspect(second, "/s")).rejects.toMatchObject({ code: "corrupt", message: expect.stringContaining(key) });
  });
});

test("describeNodes counts the streams that a node inherited from its previous incarnations", async () => {
  const first = await open();
  for (const name of ["/a", "/b", "/c"]) await first.create(name);
  await first.streams.delete("/c");
  const node = await first.restart();
  nodes.push(node);
  await node.create("/d");
  const result = describeNodes(node.metadata, 1);
  expect([...Value.Errors(NodesResponse, result)]).toEqual([]);
  expect(result).toMatchObject({
    nodeCount: 1,
    nodes: [{ nodeId: 1, nodeEpoch: 2, local: true, openingCount: 3, placedCount: 0, state: "live" }],
  });
});

test("describeNodes omits ended nodes first when it truncates the list", () => {
  const fixture = new StateFixture();
  const live = nodeName(ADMIN_ITEMS_MAX + 1);
  fixture.register(live);
  for (let nodeId = 1; nodeId <= ADMIN_ITEMS_MAX; nodeId++) {
    const { node: victim } = fixture.register(nodeName(nodeId));
    expect(resultOf(fixture.run(live, { type: "fence", victim }))).toBe("applied");
    expect(resultOf(fixture.run(live, { type: "end", victim, lastNumber: 0, successor: null }))).toBe("applied");
  }
  const { nodes: described, nodeCount } = describeNodes({ view: fixture.state }, live.nodeId);
  expect(nodeCount).toBe(ADMIN_ITEMS_MAX + 1);
  const first = Array.from({ length: ADMIN_ITEMS_MAX - 1 }, (_, index) => index + 1);
  expect(described.map(({ nodeId }) => nodeId)).toEqual([...first, live.nodeId]);
});
