/** Checks the codec and the test support against a real Kafka broker. It needs Java and Maven. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { APIS } from "../../../src/api/kafka/wire/apis.ts";
import { ERROR_CODES } from "../../../src/api/kafka/wire/errors.ts";
import { COMPRESSIONS } from "../../../src/engine/kafka-batch/compression.ts";
import { eventually } from "../../support/eventually.ts";
import { buildBatch, readFetchedRecords, TIMESTAMP_MS, textRecord } from "./support/batches.ts";
import { type KafkaBroker, startKafkaBroker } from "./support/broker.ts";
import { invalidBatches } from "./support/invalid-batches.ts";
import { runKafkaTool } from "./support/java.ts";
import { RawKafkaClient } from "./support/raw-client.ts";

const TIMEOUT_MS = 120_000;
const ANSWER_TIMEOUT_MS = 5000;

let broker: KafkaBroker;
beforeAll(async () => {
  // The records' timestamps are years old, so the default retention would delete them after half a minute.
  broker = await startKafkaBroker({ properties: { "log.retention.ms": -1 } });
}, 900_000);
afterAll(() => broker?.[Symbol.asyncDispose]());

async function connectWithTopic(name: string): Promise<RawKafkaClient> {
  const client = await RawKafkaClient.connect(broker.port);
  await client.request("CreateTopics", 7, { topics: [{ name, numPartitions: 1, replicationFactor: 1 }] });
  const latest = { replicaId: -1, topics: [{ name, partitions: [{ timestamp: -1 }] }] };
  await eventually(async () => (await client.request("ListOffsets", 7, latest)).topics[0]?.partitions[0]?.errorCode === 0);
  return client;
}

async function produce(client: RawKafkaClient, version: number, name: string, records: Uint8Array | null) {
  const response = await client.request("Produce", version, {
    acks: -1,
    timeoutMs: 30_000,
    topicData: [{ name, partitionData: [{ records }] }],
  });
  return response.responses[0]?.partitionResponses[0];
}

test(
  "the raw client produces and fetches in every version, and Kafka's consumer reads the records",
  async () => {
    using client = await connectWithTopic("versions");
    const expected = [];
    for (let version: number = APIS.Produce.minVersion; version <= APIS.Produce.maxVersion; version++) {
      const record = { ...textRecord(`value ${version}`, "key"), headers: [{ name: "h", value: null }] };
      const batch = buildBatch([record], { compression: COMPRESSIONS[(version - 3) % COMPRESSIONS.length] ?? "none" });
      expect(await produce(client, version, "versions", batch)).toMatchObject({ errorCode: 0, baseOffset: expected.length });
      expected.push({ ...record, offset: expected.length, timestampMs: TIMESTAMP_MS });
    }
    for (let version: number = APIS.Fetch.minVersion; version <= APIS.Fetch.maxVersion; version++) {
      const response = await client.request("Fetch", version, {
        topics: [{ topic: "versions", partitions: [{ partitionMaxBytes: 2 ** 20 }] }],
      });
      expect(readFetchedRecords(response.responses[0]?.partitions[0]?.records ?? null)).toEqual(expected);
    }
    const args = ["--topic", "versions", "--from-beginning", "--max-messages", "2"];
    expect(await runKafkaTool("consumer.ConsoleConsumer", broker.address, args)).toMatchObject({
      exitCode: 0,
      stdout: "value 3\nvalue 4\n",
    });
  },
  TIMEOUT_MS,
);

test(
  "Kafka answers the invalid batches as recorded",
  async () => {
    using _ = await connectWithTopic("invalid");
    const names = new Map<number | undefined, string>(Object.entries(ERROR_CODES).map(([name, code]) => [code, name]));
    const expected: string[] = [];
    const actual: string[] = [];
    for (const { name, batch, error, kafkaError, produceVersion } of invalidBatches()) {
      using client = await RawKafkaClient.connect(broker.port);
      const response = produce(client, produceVersion, "invalid", batch).then((partition) => names.get(partition?.errorCode), String);
      const answer = await Promise.race([response, Bun.sleep(ANSWER_TIMEOUT_MS).then(() => "no answer")]);
      expected.push(`${name}: ${kafkaError ?? error}`);
      actual.push(`${name}: ${answer}`);
    }
    expect(actual).toEqual(expected);
  },
  TIMEOUT_MS,
);
