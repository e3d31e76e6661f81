/** Waiting for segments and plain streams on several nodes, in simulated time. */
import { expect, spyOn, test } from "bun:test";
import type { SegmentPosition } from "../../../../src/services/topics/topic-service.ts";
import { settled } from "../../../support/manual-clock.ts";
import { append, create, ownerOf } from "../../ownership/node-group.ts";
import { NAME, WideTopic } from "./wide-topic.ts";

const STARTS = Array.from({ length: 6 }, (_, segmentId) => ({ name: NAME, segmentId, from: 0 }));

function findReady(topic: WideTopic, positions: readonly SegmentPosition[], waitMs = 25_000, signal = new AbortController().signal) {
  return topic.node(1).topics.findReady({ positions, listener: "pico", waitMs, signal });
}

function countWaiters(topic: WideTopic): number {
  return topic.nodes.reduce((sum, node) => sum + node.streams.waiterCount, 0);
}

test("a record at any owner ends the wait, and the next wait adds no waiters at the others", async () => {
  const topic = await WideTopic.of(STARTS.length, { nodeCount: 3 });
  const positions = [...STARTS];
  for (const [segmentId, stream] of topic.streams.entries()) {
    const ready = findReady(topic, [...positions]);
    await topic.clock.advance(100);
    expect(countWaiters(topic)).toBe(STARTS.length);
    await topic.fill(1, 10, [stream]);
    expect(await settled(ready)).toEqual([{ name: NAME, segmentId, from: 0 }]);
    positions[segmentId] = { name: NAME, segmentId, from: 1 };
  }
  expect(new Set(topic.streams.map((stream) => ownerOf(topic.node(1), stream))).size).toBe(3);
  expect(await settled(findReady(topic, STARTS))).toEqual(STARTS);
});

test("a reader that leaves takes its waiters with it, unless another reader shares them", async () => {
  const topic = await WideTopic.of(STARTS.length, { nodeCount: 2 });
  const leaving = new AbortController();
  const waits = [findReady(topic, STARTS, 25_000, leaving.signal), findReady(topic, STARTS, 1000)];
  await topic.clock.advance(100);
  leaving.abort();
  await topic.clock.advance(100);
  expect(countWaiters(topic)).toBe(STARTS.length);
  await topic.clock.advance(1000);
  expect(await settled(Promise.all(waits))).toEqual([[], []]);
  expect(countWaiters(topic)).toBe(0);
});

test("a position is ready if its stream is missing, closed, trimmed or shorter", async () => {
  const topic = await WideTopic.of(STARTS.length);
  const node = topic.node(1);
  await create(node, "/closed");
  await append(node, "/closed", "last", { close: true });
  await create(node, "/trimmed", ["a", "b"]);
  await settled(node.streams.trim("/trimmed", 2n));
  await create(node, "/shorter");
  const ready = ["/missing", "/closed", "/trimmed", "/shorter"].map((name) => ({ name, segmentId: 0, from: 1 }));
  expect(await settled(findReady(topic, [...STARTS, ...ready]))).toEqual(ready);
});

test("a request that does not wait still renews a TTL", async () => {
  const topic = await WideTopic.of(2);
  await create(topic.node(1), "/expiring", [], 3n);
  for (let second = 0; second < 8; second++) {
    const ready = findReady(topic, [{ name: "/expiring", segmentId: 0, from: 0 }], 0);
    await topic.clock.advance(1000);
    expect(await settled(ready)).toEqual([]);
  }
});

test("a silent owner does not hold up the response, which lists its positions too", async () => {
  using topic = await WideTopic.of(STARTS.length, { nodeCount: 3 });
  const owners = topic.streams.map((stream) => ownerOf(topic.node(1), stream));
  const grownId = owners.indexOf(2);
  await topic.fill(1, 10, topic.streams.slice(grownId, grownId + 1));
  await create(topic.node(3), "/expiring", [], 60n);
  await settled(topic.node(1).metadata.catchUp());
  const expiring = { name: "/expiring", segmentId: 0, from: 0 };
  using silence = spyOn(topic.node(3).topics.dispatcher, "send");
  silence.mockImplementation(() => new Promise<never>(() => {}));
  const ready = findReady(topic, [...STARTS, expiring]);
  await topic.clock.advance(1100);
  const partitions = STARTS.filter(({ segmentId }) => segmentId === grownId || owners[segmentId] === 3);
  expect(await settled(ready)).toEqual([...partitions, expiring]);
});

test("a closed topic is ready", async () => {
  using topic = await WideTopic.of(STARTS.length);
  expect(await settled(findReady(topic, STARTS, 0))).toEqual([]);
  await settled(topic.node(1).topics.close(NAME));
  expect(await settled(findReady(topic, STARTS, 0))).toEqual(STARTS);
});
