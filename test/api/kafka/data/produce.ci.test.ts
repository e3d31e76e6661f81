import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { KAFKA_REQUEST_PARTITIONS_MAX } from "../../../../src/domain/limits.ts";
import { COMPRESSIONS } from "../../../../src/engine/kafka-batch/compression.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { settingsIn } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { buildBatch, textRecord } from "../support/batches.ts";
import { type KafkaNode, startKafkaCluster, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { createStream, fetchAll, fetchFrom, listOffset, produce, produceAll, produceBody } from "./requests.ts";

setDefaultTimeout(180_000);

const JSON_BATCH = { "Content-Type": "application/vnd.picomq.batch+json" };
const OUT_OF_ORDER = "OUT_OF_ORDER_SEQUENCE_NUMBER";
const NOT_LEADER = "NOT_LEADER_OR_FOLLOWER";

let node: KafkaNode;
let client: RawKafkaClient;

beforeAll(async () => {
  node = await startKafkaNode();
  client = await node.connect();
});
afterAll(() => node[Symbol.asyncDispose]());

function from(baseSequence: number, producerEpoch = 0, producerId = 2n ** 62n) {
  return { producer: { producerId, producerEpoch, baseSequence } };
}

describe("one log", () => {
  const headers = [
    { name: "naïve", value: utf8Encoder.encode("1") },
    { name: "naïve", value: null },
  ];
  const records: NewRecord[] = [
    textRecord("a"),
    { ...textRecord("b", "k"), headers },
    { ...textRecord("", "k"), body: null },
    textRecord("", ""),
  ];
  const asJson = [
    { body: "a" },
    {
      key: "k",
      headers: [
        { name: "naïve", value: "1" },
        { name: "naïve", value: null },
      ],
      body: "b",
    },
    { key: "k", body: null },
    { key: "", body: "" },
  ];

  test.each([...COMPRESSIONS])("records produced with compression %s read the same through both HTTP protocols", async (compression) => {
    await createStream(node, `in/${compression}`);
    const before = Date.now();
    expect(await produce(client, `in.${compression}`, records, { compression, timestampsMs: [5, -1, 9, 7] })).toBe(0);
    const read = (await (await fetch(`${node.http.pico}/in/${compression}`)).json()) as { timestamp: number }[];
    const eventTimes = [5, undefined, 9, 7];
    expect(read).toEqual(asJson.map((record, seq) => ({ ...record, seq, timestamp: expect.any(Number), event_time: eventTimes[seq] })));
    expect(read[0]?.timestamp).toBeGreaterThan(before - 60_000);
    expect(await (await fetch(`${node.http.durableStreams}/in/${compression}?offset=-1`)).text()).toBe("ab");
    expect((await fetchFrom(client, { topic: `in.${compression}`, offset: 0 })).records.map((each) => each.timestampMs)).toEqual([
      5, -1, 9, 7,
    ]);
  });

  test("records appended through both HTTP protocols are fetched the same, with their append times", async () => {
    await createStream(node, "out", { "Content-Type": "text/plain" });
    const response = await fetch(`${node.http.pico}/out`, {
      method: "POST",
      headers: JSON_BATCH,
      body: JSON.stringify({ records: asJson }),
    });
    await fetch(`${node.http.durableStreams}/out`, { method: "POST", headers: { "Content-Type": "text/plain" }, body: "last" });
    const fetched = (await fetchFrom(client, { topic: "out", offset: 0 })).records;
    expect(fetched).toEqual(
      [...records, textRecord("last")].map((record, offset) => ({ ...record, offset, timestampMs: expect.any(Number) })),
    );
    expect(fetched[0]?.timestampMs).toBe(Number(response.headers.get("Pico-Timestamp")));
  });

  test("a key has the same partition through HTTP as with Kafka's Java client", async () => {
    await createStream(node, "keyed", { "Pico-Partitions": "5" });
    // Java's murmur2 of each key.
    for (const [key, hash] of Object.entries({ a: -1563381124, foobar: -790332482, "user-7": 696778364 })) {
      const partition = (hash & 0x7fffffff) % 5;
      await fetch(`${node.http.pico}/keyed`, { method: "POST", headers: { "Pico-Key": key }, body: "http" });
      const offset = Number(await produce(client, "keyed", [textRecord("kafka", key)], { partition })) - 1;
      expect((await fetchFrom(client, { topic: "keyed", partition, offset })).values).toEqual(["http", "kafka"]);
      const read = await (await fetch(`${node.http.pico}/keyed?partition=${partition}&seq=${offset}`)).json();
      expect(read).toMatchObject([
        { key, body: "http" },
        { key, body: "kafka" },
      ]);
    }
  });

  test("a JSON stream takes any value, and its HTTP readers still get valid JSON", async () => {
    await createStream(node, "json", { "Content-Type": "application/json" });
    await produce(client, "json", ['{"a":1}', "{not json", { ...textRecord(""), body: null }]);
    expect(await (await fetch(`${node.http.durableStreams}/json?offset=-1`)).json()).toEqual([{ a: 1 }, "{not json", null]);
  });
});

describe("a request", () => {
  test("writes its batches in order, and each fails alone", async () => {
    await createStream(node, "many", { "Pico-Partitions": "2" });
    await createStream(node, "closed", { "Pico-Closed": "true" });
    const records = buildBatch([textRecord("a"), textRecord("b")]);
    const future = buildBatch([textRecord("a")], { timestampsMs: [Date.now() + 2 * 3_600_000] });
    const topicData = [
      { name: "many", partitionData: [...[0, 1, 2, 0].map((index) => ({ index, records })), { index: 1, records: future }] },
      { name: "closed", partitionData: [{ index: 0, records }] },
    ];
    expect(await produceAll(client, { acks: 1, topicData })).toEqual([
      0,
      0,
      "UNKNOWN_TOPIC_OR_PARTITION",
      2,
      "INVALID_TIMESTAMP",
      "POLICY_VIOLATION",
    ]);
  });

  test.each([...COMPRESSIONS])("is told which records of a batch with compression %s are invalid", async (compression) => {
    const name = `blamed-${compression}`;
    const configs = [{ name: "cleanup.policy", value: "compact" }];
    await client.request("CreateTopics", 7, { topics: [{ name, numPartitions: 1, replicationFactor: 1, configs }] });
    const blamed = async (lastMs: number) => {
      const batch = buildBatch([textRecord("a", "k"), textRecord("b"), textRecord("c", "k")], {
        compression,
        timestampsMs: [1, 2, lastMs],
      });
      const response = (await client.request("Produce", 12, produceBody(name, batch))).responses[0]?.partitionResponses[0];
      return [response?.errorCode, response?.recordErrors.map(({ batchIndex }) => batchIndex)];
    };
    expect(await blamed(3)).toEqual([ERROR_CODES.INVALID_RECORD, [1]]);
    expect(await blamed(2 * Date.now())).toEqual([ERROR_CODES.INVALID_TIMESTAMP, [1, 2]]);
  });

  test("is told which topic is closed", async () => {
    await createStream(node, "eu/ended", { "Pico-Closed": "true" });
    const { responses } = await client.request("Produce", 12, produceBody("eu.ended", buildBatch([textRecord("a")])));
    expect(responses[0]?.partitionResponses[0]?.errorMessage).toBe("topic eu.ended is closed and accepts no more records");
  });

  test("is not overtaken by the next one while it is decoded", async () => {
    await createStream(node, "pipelined");
    const large = Array.from({ length: 2000 }, (_, i) => String(i).repeat(200));
    const results = [produce(client, "pipelined", large, { compression: "gzip" }), produce(client, "pipelined", ["small"])];
    expect(await Promise.all(results)).toEqual([0, 2000]);
    expect((await fetchFrom(client, { topic: "pipelined", offset: 1999 })).values).toEqual(["1999".repeat(200), "small"]);
  });

  test("has a budget for decompression, beyond which batches are to be sent again", async () => {
    await createStream(node, "bombs");
    const records = buildBatch([{ ...textRecord(""), body: new Uint8Array(17 * MIB) }], { compression: "zstd" });
    const topicData = [{ name: "bombs", partitionData: Array(66).fill({ index: 0, records }) }];
    expect(await produceAll(client, { acks: 1, topicData })).toEqual([
      ...Array(64).fill("MESSAGE_TOO_LARGE"),
      ...Array(2).fill("REQUEST_TIMED_OUT"),
    ]);
  });

  test("may be larger than --max-request-size, but a batch or a request of another kind may not", async () => {
    const configs = [{ name: "max.message.bytes", value: String(64 * MIB) }];
    await client.request("CreateTopics", 7, { topics: [{ name: "wide", numPartitions: 3, replicationFactor: 1, configs }] });
    const partitionData = [1, 33, 1].map((size, index) => ({
      index,
      records: buildBatch([{ ...textRecord(""), body: new Uint8Array(size * MIB) }]),
    }));
    expect(await produceAll(client, { acks: 1, topicData: [{ name: "wide", partitionData }] })).toEqual([0, "MESSAGE_TOO_LARGE", 0]);
    using other = await node.connect();
    await expect(other.request("SyncGroup", 5, { assignments: [{ assignment: new Uint8Array(33 * MIB) }] })).rejects.toThrow("closed");
  });

  test("with acks=0 gets no response, and a failure closes the connection", async () => {
    await createStream(node, "quiet");
    using quiet = await node.connect();
    quiet.send("Produce", 12, { ...produceBody("quiet", buildBatch([textRecord("a")])), acks: 0 });
    expect(await produce(quiet, "quiet", ["b"])).toBe(1);
    quiet.send("Produce", 12, { ...produceBody("missing", buildBatch([textRecord("a")])), acks: 0 });
    await quiet.closed;
  });

  test("with invalid acks is rejected", async () => {
    const body = produceBody("any", buildBatch([textRecord("a")]));
    expect(await produceAll(client, { ...body, acks: 2 })).toEqual(["INVALID_REQUIRED_ACKS"]);
  });

  test("with too many partitions closes the connection", async () => {
    using other = await node.connect();
    const partitionData = Array(KAFKA_REQUEST_PARTITIONS_MAX + 1).fill({ index: 0, records: null });
    await expect(produceAll(other, { acks: 1, topicData: [{ name: "any", partitionData }] })).rejects.toThrow("closed");
  });
});

describe("an idempotent producer", () => {
  test("gets a new id each time", async () => {
    const first = await client.request("InitProducerId", 4, { transactionalId: null });
    const second = await client.request("InitProducerId", 4, { transactionalId: null, producerId: first.producerId, producerEpoch: 0 });
    expect([first.producerEpoch, first.producerId >= 0, second.producerId === first.producerId]).toEqual([0, true, false]);
  });

  test("gets the first offset for a retry of its last five batches, and an error for any other sequence", async () => {
    await createStream(node, "retries");
    const send = (sequence: number, epoch = 1) => produce(client, "retries", ["a", "b"], from(sequence, epoch));
    const sequences = [0, 2, 4, 6, 8, 10];
    expect(await Promise.all([...sequences, 10].map((sequence) => send(sequence)))).toEqual([...sequences, 10]);
    expect(await Promise.all([...sequences, 3, 13].map((sequence) => send(sequence)))).toEqual([
      OUT_OF_ORDER,
      2,
      4,
      6,
      8,
      10,
      OUT_OF_ORDER,
      OUT_OF_ORDER,
    ]);
    expect([await send(12, 0), await send(10, 2), await send(0, 2), await send(12, 1)]).toEqual([
      "INVALID_PRODUCER_EPOCH",
      OUT_OF_ORDER,
      12,
      "INVALID_PRODUCER_EPOCH",
    ]);
  });

  test("that is unknown may start anywhere after one retry, and its sequence wraps", async () => {
    await createStream(node, "unknown");
    const flight = () =>
      Promise.all([produce(client, "unknown", ["a", "b", "c"], from(2 ** 31 - 2)), produce(client, "unknown", ["d"], from(1))]);
    expect([await flight(), await flight(), await flight()]).toEqual([
      [NOT_LEADER, NOT_LEADER],
      [0, 3],
      [0, 3],
    ]);
  });

  test.each([
    ["is empty", []],
    ["has records", ["other"]],
  ])("goes on in order after its topic is deleted and created again, if the new one %s", async (_, others) => {
    const topic = `again-${others.length}`;
    const send = (...sequences: number[]) => Promise.all(sequences.map((each) => produce(client, topic, [String(each)], from(each))));
    await createStream(node, topic);
    await send(0, 1);
    await client.request("DeleteTopics", 5, { topicNames: [topic] });
    await createStream(node, topic);
    if (others.length > 0) await produce(client, topic, others);
    expect(await send(2, 3, 4)).toEqual([NOT_LEADER, NOT_LEADER, NOT_LEADER]);
    // As from a connection that the client has given up.
    expect(await send(3, 4)).toEqual([NOT_LEADER, NOT_LEADER]);
    expect(await send(2, 3, 4, 2)).toEqual([0, 1, 2, 0].map((offset) => offset + others.length));
    expect((await fetchFrom(client, { topic, offset: 0 })).values).toEqual([...others, "2", "3", "4"]);
  });

  test("need not retry with the version of kafkajs, unless an earlier batch was rejected", async () => {
    const send = async (sequence: number, producerId: bigint) => {
      const body = produceBody("seventh", buildBatch([textRecord("a")], from(sequence, 0, producerId)));
      return (await client.request("Produce", 7, body)).responses[0]?.partitionResponses[0]?.errorCode;
    };
    expect(await send(5, 1n)).toBe(ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
    await createStream(node, "seventh");
    expect([await send(6, 1n), await send(6, 2n)]).toEqual([ERROR_CODES[NOT_LEADER], ERROR_CODES.NONE]);
  });

  test("cannot overtake a batch that arrived while its topic did not exist", async () => {
    const send = (sequence: number) => produce(client, "between", ["a"], from(sequence));
    expect(await send(5)).toBe("UNKNOWN_TOPIC_OR_PARTITION");
    await createStream(node, "between");
    expect([await send(6), await send(6), await send(5), await send(6)]).toEqual([NOT_LEADER, NOT_LEADER, 0, 1]);
  });

  test("does not wait for a batch that a deleted topic of the same name rejected", async () => {
    const send = (sequence: number) => produce(client, "stale", ["a"], from(sequence));
    await createStream(node, "stale");
    expect(await send(5)).toBe(NOT_LEADER);
    await client.request("DeleteTopics", 5, { topicNames: ["stale"] });
    await createStream(node, "stale");
    expect([await send(9), await send(9)]).toEqual([NOT_LEADER, 0]);
  });

  test.each([
    ["INVALID_TIMESTAMP", "a", Date.now() + 2 * 3_600_000],
    ["MESSAGE_TOO_LARGE", "x".repeat(2 * MIB), 0],
  ])("goes on after its first record has failed with %s", async (error, value, timestampMs) => {
    await createStream(node, error);
    expect(await produce(client, error, [value], { ...from(0), timestampsMs: [timestampMs] })).toBe(error);
    expect([await produce(client, error, ["b"], from(1)), await produce(client, error, ["b"], from(1))]).toEqual([NOT_LEADER, 0]);
  });

  test("whose first batch is rejected cannot write the next one ahead of it", async () => {
    await createStream(node, "ordered");
    await produce(client, "ordered", ["other"]);
    const results = [produce(client, "ordered", ["a", "x".repeat(2 * MIB)], from(0)), produce(client, "ordered", ["c"], from(2))];
    expect(await Promise.all(results)).toEqual(["MESSAGE_TOO_LARGE", NOT_LEADER]);
    expect(await produce(client, "ordered", ["c"], from(2))).toBe(NOT_LEADER);
    expect([await produce(client, "ordered", ["a", "b"], from(0)), await produce(client, "ordered", ["c"], from(2))]).toEqual([1, 3]);
  });

  test("is remembered after a restart, as are its timestamps", async () => {
    await using folder = await makeTemporaryFolder();
    const settings = { ...settingsIn(folder.path), auth: { isRequired: false, bootstrapToken: null } };
    for (const isFirst of [true, false]) {
      await using restarted = await startKafkaNode(settings);
      if (isFirst) await createStream(restarted, "s");
      using connection = await restarted.connect();
      expect(await produce(connection, "s", ["a", "b"], { ...from(0), timestampsMs: [30, 10] })).toBe(0);
      expect(await produce(connection, "s", ["c"], { ...from(2), timestampsMs: [20] })).toBe(2);
      expect([await listOffset(connection, "s", -1), await listOffset(connection, "s", -3)]).toEqual([
        [3, -1],
        [0, 30],
      ]);
    }
  });

  test("and a waiting consumer follow a transfer", async () => {
    await using cluster = await startKafkaCluster({ slots: 1 });
    const [source, target, consumer] = await Promise.all([cluster.first.connect(), cluster.second.connect(), cluster.first.connect()]);
    await createStream(cluster.first, "s");
    expect([await produce(source, "s", ["a"], from(0)), await produce(source, "s", ["b"], from(1))]).toEqual([0, 1]);
    expect(await produce(target, "s", ["c"], from(2))).toBe(NOT_LEADER);
    const waiting = fetchAll(consumer, [{ topic: "s", offset: 2 }], { minBytes: 1, maxWaitMs: 600_000 });
    const body = JSON.stringify({ stream: "/s", toNode: 2 });
    await fetch(`${cluster.first.http.admin}/admin/transfer`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    expect(await waiting).toMatchObject([{ error: NOT_LEADER }]);
    await eventually(async () => (await listOffset(target, "s", -1)) !== NOT_LEADER);
    expect([await produce(target, "s", ["a"], from(0)), await produce(target, "s", ["c"], from(2))]).toEqual([0, 2]);

    // A new producer's first batch goes to the old leader, and its second to the new one.
    const late = (connection: RawKafkaClient, sequence: number) => produce(connection, "s", ["late"], from(sequence, 0, 7n));
    expect([await late(source, 0), await late(target, 1), await late(target, 0), await late(target, 1)]).toEqual([
      NOT_LEADER,
      NOT_LEADER,
      3,
      4,
    ]);
    // A producer that the stream has forgotten has no earlier batch to send.
    const forgotten = () => produce(target, "s", ["forgotten"], from(9, 0, 8n));
    expect([await forgotten(), await forgotten()]).toEqual([NOT_LEADER, 5]);
  });
});

test("a producer is asked to pause only if it has five requests in flight while the WAL waits for its budget", async () => {
  const longestPause = async (connection: RawKafkaClient, requestCount: number) => {
    const body = produceBody("paced", buildBatch([textRecord("a")]));
    const ids = Array.from({ length: requestCount }, () => connection.send("Produce", 12, body));
    const pauses: number[] = [];
    for (const id of ids) pauses.push((await connection.receive("Produce", 12, id)).throttleTimeMs);
    return Math.max(...pauses);
  };
  await createStream(node, "/paced");
  expect(await longestPause(client, 5)).toBe(0);
  await using paced = await startKafkaNode({ walWritesPerSecond: 1 });
  await createStream(paced, "/paced");
  const connection = await paced.connect();
  expect(await longestPause(connection, 1)).toBe(0);
  // On a slow machine, the five may not wait for the same write.
  let pauseMs = 0;
  for (let tries = 0; tries < 30 && pauseMs === 0; tries++) pauseMs = await longestPause(connection, 5);
  expect(pauseMs).toBeGreaterThan(0);
});
