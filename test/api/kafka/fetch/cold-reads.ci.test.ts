/** Fetches of many partitions whose records are only in the store. */
import { expect, spyOn, test } from "bun:test";
import { FETCH_READ_MS_MAX } from "../../../../src/api/kafka/limits.ts";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { append, NodeGroup } from "../../../services/ownership/node-group.ts";
import { FaultyStore, failure } from "../../../support/faulty-store.ts";
import { quiet, settled } from "../../../support/manual-clock.ts";
import { createTopics, serveFetches } from "./fetch-node.ts";
import { RawConsumer } from "./raw-consumer.ts";

const PARTITIONS = 64;
const UPLOADS = 2;

/** Each upload has `recordCount` records of every partition. The node has restarted since, and opened the partitions. */
async function start(group: NodeGroup, usesSession = true, recordCount = 1) {
  const first = await group.start(1);
  const partitions = await createTopics(first, PARTITIONS);
  for (let upload = 0; upload < UPLOADS; upload++) {
    const record = () => ({ key: null, headers: [], body: crypto.getRandomValues(new Uint8Array(40 * KIB)) });
    const records = () => Array.from({ length: recordCount }, record);
    await Promise.all(partitions.map(({ topic }) => append(first, `/${topic}`, "", { records: records() })));
    await settled(first.engine.uploadNow());
  }
  const stopping = first.stop();
  await group.until("the node has stopped", () => Bun.peek.status(stopping) !== "pending");
  const node = await group.start(1, { blockCacheBytes: 32 * MIB });
  await settled(Promise.all(partitions.map(({ topic }) => node.streams.head(`/${topic}`))));
  const { connect, stats } = serveFetches(group, node);
  // The order of the request is not that of the store.
  return { node, stats, consumer: new RawConsumer(connect(), partitions.toReversed(), usesSession) };
}

async function readToEnd(consumer: RawConsumer, offsetCount = PARTITIONS * UPLOADS): Promise<void> {
  for (let count = 0; count < 10; count++) await consumer.poll();
  expect(consumer.offsetCount).toBe(offsetCount);
}

test.each([true, false])("neighbours share requests, and little more is read than returned, with a session: %p", async (usesSession) => {
  using group = new NodeGroup();
  const { consumer } = await start(group, usesSession);
  const { calls } = spyOn(group.store, "read").mock;
  const readBytes = () => calls.reduce((sum, [, range]) => sum + (range === undefined ? 0 : range.end - range.start), 0);
  await consumer.poll();
  expect(consumer.receivedBytes).toBeWithin(0.75 * MIB, MIB);
  expect(readBytes()).toBeLessThan(2 * consumer.receivedBytes);
  await readToEnd(consumer);
  expect(readBytes()).toBeLessThan(1.1 * consumer.receivedBytes);
  expect(calls.length).toBeLessThan(PARTITIONS / 4);
});

test("neighbours in a local store share requests too, if each has little more than the blocks that it shares", async () => {
  const store = Object.assign(new FaultyStore(), { isLocal: true });
  using group = new NodeGroup(() => store);
  const recordCount = 4;
  const { consumer } = await start(group, true, recordCount);
  const { calls } = spyOn(store, "read").mock;
  while (consumer.offsetCount < PARTITIONS * UPLOADS * recordCount) await consumer.poll();
  expect(calls.length).toBeLessThan(PARTITIONS);
});

test("a fetch does not outlast its client while the store hangs, and loses nothing", async () => {
  const store = new FaultyStore();
  using group = new NodeGroup(() => store);
  const { consumer, stats } = await start(group);
  const hang = Promise.withResolvers<void>();
  store.onRead = (key) => (key.includes("/data/") ? hang.promise : undefined);
  const polling = consumer.poll();
  await quiet();
  await group.clock.advance(FETCH_READ_MS_MAX);
  expect(await polling).toMatchObject(Array(PARTITIONS).fill({ errorCode: 0, highWatermark: UPLOADS }));
  expect([consumer.offsetCount, stats.limitCounts.time]).toEqual([0, 1]);
  hang.resolve();
  await readToEnd(consumer);
});

test("records that have been read wait a second at most for a slow partition", async () => {
  const store = new FaultyStore();
  using group = new NodeGroup(() => store);
  const { node, consumer } = await start(group);
  await append(node, "/t0", "new");
  consumer.seek({ topic: "t0", partition: 0 }, UPLOADS);
  store.onRead = (key) => (key.includes("/data/") ? new Promise(() => {}) : undefined);
  const polling = consumer.poll();
  await quiet();
  await group.clock.advance(1000);
  await polling;
  expect(consumer.offsetCount).toBe(1);
});

test("a failure of the store is reported for each partition, and the next fetches recover", async () => {
  const store = new FaultyStore();
  using group = new NodeGroup(() => store);
  const { consumer } = await start(group);
  store.onRead = (key) => (key.includes("/data/") ? Promise.reject(failure()) : undefined);
  expect(await consumer.poll()).toMatchObject(Array(PARTITIONS).fill({ errorCode: ERROR_CODES.KAFKA_STORAGE_ERROR }));
  store.onRead = () => {};
  await readToEnd(consumer);
});
