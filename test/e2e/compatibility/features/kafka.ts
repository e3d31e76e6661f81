/** Kafka's batches, producers and transactions. The requests are raw, so that a test can continue as a recorded client. */
import { expect } from "bun:test";
import { coordinatorStreamOf } from "../../../../src/services/transactions/coordinator-table.ts";
import { errorName, GroupClient } from "../../../api/kafka/groups/group-client.ts";
import { buildBatch, readFetchedRecords, textRecord } from "../../../api/kafka/support/batches.ts";
import type { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { RawProducer, readSettled } from "../../../api/kafka/transactions/producer.ts";
import { eventually } from "../../../support/eventually.ts";
import { WAIT_MS_MAX } from "../checkout.ts";
import { RECORDING_START_MS } from "../fixture/clock.ts";
import { call, create } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";
import { snapshotGroup } from "./kafka-groups.ts";

const CODECS = ["none", "gzip", "snappy", "lz4", "zstd"] as const;
const TRANSACTION_TIMEOUT_MS = 900_000;
/** This many new epochs make a transaction coordinator store a snapshot. */
const FILLER_EPOCHS = 700;

/** Sends a producer's batch with this number, which has two records whose times are out of order. Returns its offset. */
async function produce(client: RawKafkaClient, name: string, producerId: string, number: number): Promise<number> {
  const compression = CODECS[number] ?? "none";
  // A batch that compresses well is stored as it was sent, and the uncompressed one is converted.
  const records = buildBatch([textRecord(compression, "key"), textRecord("x".repeat(150))], {
    compression,
    producer: { producerId: BigInt(producerId), producerEpoch: 0, baseSequence: 2 * number },
    timestampsMs: [RECORDING_START_MS - 1000, RECORDING_START_MS - 2000],
  });
  const { responses } = await client.request("Produce", 9, { acks: -1, topicData: [{ name, partitionData: [{ index: 0, records }] }] });
  const result = responses[0]?.partitionResponses[0];
  expect(errorName(result?.errorCode)).toBe("NONE");
  return Number(result?.baseOffset);
}

/** Reads the committed records of partition 0. */
async function fetchCommitted(client: RawKafkaClient, topic: string, fetchOffset = 0): Promise<object[]> {
  const topics = [{ topic, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 1_000_000 }] }];
  const { responses } = await client.request("Fetch", 12, { isolationLevel: 1, maxWaitMs: 0, minBytes: 1, topics });
  const partition = responses[0]?.partitions[0];
  expect(errorName(partition?.errorCode)).toBe("NONE");
  if (fetchOffset >= Number(partition?.lastStableOffset)) return [];
  const records = readFetchedRecords(partition?.records ?? null).map(({ offset, timestampMs, body }) => ({
    offset,
    timestampMs,
    body: Buffer.from(body ?? []).toString(),
  }));
  const next = (records.at(-1)?.offset ?? fetchOffset - 1) + 1;
  return [...records, ...(await fetchCommitted(client, topic, next))];
}

/** A producer holds its id. */
export const kafka: Feature<string> = {
  async write(node, name) {
    using client = await node.connectKafka();
    await create(`${node.pico}/${name}`, { "pico-partitions": "2" });
    const producerId = String((await client.request("InitProducerId", 4, { transactionalId: null })).producerId);
    for (const number of CODECS.keys()) await produce(client, name, producerId, number);
    return producerId;
  },

  async read(node, name) {
    using client = await node.connectKafka();
    const { clusterId, topics } = await client.request("Metadata", 12, { topics: [{ name }] });
    return {
      clusterId,
      topicId: topics[0]?.topicId,
      overHttp: await call("GET", `${node.pico}/${name}?partition=0`),
      records: await fetchCommitted(client, name),
    };
  },

  async resume(node, name, producerId) {
    using client = await node.connectKafka();
    // The first is a retry, which gets its original offset.
    expect(await produce(client, name, producerId, 3)).toBe(6);
    expect(await produce(client, name, producerId, 5)).toBe(10);
  },
};

/** Begins a transaction with a record in each partition, and an offset of the group. */
async function transact(producer: RawProducer, name: string, value: string, committedOffset: number): Promise<void> {
  const client = producer.coordinator;
  for (const partition of [0, 1]) expect(await producer.send(value, partition, client, name)).toBe("NONE");
  const body = { ...producer.identity, groupId: name };
  expect(await client.request("AddOffsetsToTxn", 3, body)).toMatchObject({ errorCode: 0 });
  const topics = [{ name, partitions: [{ partitionIndex: 0, committedOffset, committedMetadata: value }] }];
  expect(await client.request("TxnOffsetCommit", 3, { ...body, topics })).toMatchObject({ topics: [{ partitions: [{ errorCode: 0 }] }] });
}

function idWithSameCoordinator(id: string): string {
  for (let number = 0; ; number++) {
    const candidate = `filler-${number}-`.padEnd(200, "x");
    if (coordinatorStreamOf(candidate) === coordinatorStreamOf(id)) return candidate;
  }
}

/** An aborted, a committed and an open transaction. */
export const transactions: Feature<{ producerId: string; producerEpoch: number }> = {
  async write(node, name) {
    using client = await node.connectKafka();
    await create(`${node.pico}/${name}`, { "pico-partitions": "2" });
    const settings = { kafkaTimestampType: "LogAppendTime", kafkaTimestampAheadMs: 5000, kafkaMaxMessageBytes: 60_000 };
    await call("PATCH", `${node.pico}/_streams/${name}`, settings);
    const producer = new RawProducer(client, 1, name);
    expect(await producer.init(TRANSACTION_TIMEOUT_MS)).toBe("NONE");
    await transact(producer, name, "aborted", 1);
    expect(await producer.end("abort")).toBe("NONE");
    await transact(producer, name, "committed", 2);
    expect(await producer.end("commit")).toBe("NONE");
    await transact(producer, name, "open", 3);
    return { producerId: String(producer.producerId), producerEpoch: producer.producerEpoch };
  },

  async condense(node, name) {
    using client = await node.connectKafka();
    await snapshotGroup(new GroupClient(client, name, name));
    const filler = new RawProducer(client, 1, idWithSameCoordinator(name));
    for (let count = 0; count < FILLER_EPOCHS; count++) expect(await filler.init()).toBe("NONE");
  },

  async read(node, name) {
    using client = await node.connectKafka();
    const { transactionStates } = await client.request("DescribeTransactions", 0, { transactionalIds: [name] });
    return {
      settings: await call("GET", `${node.pico}/_streams/${name}`),
      states: transactionStates.map((state) => ({ ...state, producerId: String(state.producerId) })),
      overHttp: await call("GET", `${node.pico}/${name}?partition=0`),
      records: await fetchCommitted(client, name),
      offsets: await new GroupClient(client, name, name).offsets(),
    };
  },

  async resume(node, name, { producerId, producerEpoch }) {
    using client = await node.connectKafka();
    const producer = Object.assign(new RawProducer(client, 1, name), { producerId: BigInt(producerId), producerEpoch });
    expect(await producer.end("commit")).toBe("NONE");
    for (const partition of [0, 1]) expect(await readSettled(client, partition, name)).toEqual(["committed", "open"]);
    const group = new GroupClient(client, name, name);
    await eventually("the transaction's offset is committed", async () => (await group.offsets([0])) === `${name}/0=3:open`, WAIT_MS_MAX);
  },

  async afterYears(node, name) {
    using client = await node.connectKafka();
    for (const partition of [0, 1]) expect(await readSettled(client, partition, name)).toEqual(["committed"]);
  },
};
