/** Kafka's clients find the outputs of jobs, most of which have no stream until then. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { ERROR_CODES } from "../../../src/api/kafka/wire/errors.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { kafkaNameOf } from "../../../src/wire/kafka-name.ts";
import { AUTH, issue, ok, ROOT, statusOf } from "../../services/auth/secure-cluster.ts";
import { JobsQueue, sendTo } from "../../services/queues/results/storage/outputs-in-every-place.ts";
import { addResults } from "../../services/queues/service/outputs/results.ts";
import { eventually } from "../../support/eventually.ts";
import { ConsumerClient } from "./groups/consumer-client.ts";
import { buildBatch, textRecord } from "./support/batches.ts";
import { type KafkaNode, startKafkaNode } from "./support/nodes.ts";

let node: KafkaNode;
let client: Awaited<ReturnType<KafkaNode["connect"]>>;
beforeAll(async () => {
  node = await startKafkaNode();
  client = await node.connect();
});
afterAll(() => node[Symbol.asyncDispose]());

async function newOutput() {
  const [name] = await addResults(node.http, crypto.randomUUID(), 1);
  return { name, topic: kafkaNameOf(name) };
}

const lastEventOf = async (name) => JSON.parse((await ok(null, node.http.pico + name)).at(-1).body);

async function listedOutputs(queue) {
  const { topics } = await client.request("Metadata", 12, { topics: null });
  return topics.filter(({ name }) => name.startsWith(`${queue}.output.`));
}

test.each([true, false])("Metadata finds an output with its result if auto-creation is %p", async (allowAutoTopicCreation) => {
  const { name, topic } = await newOutput();
  const { topics } = await client.request("Metadata", 12, { topics: [{ name: topic }], allowAutoTopicCreation });
  expect([topics[0].errorCode, await lastEventOf(name)]).toEqual([ERROR_CODES.NONE, { type: "result", value: 7 }]);
});

test("DescribeTopicPartitions finds an output", async () => {
  const request = { topics: [{ name: (await newOutput()).topic }], responsePartitionLimit: 10, cursor: null };
  expect((await client.request("DescribeTopicPartitions", 0, request)).topics[0].partitions).toHaveLength(1);
});

test("CreateTopics finds that an output's name is taken", async () => {
  const topics = [{ name: (await newOutput()).topic, numPartitions: 1, replicationFactor: 1 }];
  expect((await client.request("CreateTopics", 7, { topics })).topics[0].errorCode).toBe(ERROR_CODES.TOPIC_ALREADY_EXISTS);
});

test("DeleteTopics permanently deletes an output", async () => {
  const { name, topic } = await newOutput();
  const { responses } = await client.request("DeleteTopics", 5, { topicNames: [topic] });
  expect([responses[0].errorCode, await statusOf(null, node.http.pico + name)]).toEqual([ERROR_CODES.NONE, 404]);
});

test("Produce finds that an output is closed", async () => {
  const topicData = [{ name: (await newOutput()).topic, partitionData: [{ index: 0, records: buildBatch([textRecord("1")]) }] }];
  const { responses } = await client.request("Produce", 9, { acks: -1, timeoutMs: 1000, topicData });
  expect(responses[0].partitionResponses[0].errorMessage).toContain("closed");
});

test("a consumer's pattern gets earlier and later outputs, also of a later queue, and costs other queues nothing", async () => {
  await addResults(node.http, "mails", 1);
  await addResults(node.http, "other", 1);
  expect(await listedOutputs("mails")).toEqual([]);
  const member = new ConsumerClient(await node.connect(), "pattern", "");
  await member.enter({ subscribedTopicNames: [], subscribedTopicRegex: "(mails|texts)\\.output\\..*|.*-events" });
  await addResults(node.http, "texts", 1);
  await addResults(node.http, "mails", 1);
  await eventually("the outputs are assigned", async () => (await member.report()) === "NONE" && member.assignment.length === 3);
  await addResults(node.http, "texts", 1);
  expect([(await listedOutputs("texts")).length, await listedOutputs("other")]).toEqual([2, []]);
}, 60_000);

function fetchFrom(topic: string) {
  const topics = [{ topic, partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 10_000 }] }];
  return client.request("Fetch", 12, { maxWaitMs: 0, minBytes: 0, maxBytes: 10_000, topics });
}

test("the lists of all topics have an output that a Kafka client has read, but none that only has a stream", async () => {
  const names = await addResults(node.http, "listed", 2);
  for (const name of names) await lastEventOf(name);
  const describeAll = async () => {
    const { topics } = await client.request("DescribeTopicPartitions", 0, { topics: [], responsePartitionLimit: 1000, cursor: null });
    return topics.map(({ name }) => name).filter((name) => name.startsWith("listed"));
  };
  expect([await listedOutputs("listed"), await describeAll()]).toEqual([[], ["listed"]]);
  const topic = kafkaNameOf(names[0]);
  await fetchFrom(topic);
  await eventually("the output is listed", async () => (await listedOutputs("listed")).length > 0);
  expect([await listedOutputs("listed"), await describeAll()]).toMatchObject([[{ name: topic }], ["listed", topic]]);
});

test("a topic whose name resembles an output's is listed, and is fetched as it was produced", async () => {
  const topic = "games.output.match-2027-11-19";
  const event = '{"type":"dead","player":"p1"}';
  await client.request("CreateTopics", 7, { topics: [{ name: topic, numPartitions: 1, replicationFactor: 1 }] });
  expect(await listedOutputs("games")).toMatchObject([{ name: topic }]);
  const topicData = [{ name: topic, partitionData: [{ index: 0, records: buildBatch([textRecord(event)]) }] }];
  await client.request("Produce", 9, { acks: -1, timeoutMs: 1000, topicData });
  const { responses } = await fetchFrom(topic);
  expect(Buffer.concat([responses[0].partitions[0].records].flat()).toString()).toContain(event);
});

test("Fetch hides a worker's error, unless the queue shows its errors", async () => {
  const queue = new JobsQueue(sendTo(node.http.pico));
  await queue.call("PUT", "", {});
  const { ref, receipt } = await queue.start("order");
  const { stream } = await queue.call("PUT", `/messages/${ref}/output`);
  await queue.call("POST", "/settle", { reject: [{ receipt, error: "secret" }] });
  await queue.call("GET", `/messages/${ref}/output`);
  const fetchError = async () => {
    const { responses } = await fetchFrom(kafkaNameOf(stream));
    return /"error":"(.*?)"/.exec(Buffer.concat([responses[0].partitions[0].records].flat()).toString())?.[1];
  };
  expect(await fetchError()).toBe("the job has failed");
  await queue.call("PATCH", "", { hideErrors: false });
  expect(await fetchError()).toBe("secret");
});

test("a token that gets hidden errors cannot make a table of an output", async () => {
  await using secure = await startKafkaNode({ auth: AUTH });
  const queue = new JobsQueue(sendTo(secure.http.pico, ROOT));
  await queue.call("PUT", "", {});
  const { stream } = await queue.call("PUT", `/messages/${(await queue.start("order")).ref}/output`);
  const scope = { streams: [{ prefix: "/jobs/output/" }], ops: ["read", "create", "trim"], audiences: ["kafka"] } as const;
  const token = await issue(secure.http, scope, "outsider");
  const outsider = await secure.connect();
  await outsider.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await outsider.request("SaslAuthenticate", 2, { authBytes: utf8Encoder.encode(`\0outsider\0${token}`) });
  const refusal = { errorCode: ERROR_CODES.TOPIC_AUTHORIZATION_FAILED, errorMessage: expect.stringContaining("cannot export") };

  const configs = [{ name: "pico.files", value: "parquet" }];
  const resources = [{ resourceType: 2, resourceName: kafkaNameOf(stream), configs }];
  expect((await outsider.request("AlterConfigs", 2, { resources })).responses).toMatchObject([refusal]);
  const topics = [{ name: `${kafkaNameOf(stream)}0`, numPartitions: 1, replicationFactor: 1, assignments: [], configs }];
  expect((await outsider.request("CreateTopics", 5, { topics, timeoutMs: 10_000 })).topics).toMatchObject([refusal]);
});
