/** What a Kafka client, and the node's log, learn about an elastic topic. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { ERROR_CODES } from "../../../src/api/kafka/wire/errors.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { AUTH, issue, ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { silentLog } from "../../support/silent-log.ts";
import { buildBatch, textRecord } from "./support/batches.ts";
import { type KafkaNode, startKafkaNode } from "./support/nodes.ts";
import type { RawKafkaClient } from "./support/raw-client.ts";

const { NONE, INVALID_TOPIC_EXCEPTION: INVALID, TOPIC_AUTHORIZATION_FAILED: DENIED } = ERROR_CODES;
const REASON = expect.stringMatching(/elastic topic.*64 or more partitions/);

let node: KafkaNode;
let warnings: { message: string; topic: unknown }[];

beforeEach(async () => {
  warnings = [];
  const warn = (message: string, fields?: Readonly<Record<string, unknown>>) => {
    if (message.includes("elastic")) warnings.push({ message, topic: fields?.topic });
  };
  node = await startKafkaNode({ auth: AUTH }, { ...silentLog, warn });
  await ok(ROOT, `${node.http.pico}/clicks`, { method: "PUT", headers: { "pico-segments": "1..4" } });
  await ok(ROOT, `${node.http.pico}/orders`, { method: "PUT" });
});

afterEach(() => node[Symbol.asyncDispose]());

async function connect(user = "root", token = ROOT) {
  const client = await node.connect();
  await client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await client.request("SaslAuthenticate", 2, { authBytes: utf8Encoder.encode(`\0${user}\0${token}`) });
  return client;
}

async function describeTopic(client: RawKafkaClient, name: string, allowAutoTopicCreation = false) {
  return (await client.request("Metadata", 12, { topics: [{ name }], allowAutoTopicCreation })).topics[0];
}

function joinGroup(client: RawKafkaClient, subscribedTopicNames: string[]) {
  const member = { groupId: "billing", memberId: crypto.randomUUID(), memberEpoch: 0, rebalanceTimeoutMs: 300_000 };
  return client.request("ConsumerGroupHeartbeat", 1, { ...member, subscribedTopicNames, topicPartitions: [] });
}

/** The responses of the requests that a client can begin with. */
async function responsesFor(client: RawKafkaClient, name: string) {
  const topicData = [{ name, partitionData: [{ index: 0, records: buildBatch([textRecord("a")]) }] }];
  const offsets = [{ name, partitions: [{ partitionIndex: 0, committedOffset: 0 }] }];
  return {
    metadata: await describeTopic(client, name),
    create: (await client.request("CreateTopics", 7, { topics: [{ name, numPartitions: 1, replicationFactor: 1 }] })).topics[0],
    produce: (await client.request("Produce", 9, { acks: -1, topicData })).responses[0]?.partitionResponses[0],
    join: await joinGroup(client, [name]),
    commit: (await client.request("OffsetCommit", 8, { groupId: "audit", topics: offsets })).topics[0]?.partitions[0],
  };
}

test("an elastic topic is invalid, and each response with a message has the remedy", async () => {
  using client = await connect();
  const explained = { errorCode: INVALID, errorMessage: REASON };
  expect(await responsesFor(client, "clicks")).toMatchObject({
    metadata: { errorCode: INVALID },
    create: explained,
    produce: explained,
    join: explained,
    commit: { errorCode: INVALID },
  });
});

test.each([true, false])("the remedy is logged once, also after another invalid topic, with automatic creation %p", async (mayCreate) => {
  using client = await connect();
  for (const name of ["a b", "clicks", "clicks"]) expect((await describeTopic(client, name, mayCreate))?.errorCode).toBe(INVALID);
  expect(warnings).toEqual([{ message: REASON, topic: "clicks" }]);
});

test("a member that also has another topic joins its group, and the log has the remedy", async () => {
  using client = await connect();
  expect(await joinGroup(client, ["clicks", "orders"])).toMatchObject({ errorCode: NONE });
  expect(warnings).toEqual([{ message: REASON, topic: "clicks" }]);
});

test("a token that does not cover an elastic topic gets the same responses as for a missing one", async () => {
  const scope = { ops: ["append", "create", "read", "view"], audiences: ["kafka"], streams: [{ prefix: "/orders" }] };
  using client = await connect("shop", await issue(node.http, scope, "shop"));
  const responses = await responsesFor(client, "clicks");
  expect(Object.values(responses).map((response) => response?.errorCode)).toEqual(Array(5).fill(DENIED));
  expect(Bun.inspect(responses)).toBe(Bun.inspect(await responsesFor(client, "absent")).replaceAll("absent", "clicks"));
  expect(warnings).toEqual([]);
});
