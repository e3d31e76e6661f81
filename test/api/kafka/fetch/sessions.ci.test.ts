import { describe, expect, spyOn, test } from "bun:test";
import { CROWDED_WAIT_MS } from "../../../../src/api/kafka/fetch/fetch.ts";
import { REMEMBERED_PARTITIONS_MIN, WATCH_LINGER_MS } from "../../../../src/api/kafka/fetch/session-cache.ts";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { KAFKA_REQUEST_PARTITIONS_MAX, WAITERS_MAX } from "../../../../src/domain/limits.ts";
import { AMPLE_BUDGETS, LEAST_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { append, entryOf, NodeGroup, ownerOf, startTransfer } from "../../../services/ownership/node-group.ts";
import { quiet, settled } from "../../../support/manual-clock.ts";
import { noted } from "../../../support/noted-log.ts";
import { TransactionWriter } from "../../../support/transaction-writer.ts";
import { frameOf } from "../server/fake-listener.ts";
import { readFetchedRecords } from "../support/batches.ts";
import { createTopics, serveFetches } from "./fetch-node.ts";
import { RawConsumer } from "./raw-consumer.ts";

const COUNT = REMEMBERED_PARTITIONS_MIN + 4;
const LONG_WAIT = { maxWaitMs: 60_000 };

/** Starts a node with one consumer, which has fetched once. Two such consumers fill its sessions. */
async function start(group: NodeGroup, usesSession = true) {
  const node = await group.start(1);
  const partitions = await createTopics(node, COUNT);
  const server = serveFetches(group, node, { sessionPartitionsMax: 2 * COUNT });
  const client = server.connect();
  const consumer = new RawConsumer(client, partitions, usesSession);
  expect(await consumer.poll()).toHaveLength(COUNT);
  return { ...server, node, client, consumer, newConsumer: () => new RawConsumer(server.connect(), partitions, usesSession) };
}

async function valuesOf(poll: ReturnType<RawConsumer["poll"]>): Promise<string[]> {
  return (await poll).flatMap(({ topic, records, errorCode }) =>
    errorCode === 0 ? readFetchedRecords(records).map(({ body }) => `${topic}=${Buffer.from(body ?? [])}`) : `${topic} error ${errorCode}`,
  );
}

describe.each([true, false])("a consumer of many partitions, with a session: %p", (usesSession) => {
  test("opens no idle partition, and misses no record during or between its fetches", async () => {
    using group = new NodeGroup();
    const { node, consumer } = await start(group, usesSession);
    const head = spyOn(node.streams, "head");
    expect(await consumer.poll()).toHaveLength(usesSession ? 0 : COUNT);
    expect(head).not.toHaveBeenCalled();
    await append(node, "/t3", "a");
    expect(await valuesOf(consumer.poll())).toEqual(["t3=a"]);
    const waiting = consumer.poll(LONG_WAIT);
    await quiet();
    await append(node, "/t7", "b");
    expect(await valuesOf(waiting)).toEqual(["t7=b"]);
    // One seek is to an earlier offset, and the other to that of the last request.
    for (const topic of ["t3", "t7"]) consumer.seek({ topic, partition: 0 }, 0);
    expect((await valuesOf(consumer.poll())).sort()).toEqual(["t3=a", "t7=b"]);
  });

  test("keeps its idle partitions in use", async () => {
    using group = new NodeGroup();
    const { consumer, partitions } = await start(group, usesSession);
    for (let second = 0; second < 70; second += 1) {
      if (second === 1) partitions.takeUsedStreamIds();
      await consumer.poll();
      await group.clock.advance(1000);
    }
    const used = partitions.takeUsedStreamIds();
    expect(used.difference(new Set([0])).size).toBe(COUNT);
  });

  test("shares its live reads with the others, and gives them up when it stops fetching", async () => {
    using group = new NodeGroup();
    const { node, consumer, newConsumer } = await start(group, usesSession);
    const waiting = [consumer, newConsumer(), newConsumer()].map((each) => valuesOf(each.poll(LONG_WAIT)));
    await quiet();
    expect(node.streams.waiterCount).toBe(COUNT);
    await append(node, "/t1", "a");
    expect(await Promise.all(waiting)).toEqual(Array(3).fill(["t1=a"]));
    await group.clock.advance(WATCH_LINGER_MS);
    expect(node.streams.waiterCount).toBe(0);
    await append(node, "/t2", "b");
    expect(await valuesOf(consumer.poll())).toEqual(["t2=b"]);
  });

  test("learns of a trim of an idle partition with its next fetch", async () => {
    using group = new NodeGroup();
    const { node, consumer } = await start(group, usesSession);
    await append(node, "/t1", "a");
    expect([await valuesOf(consumer.poll()), await valuesOf(consumer.poll())]).toEqual([["t1=a"], []]);
    await settled(node.streams.trim("/t1", 1n));
    expect(await consumer.poll()).toContainEqual(expect.objectContaining({ topic: "t1", logStartOffset: 1 }));
  });

  test.each([0, 1])("follows the watermarks of a transaction at isolation level %d", async (isolationLevel) => {
    using group = new NodeGroup();
    const { node, consumer } = await start(group, usesSession);
    const poll = async () => (await consumer.poll({ isolationLevel })).find(({ topic }) => topic === "t1");
    const writer = new TransactionWriter(node.streams, "/t1", 1n);
    await poll();
    await settled(writer.send("a"));
    expect(await poll()).toMatchObject({ highWatermark: 1, lastStableOffset: 0 });
    await poll();
    await settled(writer.abort());
    expect(await poll()).toMatchObject({ highWatermark: 1, lastStableOffset: 1 });
  });

  test("learns that an idle partition was deleted or has moved", async () => {
    using group = new NodeGroup();
    const { node, consumer } = await start(group, usesSession);
    await group.start(2);
    await settled(node.streams.delete("/t1"));
    await startTransfer(node, "/t2", 2);
    await group.until("the stream has moved", () => ownerOf(node, "/t2") === 2);
    const errors = [`t1 error ${ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION}`, `t2 error ${ERROR_CODES.NOT_LEADER_OR_FOLLOWER}`];
    for (let round = 0; round < 2; round++) expect(await valuesOf(consumer.poll(LONG_WAIT))).toEqual(errors);
  });
});

test("kafka-go gets no empty response before its own deadline, which it has rounded down", async () => {
  using group = new NodeGroup();
  const client = (await start(group)).connect();
  const topics = [{ topic: "t0", partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1000 }] }];
  const waiting = client.request("Fetch", 10, { topics, maxWaitMs: 999, minBytes: 1, maxBytes: 1000 });
  await quiet();
  await group.clock.advance(1000);
  await quiet();
  expect(client.socket.frames).toEqual([]);
  await group.clock.advance(5);
  expect((await waiting).errorCode).toBe(0);
});

