/** Kafka's clients on a node that has more streams than a list of all topics can hold. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { LISTED_TOPICS_MAX } from "../../../../src/api/kafka/limits.ts";
import { GROUP_UNITS_MAX } from "../../../../src/domain/limits.ts";
import { mapConcurrently } from "../../../../src/lib/async/map-concurrently.ts";
import { ok } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { ConsumerClient } from "../groups/consumer-client.ts";
import { buildBatch, textRecord } from "../support/batches.ts";
import { KAFKA_ON_ANY_PORT, type KafkaNode, startKafkaNode } from "../support/nodes.ts";

setDefaultTimeout(120_000);

const CHATS = Array.from({ length: LISTED_TOPICS_MAX + 10 }, (_, at) => `emails.chat.${at}`);
const warnings: string[] = [];
let node: KafkaNode;
let early: ConsumerClient;

const create = (topic: string) => ok(null, `${node.http.pico}/${topic.replaceAll(".", "/")}`, { method: "PUT" });

async function memberOf(group: string, subscribedTopicRegex: string): Promise<ConsumerClient> {
  const member = new ConsumerClient(await node.connect(), group, "orders");
  expect(await member.enter({ subscribedTopicNames: [], subscribedTopicRegex })).toBe("NONE");
  return member;
}

async function listTopics(): Promise<Set<string | null>> {
  using client = await node.connect();
  return new Set((await client.request("Metadata", 12, { topics: null })).topics.map(({ name }) => name));
}

beforeAll(async () => {
  const log = { ...silentLog, warn: (message: string) => void warnings.push(message) };
  node = await startKafkaNode({ kafka: { ...KAFKA_ON_ANY_PORT, sessionTimeoutMs: 300_000 } }, log);
  await Promise.all(["emails", "orders"].map(create));
  early = await memberOf("everything", ".*");
  await mapConcurrently(CHATS, 128, create);
});
afterAll(() => node[Symbol.asyncDispose]());

test("a crowd of streams does not hide other topics, and what a client produces to or fetches from stays in the list", async () => {
  const listed = await listTopics();
  expect([listed.size, listed.has("emails"), listed.has("orders")]).toEqual([LISTED_TOPICS_MAX, true, true]);
  expect(warnings.join()).toContain("list of all topics leaves out names");
  const [produced = "", fetched = ""] = CHATS.filter((topic) => !listed.has(topic));
  using client = await node.connect();
  const partitionData = [{ index: 0, records: buildBatch([textRecord("x")]) }];
  await client.request("Produce", 9, { acks: -1, topicData: [{ name: produced, partitionData }] });
  await client.request("Fetch", 12, { topics: [{ topic: fetched, partitions: [{ partition: 0, partitionMaxBytes: 1000 }] }] });
  await eventually("both are marked", async () => (await listTopics()).isSupersetOf(new Set([produced, fetched])));
  expect([...(await listTopics())]).toContainValues([produced, fetched, "orders"]);
});

test("a producer that has used more topics than a list holds can still ask for all their leaders", async () => {
  using client = await node.connect();
  const { topics } = await client.request("Metadata", 12, { topics: CHATS.map((name) => ({ name })) });
  expect(topics.filter(({ errorCode }) => errorCode === 0)).toHaveLength(CHATS.length);
});

test("the pages of DescribeTopicPartitions have every topic", async () => {
  using client = await node.connect();
  const names: (string | null)[] = [];
  let page = await client.request("DescribeTopicPartitions", 0, { topics: [], cursor: null });
  for (; page.nextCursor !== null; page = await client.request("DescribeTopicPartitions", 0, { topics: [], cursor: page.nextCursor })) {
    names.push(...page.topics.map(({ name }) => name));
  }
  names.push(...page.topics.map(({ name }) => name));
  expect(names).toEqual(["emails", ...CHATS, "orders"].sort());
});

test("a pattern finds a topic that sorts after the crowd", async () => {
  expect((await memberOf("late", "ord.*")).assignment).toHaveLength(1);
});

test("a member whose pattern outgrows its group keeps its topics, and another can still join", async () => {
  const held = early.assignment.map(({ topicId }) => topicId);
  await eventually("the new streams are assigned", async () => (await early.report()) !== "NONE" || early.assignment.length > held.length);
  await eventually(
    "the limit is logged",
    async () => (await early.report()) !== "NONE" || warnings.join().includes("pattern matches more"),
  );
  expect([await early.report(), held.length, early.assignment.length]).toEqual(["NONE", 2, GROUP_UNITS_MAX]);
  expect(early.assignment.map(({ topicId }) => topicId)).toContainValues(held);
  await memberOf("everything", ".*");
});
