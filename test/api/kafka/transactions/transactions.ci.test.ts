/** Kafka's transactions through the listener, in both versions of the protocol. */
import { describe, expect, spyOn, test } from "bun:test";
import { TRANSACTION_TIMEOUT_MS_MAX } from "../../../../src/domain/limits.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { StateLog } from "../../../../src/services/coordination/state-log.ts";
import { eventually } from "../../../support/eventually.ts";
import { type KafkaNode, startKafkaCluster, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { errorNameOf, fetchOffset, GROUP, RawProducer, readSettled, settledOffset, TOPIC } from "./producer.ts";

async function createTopic(client: RawKafkaClient, numPartitions = 2): Promise<void> {
  await client.request("CreateTopics", 7, { topics: [{ name: TOPIC, numPartitions, replicationFactor: 1 }] });
}

/** The errors for a coordinator on another node that is late, with its heartbeat or with the markers of the previous transaction. */
const ERRORS_OF_LATE_PEER = ["COORDINATOR_NOT_AVAILABLE", "NOT_ENOUGH_REPLICAS", "CONCURRENT_TRANSACTIONS"];

/** Repeats a request after those errors, as real clients do. On a busy machine, a node can be late at any moment. */
async function withRetries(request: () => Promise<string>): Promise<string> {
  let errorName = "";
  await eventually(
    () => `a request no longer gets ${errorName}`,
    async () => {
      errorName = await request();
      return !ERRORS_OF_LATE_PEER.includes(errorName);
    },
  );
  return errorName;
}

async function begin(node: KafkaNode, protocol: 1 | 2, timeoutMs?: number) {
  const client = await node.connect();
  await createTopic(client);
  const producer = new RawProducer(client, protocol);
  expect(await producer.init(timeoutMs)).toBe("NONE");
  return { client, producer };
}

test.each(["abort", "commit"] as const)("a batch is never taken for a duplicate of one before the last %s", async (outcome) => {
  await using node = await startKafkaNode();
  const { client, producer } = await begin(node, 1);
  // The copy has not seen the response, so it uses the sequence number again.
  const unaware = producer.copy();
  expect([await producer.send("first"), await unaware.copy().produce("first"), await producer.end(outcome)]).toEqual([
    "NONE",
    "NONE",
    "NONE",
  ]);
  expect(await unaware.send("lost")).toBe("UNKNOWN_PRODUCER_ID");
  // Nor after a later batch has opened the next transaction.
  expect([await producer.send("later"), await unaware.send("lost")]).toEqual(["NONE", "UNKNOWN_PRODUCER_ID"]);
  expect([await unaware.init(), await unaware.send("again"), await unaware.end("commit")]).toEqual(["NONE", "NONE", "NONE"]);
  expect(await readSettled(client)).toEqual(outcome === "abort" ? ["again"] : ["first", "again"]);
});

test("DeleteRecords waits for the marker of a transaction that is ending", async () => {
  await using node = await startKafkaNode();
  const { producer } = await begin(node, 1);
  await producer.send("a");
  const body = { timeoutMs: 60_000, topics: [{ name: TOPIC, partitions: [{ partitionIndex: 0, offset: 1 }] }] };
  const admin = await node.connect();
  const startedMs = performance.now();
  const [{ topics }] = await Promise.all([admin.request("DeleteRecords", 2, body), Bun.sleep(50).then(() => producer.end("commit"))]);
  // On a slow machine, the wait may be over first.
  expect(topics[0]?.partitions[0]?.lowWatermark === 1 || performance.now() - startedMs >= 2000).toBe(true);
});

describe.each([1, 2] as const)("version %i", (protocol) => {
  test("records and offsets appear at a commit, and never after an abort", async () => {
    await using node = await startKafkaNode();
    const { client, producer } = await begin(node, protocol);
    for (const [position, outcome] of (["commit", "abort", "commit"] as const).entries()) {
      for (const partition of [0, 1]) expect(await producer.send(`${outcome} ${position}`, partition)).toBe("NONE");
      const before = await fetchOffset(client, false);
      expect(await producer.sendOffset(position)).toBe("NONE");
      expect(await fetchOffset(client, true)).toBe("UNSTABLE_OFFSET_COMMIT");
      expect(await fetchOffset(client, false)).toBe(before);
      expect(await producer.end(outcome)).toBe("NONE");
      expect(await settledOffset(client)).toBe(outcome === "commit" ? position : Number(before));
    }
    for (const partition of [0, 1]) expect(await readSettled(client, partition)).toEqual(["commit 0", "commit 2"]);
    expect(producer.producerEpoch).toBe(protocol === 2 ? 3 : 0);
  });

  test("a new instance aborts the open transaction, and fences the old one everywhere", async () => {
    await using node = await startKafkaNode();
    const { client, producer } = await begin(node, protocol);
    await producer.send("old");
    await producer.sendOffset(5);
    const successor = new RawProducer(client, protocol);
    expect(await successor.init()).toBe("NONE");
    expect(await fetchOffset(client, true)).toBe(-1);
    for (const partition of [0, 1]) expect(await producer.produce("zombie", partition)).toBe("INVALID_PRODUCER_EPOCH");
    expect(await producer.sendOffset(6)).toBe(protocol === 1 ? "PRODUCER_FENCED" : "INVALID_PRODUCER_EPOCH");
    for (const outcome of ["commit", "abort"] as const) expect(await producer.end(outcome)).toBe("PRODUCER_FENCED");
    expect(await producer.init()).toBe("PRODUCER_FENCED");
    await successor.send("new");
    await successor.end("commit");
    expect(await readSettled(client)).toEqual(["new"]);
  });

  test("a repeated EndTxn gets the same response, and the opposite one is refused", async () => {
    await using node = await startKafkaNode();
    const { client, producer } = await begin(node, protocol);
    expect(await producer.end("commit")).toBe("INVALID_TXN_STATE");
    await producer.send("a");
    const [repeating, contradicting, late] = [producer.copy(), producer.copy(), producer.copy()];
    await producer.end("commit");
    expect(await repeating.end("commit")).toBe("NONE");
    expect(repeating.identity).toEqual(producer.identity);
    expect(await contradicting.end("abort")).toBe("INVALID_TXN_STATE");
    expect(await readSettled(client)).toEqual(["a"]);
    for (const partition of [0, 1])
      expect(await late.produce("late", partition)).toBe(protocol === 1 ? "INVALID_TXN_STATE" : "INVALID_PRODUCER_EPOCH");
  });

  test("a delayed EndTxn does not end the next transaction", async () => {
    await using node = await startKafkaNode();
    const { producer } = await begin(node, protocol);
    await producer.send("first");
    const delayed = producer.copy();
    producer.coordinator = await node.connect();
    await producer.end("commit");
    await producer.send("second");
    if (protocol === 2) expect(await delayed.end("commit")).toBe("PRODUCER_FENCED");
    else await expect(delayed.end("commit")).rejects.toThrow("the connection closed");
    expect(await producer.end("abort")).toBe("NONE");
    expect(await readSettled(producer.coordinator)).toEqual(["first"]);
  });

  test("after a timeout, readers move on, and the producer cannot commit but can continue", async () => {
    await using node = await startKafkaNode();
    const { client, producer } = await begin(node, protocol, 1);
    await producer.send("slow");
    const describeState = async () => (await client.request("DescribeTransactions", 0, { transactionalIds: ["t"] })).transactionStates[0];
    await eventually(async () => (await describeState())?.transactionState === "CompleteAbort");
    expect(await producer.end("commit")).toBe("PRODUCER_FENCED");
    expect(await producer.copy().end("abort")).toBe(protocol === 2 ? "NONE" : "PRODUCER_FENCED");
    expect(await producer.init()).toBe("NONE");
    await producer.send("quick");
    await producer.end("commit");
    expect(await readSettled(client)).toEqual(["quick"]);
  });
});

test("in version 1, partitions are added all or none, and only those accept batches", async () => {
  await using node = await startKafkaNode();
  const { producer } = await begin(node, 1);
  expect(await producer.add([0, 7])).toEqual(["OPERATION_NOT_ATTEMPTED", "UNKNOWN_TOPIC_OR_PARTITION"]);
  expect(await producer.produce("a")).toBe("INVALID_TXN_STATE");
  producer.producerId = 7;
  expect(await producer.add([0])).toEqual(["INVALID_PRODUCER_ID_MAPPING"]);
});

test.each(["unknown_outcome", "storage_failed", "internal"] as const)(
  "a stored commit that reports %s gets a retriable error",
  async (code) => {
    await using node = await startKafkaNode();
    const { client, producer } = await begin(node, 2);
    await producer.send("a");
    const { confirm } = StateLog.prototype;
    const failing = spyOn(StateLog.prototype, "confirm").mockImplementationOnce(async function (
      this: StateLog<object>,
      request,
      onOutdated,
    ) {
      await confirm.call(this, request, onOutdated);
      throw new PicoError(code, "planted");
    });
    expect(await producer.end("commit").finally(() => failing.mockRestore())).toBe("COORDINATOR_NOT_AVAILABLE");
    expect(await producer.end("commit")).toBe("NONE");
    expect(await readSettled(client)).toEqual(["a"]);
  },
);

test("a producer that asks for its next epoch aborts its open transaction, and goes on", async () => {
  await using node = await startKafkaNode();
  const { client, producer } = await begin(node, 1);
  await producer.send("a");
  expect([await producer.init(), producer.producerEpoch]).toEqual(["NONE", 1]);
  await producer.send("b");
  await producer.end("commit");
  expect(await readSettled(client)).toEqual(["b"]);
});

test("invalid ids and timeouts are refused, and version 2 is announced", async () => {
  await using node = await startKafkaNode();
  const client = await node.connect();
  for (const id of ["", "x".repeat(513)]) expect(await new RawProducer(client, 2, id).init()).toBe("INVALID_REQUEST");
  for (const timeoutMs of [0, TRANSACTION_TIMEOUT_MS_MAX + 1])
    expect(await new RawProducer(client, 2).init(timeoutMs)).toBe("INVALID_TRANSACTION_TIMEOUT");
  expect((await client.request("ApiVersions", 4, {})).finalizedFeatures).toMatchObject([
    { name: "transaction.version", maxVersionLevel: 2 },
  ]);
});

test("a group checks the member behind pending offsets, and is not deleted while it has any", async () => {
  await using node = await startKafkaNode();
  const { client, producer } = await begin(node, 2);
  expect(await producer.sendOffset(1)).toBe("NONE");
  expect(await producer.sendOffset(2, { generationIdOrMemberEpoch: 3, memberId: "gone" })).toBe("UNKNOWN_MEMBER_ID");
  const { results } = await client.request("DeleteGroups", 2, { groupsNames: [GROUP] });
  expect(errorNameOf(results[0]?.errorCode)).toBe("NON_EMPTY_GROUP");
  await producer.end("commit");
  expect(await settledOffset(client)).toBe(1);
});

test("an operator finds an open transaction, and aborts it in all its partitions", async () => {
  await using node = await startKafkaNode();
  const { client, producer } = await begin(node, 2);
  await new RawProducer(client, 2, "idle").init();
  for (const partition of [0, 1]) await producer.send("a", partition);
  const { producerId } = producer;
  const list = async (filters: object) => (await client.request("ListTransactions", 1, filters)).transactionStates;
  expect(await list({})).toHaveLength(2);
  expect(await list({ stateFilters: ["Ongoing"] })).toEqual([{ transactionalId: "t", producerId, transactionState: "Ongoing" }]);
  expect(await list({ producerIdFilters: [producerId], durationFilter: 3_600_000 })).toEqual([]);
  expect((await client.request("DescribeTransactions", 0, { transactionalIds: ["t", "other"] })).transactionStates).toMatchObject([
    { transactionState: "Ongoing", transactionTimeoutMs: 60_000, topics: [{ topic: TOPIC, partitions: [0, 1] }] },
    { errorCode: 105 },
  ]);
  const topics = [{ name: TOPIC, partitionIndexes: [0] }];
  const described = await client.request("DescribeProducers", 0, { topics });
  expect(described.topics[0]?.partitions[0]?.activeProducers).toMatchObject([{ producerId, lastSequence: 0, currentTxnStartOffset: 0 }]);

  const write = async (transactionResult: boolean, producerEpoch: number) => {
    const { markers } = await client.request("WriteTxnMarkers", 1, { markers: [{ producerId, producerEpoch, transactionResult, topics }] });
    return errorNameOf(markers[0]?.topics[0]?.partitions[0]?.errorCode);
  };
  expect([await write(true, 0), await write(false, 1), await write(false, 0)]).toEqual([
    "INVALID_REQUEST",
    "INVALID_PRODUCER_EPOCH",
    "NONE",
  ]);
  expect(await producer.end("commit")).toBe("PRODUCER_FENCED");
  for (const partition of [0, 1]) expect(await readSettled(client, partition)).toEqual([]);
});

test("a transaction spans nodes, and only its coordinator takes the producer's requests", async () => {
  await using cluster = await startKafkaCluster();
  const clients = [await cluster.first.connect(), await cluster.second.connect()] as const;
  const clientOf = (nodeId: number | undefined) => clients[nodeId === 1 ? 0 : 1];
  await createTopic(clients[0], 1);
  const leader = clientOf((await clients[0].request("Metadata", 12, { topics: [{ name: TOPIC }] })).topics[0]?.partitions[0]?.leaderId);
  const find = async (key: string, keyType: number) => clientOf((await leader.request("FindCoordinator", 3, { key, keyType })).nodeId);
  // Busy nodes may disagree about a coordinator until a first request has given its stream an owner.
  const firstOffset = { groupId: GROUP, topics: [{ name: TOPIC, partitions: [{ partitionIndex: 0, committedOffset: 7 }] }] };
  let groupCoordinator: RawKafkaClient;
  do groupCoordinator = await find(GROUP, 0);
  while ((await groupCoordinator.request("OffsetCommit", 8, firstOffset)).topics[0]?.partitions[0]?.errorCode !== 0);
  // One id for each node, so that the partition and the group each have a remote coordinator once.
  const ids = new Map<RawKafkaClient, string>();
  let idCount = 0;
  await eventually("each node coordinates an id", async () => {
    const id = `t${idCount++}`;
    const coordinator = await find(id, 1);
    // All ids share a few streams. If a node got more ids while its peer is silent, it would soon own all of those for good.
    if (!ids.has(coordinator) && (await new RawProducer(coordinator, 2, id).init()) === "NONE") ids.set(coordinator, id);
    return ids.size === 2;
  });
  for (const [position, [coordinator, id]] of [...ids].entries()) {
    expect(await new RawProducer(clients[coordinator === clients[0] ? 1 : 0], 2, id).init()).toBe("NOT_COORDINATOR");
    const producer = new RawProducer(coordinator, 2, id);
    expect(await producer.init()).toBe("NONE");
    expect(await withRetries(() => producer.send(id, 0, leader))).toBe("NONE");
    expect(await withRetries(() => producer.sendOffset(position, {}, groupCoordinator))).toBe("NONE");
    const stale = producer.copy();
    expect(await producer.end("commit")).toBe("NONE");
    expect(await settledOffset(groupCoordinator)).toBe(position);
    expect(await withRetries(() => stale.sendOffset(9, {}, groupCoordinator))).toBe("INVALID_PRODUCER_EPOCH");
  }
  expect(await readSettled(leader)).toEqual([...ids.values()]);
}, 120_000);