describe("a session", () => {
  test("forgets partitions, and ends with its connection", async () => {
    using group = new NodeGroup();
    const { node, consumer, client, stats } = await start(group);
    await append(node, "/t1", "a");
    expect(await consumer.poll({ forgottenTopicsData: ["t1", "t2"].map((topic) => ({ topic, partitions: [0] })) })).toEqual([]);
    expect([stats.sessionPartitionCount, node.streams.waiterCount]).toEqual([COUNT - 2, COUNT - 2]);
    client.socket.events?.onClose();
    expect([stats.sessionPartitionCount, node.streams.waiterCount]).toEqual([0, 0]);
  });

  test("rejects a wrong epoch and another connection", async () => {
    using group = new NodeGroup();
    const { consumer, client, connect } = await start(group);
    const { sessionId } = consumer;
    expect((await client.request("Fetch", 12, { sessionId, sessionEpoch: 2 })).errorCode).toBe(ERROR_CODES.INVALID_FETCH_SESSION_EPOCH);
    expect((await connect().request("Fetch", 12, { sessionId, sessionEpoch: 1 })).errorCode).toBe(ERROR_CODES.FETCH_SESSION_ID_NOT_FOUND);
    expect(await consumer.poll()).toEqual([]);
  });

  test("rejects an epoch that has been used already", async () => {
    using group = new NodeGroup();
    const { consumer, client } = await start(group);
    const { sessionId } = consumer;
    await consumer.poll();
    expect((await client.request("Fetch", 12, { sessionId, sessionEpoch: 1 })).errorCode).toBe(ERROR_CODES.INVALID_FETCH_SESSION_EPOCH);
    expect(await consumer.poll()).toEqual([]);
  });
});

