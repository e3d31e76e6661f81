/** After a timeout, librdkafka gets errors from which it recovers. Whatever else ends its transaction still fences it. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import { errorNameOf, fetchOffset, GROUP, RawProducer, readSettled, TOPIC } from "./producer.ts";

setDefaultTimeout(180_000);

const RESUME = "UNKNOWN_PRODUCER_ID";

async function start(node: KafkaNode, timeoutMs: number, clientSoftwareName = "confluent-kafka-python", addVersion = 0) {
  const client = await node.connect();
  if (clientSoftwareName !== "") await client.request("ApiVersions", 3, { clientSoftwareName, clientSoftwareVersion: "1" });
  await client.request("CreateTopics", 7, { topics: [{ name: TOPIC, numPartitions: 2, replicationFactor: 1 }] });
  const producer = new RawProducer(client, 1);
  producer.addVersion = addVersion;
  expect(await producer.init(timeoutMs)).toBe("NONE");
  return { client, producer };
}

async function untilAborted({ coordinator }: RawProducer): Promise<void> {
  const describe = async () => (await coordinator.request("DescribeTransactions", 0, { transactionalIds: ["t"] })).transactionStates[0];
  await eventually(async () => (await describe())?.transactionState === "CompleteAbort");
}

test("every request of a timed-out transaction is refused, and its producer goes on with the next epoch", async () => {
  await using node = await startKafkaNode();
  const { client, producer } = await start(node, 1);
  await producer.send("slow");
  await producer.sendOffset(1);
  await untilAborted(producer);
  for (const partition of [0, 1]) expect(await producer.produce("late", partition)).toBe(RESUME);
  expect(await producer.add([1])).toEqual([RESUME]);
  expect((await client.request("AddOffsetsToTxn", 0, { ...producer.identity, groupId: GROUP })).errorCode).toBe(0);
  expect(await producer.sendOffset(2)).toBe(RESUME);
  for (const outcome of ["commit", "abort"] as const) expect(await producer.end(outcome)).toBe(RESUME);

  const [repeating, old] = [producer.copy(), producer.copy()];
  expect([await producer.init(), await repeating.init()]).toEqual(["NONE", "NONE"]);
  expect(repeating.identity).toEqual(producer.identity);
  expect(await producer.send("quick")).toBe("NONE");
  expect([await old.produce("late"), await old.end("commit")]).toEqual(["INVALID_PRODUCER_EPOCH", "PRODUCER_FENCED"]);
  expect(await producer.end("commit")).toBe("NONE");
  expect([await readSettled(client), await readSettled(client, 1), await fetchOffset(client, true)]).toEqual([["quick"], [], -1]);
});

test("a new instance fences a producer that has timed out", async () => {
  await using node = await startKafkaNode();
  const { client, producer } = await start(node, 1);
  await producer.sendOffset(1);
  await untilAborted(producer);
  expect(await producer.end("abort")).toBe(RESUME);
  expect(await new RawProducer(client, 1).init()).toBe("NONE");
  expect([await producer.produce("late"), await producer.sendOffset(2)]).toEqual(["INVALID_PRODUCER_EPOCH", "INVALID_PRODUCER_EPOCH"]);
  expect([await producer.end("abort"), await producer.init()]).toEqual(["PRODUCER_FENCED", "PRODUCER_FENCED"]);
});

test("an operator's abort fences librdkafka", async () => {
  await using node = await startKafkaNode();
  const { client, producer } = await start(node, 600_000);
  await producer.send("a");
  const marker = { ...producer.identity, topics: [{ name: TOPIC, partitionIndexes: [0] }] };
  const { markers } = await client.request("WriteTxnMarkers", 1, { markers: [marker] });
  expect(errorNameOf(markers[0]?.topics[0]?.partitions[0]?.errorCode)).toBe("NONE");
  expect([await producer.produce("b"), await producer.sendOffset(1)]).toEqual(["INVALID_PRODUCER_EPOCH", "INVALID_PRODUCER_EPOCH"]);
  for (const outcome of ["commit", "abort"] as const) expect(await producer.end(outcome)).toBe("PRODUCER_FENCED");
});

test.each([
  ["apache-kafka-java", 3],
  ["", 0],
])("a timeout fences a client that is named %j and adds with version %i", async (name, addVersion) => {
  await using node = await startKafkaNode();
  const { producer } = await start(node, 1, name, addVersion);
  await producer.send("slow");
  await untilAborted(producer);
  expect([await producer.produce("late"), await producer.end("commit")]).toEqual(["INVALID_PRODUCER_EPOCH", "PRODUCER_FENCED"]);
});