describe("a limit is logged and counted", () => {
  test("of sessions, beyond which a consumer is served without one", async () => {
    using group = new NodeGroup();
    const { node, newConsumer, stats, warnings } = await start(group);
    await append(node, "/t1", "a");
    const consumers = [newConsumer(), newConsumer()];
    for (const consumer of consumers) expect(await valuesOf(consumer.poll())).toEqual(["t1=a"]);
    expect(consumers.map(({ sessionId }) => sessionId > 0)).toEqual([true, false]);
    expect(stats).toMatchObject({ sessionPartitionCount: 2 * COUNT, limitCounts: { sessions: 1 } });
    expect(warnings).toEqual([expect.stringContaining("sessions of this node are full")]);
  });

  test("of live reads, beyond which records wait for the next fetch", async () => {
    using group = new NodeGroup();
    const { log, lines } = noted();
    group.log = log;
    const { node, consumer, stats } = await start(group);
    await group.clock.advance(WATCH_LINGER_MS);
    const { streamId } = entryOf(node, "/t0");
    for (let count = 0; count < WAITERS_MAX; count++) node.streams.park(streamId, { offset: 0, wake: () => {} });
    expect(await valuesOf(consumer.poll())).toEqual([]);
    expect([stats.limitCounts.live_reads, JSON.stringify(lines).match(/refused a live read/g)?.length]).toEqual([COUNT, 1]);
    await append(node, "/t1", "a");
    expect(await valuesOf(consumer.poll())).toEqual(["t1=a"]);
  });

  test("of the partitions in a request", async () => {
    using group = new NodeGroup();
    const { client, stats, warnings } = await start(group);
    const partitions = Array.from({ length: KAFKA_REQUEST_PARTITIONS_MAX + 1 }, (_, partition) => ({ partition }));
    client.socket.receive(frameOf("Fetch", 4, 1, { topics: [{ topic: "t0", partitions }] }));
    await quiet();
    expect(stats).toMatchObject({ sessionPartitionCount: 0, limitCounts: { partitions: 1 } });
    expect(warnings).toEqual([expect.stringContaining("divide them among more consumers")]);
  });
});

test("the consumers of many busy partitions share turns of the event loop", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  const partitions = await createTopics(node, 100);
  const server = serveFetches(group, node);
  let servedCount = 0;
  const polls = partitions.map((partition) => new RawConsumer(server.connect(), [partition], false).poll(LONG_WAIT));
  for (const poll of polls) void poll.then(() => (servedCount += 1));
  while (node.streams.waiterCount < partitions.length) await quiet();
  await Promise.all(partitions.map(({ topic }) => append(node, `/${topic}`, "a")));
  for (let turn = 0; turn < 10; turn++) await quiet();
  expect(servedCount).toBe(partitions.length);
});

test("a wide fetch waits for records only briefly while another is in line for its permits", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  const partitions = await createTopics(node, COUNT);
  const budgets = { ...AMPLE_BUDGETS, kafkaSessionPartitions: COUNT, kafkaRequestElements: COUNT };
  const server = serveFetches(group, node, { budgets });
  const [first, second] = [server.connect(), server.connect()];
  const firstPoll = new RawConsumer(first, partitions, false).poll(LONG_WAIT);
  await group.clock.advance(4 * CROWDED_WAIT_MS);
  expect(first.socket.frames).toHaveLength(0);

  const secondPoll = new RawConsumer(second, partitions, false).poll(LONG_WAIT);
  await group.clock.advance(2 * CROWDED_WAIT_MS);
  expect(await valuesOf(firstPoll)).toEqual([]);
  await append(node, "/t3", "a");
  expect(await valuesOf(secondPoll)).toEqual(["t3=a"]);
});

test("on a small node, only a few fetches read records at the same time, and the others follow", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  const partitions = await createTopics(node, 1);
  await append(node, "/t0", "a");
  const server = serveFetches(group, node, { budgets: LEAST_BUDGETS });
  const store = Promise.withResolvers();
  const read = node.streams.read.bind(node.streams);
  using reads = spyOn(node.streams, "read").mockImplementation((request) => store.promise.then(() => read(request)));
  const polls = Array.from({ length: 3 * LEAST_BUDGETS.pageReads }, () => new RawConsumer(server.connect(), partitions).poll());
  await group.clock.advance(10);
  expect(reads).toHaveBeenCalledTimes(LEAST_BUDGETS.pageReads);
  store.resolve();
  for (const poll of polls) expect(await valuesOf(poll)).toEqual(["t0=a"]);
});
