/** Real Kafka clients and Kafka's own tools against `dist/pico`. Needs kcat, Node, Python 3, Java and Maven, and Go in a long run. */

import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import type { Compression } from "../../../../src/engine/kafka-batch/compression.ts";
import { fetchFrom } from "../../../api/kafka/data/requests.ts";
import { ConsumerClient } from "../../../api/kafka/groups/consumer-client.ts";
import { GroupClient } from "../../../api/kafka/groups/group-client.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { RawProducer } from "../../../api/kafka/transactions/producer.ts";
import { COMPACTED_TAIL, createCompactedStream, SURVIVORS } from "../../../support/compacted-history.ts";
import { EventReader } from "../../../support/event-stream.ts";
import { eventually } from "../../../support/eventually.ts";
import { IS_LONG_RUN, inLongRun } from "../../../support/long-run.ts";
import { fetchWith, Security } from "../../../support/security.ts";
import { type KafkaServer, startKafkaServer } from "../server.ts";
import { CodecTap } from "./codec-tap.ts";
import {
  type ConsumedRecord,
  confluentKafka,
  franzGo,
  kafkajs,
  kcat,
  type Login,
  platformatic,
  runProgram,
  type TextRecord,
} from "./drivers.ts";
import { JavaDriver } from "./java-driver.ts";

const PARTITIONS = [0, 1, 2];
const CODECS: readonly Compression[] = ["gzip", "snappy", "lz4", "zstd"];

const RECORDS: readonly TextRecord[] = [
  { key: "customer-1", value: "first", headers: [] },
  { key: null, value: "no key", headers: [["trace", "a1"]] },
  { key: "customer-1", value: null, headers: [["reason", null]] },
  { key: "customer-2", value: "", headers: [["empty", ""]] },
  {
    key: "clé",
    value: "grüße, 世界",
    headers: [
      ["tag", "one"],
      ["tag", "two"],
    ],
  },
  { key: "customer-1", value: "last", headers: [] },
];

/** kafkajs can read a header without a value, but cannot write one. */
const WITHOUT_NULL_HEADERS = RECORDS.map((record) => ({ ...record, headers: record.headers.filter(([, value]) => value !== null) }));

const cleanup = new AsyncDisposableStack();
const java = cleanup.use(new JavaDriver());
const tap = cleanup.use(new CodecTap());
const security = cleanup.use(new Security());
let server: KafkaServer;
let tapped: KafkaServer;
let secure: KafkaServer;

const CLIENTS = [
  // Its first build compiles much of Go's standard library.
  ...inLongRun({ name: "franz-go", run: franzGo, codecs: CODECS }),
  { name: "kafkajs", run: kafkajs, codecs: CODECS.slice(0, 1), produced: WITHOUT_NULL_HEADERS },
  { name: "platformatic", run: platformatic, codecs: IS_LONG_RUN ? CODECS : CODECS.slice(1, 2) },
  { name: "kcat", run: kcat, codecs: CODECS },
  { name: "confluent-kafka", run: confluentKafka, codecs: CODECS },
  { name: "java", run: java.run, codecs: CODECS },
];
const CONSUMER_PROTOCOL_CLIENTS = CLIENTS.filter(({ name }) => name !== "kafkajs" && name !== "kcat");

// A test may wait for a download, and for all other commands of the Java driver.
setDefaultTimeout(600_000);

beforeAll(async () => {
  server = cleanup.use(await startKafkaServer());
  tapped = cleanup.use(await startKafkaServer(["--kafka-advertise", await tap.listen()]));
  tap.targetPort = tapped.port;
  secure = cleanup.use(await startKafkaServer(security.flags));
});

afterAll(() => cleanup.disposeAsync());

async function succeeds(request: Promise<Response>): Promise<Response> {
  const response = await request;
  if (!response.ok) throw new Error(`${response.url} answered ${response.status}: ${await response.text()}`);
  return response;
}

async function readThroughPico(origin: string, topic: string, partition: number): Promise<ConsumedRecord[]> {
  type Header = { name: string; value: string | null };
  const response = await succeeds(fetch(`${origin}/${topic}?partition=${partition}&format=json`));
  const records = (await response.json()) as { seq: number; key?: string; body: string | null; headers?: Header[] }[];
  return records.map(({ seq, key = null, body, headers = [] }) => ({
    key,
    value: body,
    headers: headers.map(({ name, value }) => [name, value]),
    partition,
    offset: seq,
  }));
}

const ABORTED_COUNT = 3;

/** Creates a compacted topic that ends with aborted records. Once they are compacted too, they are a gap at any isolation level. */
async function createTopicWithGaps(topic: string) {
  const stream = await createCompactedStream(server.picoUrl, `/${topic}`);
  using client = await RawKafkaClient.connect(server.port);
  const producer = new RawProducer(client, 2, topic);
  await eventually("the producer has an id", async () => (await producer.init()) === "NONE");
  // Its records have no keys.
  await stream.updateSettings({ compact: false });
  for (let count = 0; count < ABORTED_COUNT; count++) expect(await producer.send("aborted", 0, client, topic)).toBe("NONE");
  await producer.end("abort");
  await stream.updateSettings({ compact: true });
  await eventually(
    "the aborted records are gone",
    async () => (await fetchFrom(client, { topic, offset: COMPACTED_TAIL })).values.length === 0,
  );
  return stream;
}

function contentOf({ key, value, headers }: TextRecord): TextRecord {
  return { key, value, headers };
}

function latestOf({ offset, key, value }: ConsumedRecord): string {
  return `${offset} ${key}=${value}`;
}

/** Partitions interleave freely, so only the order within each key is defined. */
function byKey(records: readonly TextRecord[]): Map<string | null, TextRecord[]> {
  return Map.groupBy(records.map(contentOf), ({ key }) => key);
}

function inPartitionOrder(records: readonly ConsumedRecord[]): ConsumedRecord[] {
  return records.toSorted((left, right) => left.partition - right.partition);
}

test.concurrent("kcat produces to a topic that does not exist, and an SSE reader follows it", async () => {
  const produce = (lines: string) => runProgram(["kcat", "-b", server.address, "-P", "-t", "orders"], lines);
  await produce("one\n");
  const reader = await EventReader.open(`${server.picoUrl}/orders?live=sse`);
  expect(JSON.parse((await reader.nextPage())?.data ?? "")).toMatchObject([{ seq: 0, body: "one" }]);
  await produce("two\n");
  expect(JSON.parse((await reader.nextPage())?.data ?? "")).toMatchObject([{ seq: 1, body: "two" }]);
  await reader.close();
});

test.concurrent("a search by key soon reaches the partition that kcat chose", async () => {
  const keys = Array.from({ length: 500 }, (_, at) => `customer-${at}`);
  await succeeds(fetch(`${server.picoUrl}/searched`, { method: "PUT", headers: { "pico-partitions": "25" } }));
  await runProgram(["kcat", "-b", server.address, "-P", "-t", "searched", "-K:"], keys.map((key) => `${key}:x\n`).join(""));
  for (const key of keys.slice(0, 20)) {
    let page = { records: [], searched: 0, next: "" };
    while (page.records.length === 0)
      page = await (await succeeds(fetch(`${server.picoUrl}/_sys/search/searched?key=${key}&count=1&cursor=${page.next}`))).json();
    expect(page.searched).toBeLessThan(keys.length / 10);
  }
});

describe.each(CLIENTS)("$name", ({ name, run, codecs, produced = RECORDS }) => {
  test.concurrent("shares records with both HTTP protocols, and its group resumes after its commit", async () => {
    const { address, picoUrl, durableStreamsUrl } = server;
    const topic = `shared-${name}`;
    const consume = (count: number) => run({ name: "consume", address, topic, group: name, count });
    const readAll = async () => (await Promise.all(PARTITIONS.map((partition) => readThroughPico(picoUrl, topic, partition)))).flat();
    await succeeds(fetch(`${picoUrl}/${topic}`, { method: "PUT", headers: { "pico-partitions": String(PARTITIONS.length) } }));

    await run({ name: "produce", address, topic, records: produced });
    const first = await consume(produced.length);
    expect(byKey(first)).toEqual(byKey(produced));
    expect(await readAll()).toEqual(inPartitionOrder(first));
    for (const partition of PARTITIONS) {
      const values = first.filter((record) => record.partition === partition).map(({ value }) => value ?? "");
      const response = await succeeds(fetch(`${durableStreamsUrl}/${topic}?partition=${partition}&offset=-1`));
      expect(await response.text()).toBe(values.join(""));
    }

    const records = RECORDS.map(({ key, value, headers }) => ({
      key,
      body: value,
      headers: headers.map(([name, value]) => ({ name, value })),
    }));
    const append = (origin: string, partition: number, type: string, body: string) =>
      succeeds(fetch(`${origin}/${topic}?partition=${partition}`, { method: "POST", headers: { "content-type": type }, body }));
    await append(picoUrl, 0, "application/vnd.picomq.batch+json", JSON.stringify({ records }));
    await append(durableStreamsUrl, 1, "application/octet-stream", "to 1");
    await append(durableStreamsUrl, 2, "application/octet-stream", "to 2");
    const second = await consume(RECORDS.length + 2);
    const plain = ["to 1", "to 2"].map((value) => ({ key: null, value, headers: [] }));
    expect(inPartitionOrder(second).map(contentOf)).toEqual([...RECORDS, ...plain]);
    const stored = await readAll();
    expect(inPartitionOrder([...first, ...second])).toEqual(stored);

    using connection = await RawKafkaClient.connect(server.port);
    const committed = (await new GroupClient(connection, name, topic).offsets()).match(/(?<==)\d+/g)?.map(Number);
    expect(committed).toEqual(PARTITIONS.map((partition) => stored.filter((record) => record.partition === partition).length));
  });

  test.concurrent("consumes a compacted topic, and its group resumes across a trailing gap", async () => {
    const [{ address }, topic] = [server, `compacted-${name}`];
    const stream = await createTopicWithGaps(topic);
    const consume = async (count: number) => (await run({ name: "consume", address, topic, group: topic, count })).map(latestOf);
    expect(await consume(SURVIVORS.length)).toEqual([...SURVIVORS]);
    await stream.append({ key: "later", body: "1" });
    expect(await consume(1)).toEqual([`${COMPACTED_TAIL + ABORTED_COUNT} later=1`]);
  });

  test.concurrent.each([...codecs])("produces and consumes with %s", async (codec) => {
    const topic = `${name}-${codec}`;
    const records = RECORDS.slice(0, 2).map((record) => ({ ...record, value: `${record.value}, `.repeat(1000) }));
    await succeeds(fetch(`${tapped.picoUrl}/${topic}`, { method: "PUT" }));
    await run({ name: "produce", address: tapped.address, topic, codec, records });
    expect(tap.codecsOf(topic)).toEqual(new Set([codec]));
    expect((await readThroughPico(tapped.picoUrl, topic, 0)).map(contentOf)).toEqual(records);
    const consumed = await run({ name: "consume", address: tapped.address, topic, group: topic, count: records.length });
    expect(consumed.map(contentOf)).toEqual(records);
  });
});

test.concurrent.each([
  { name: "kcat", run: kcat },
  { name: "java", run: java.run },
])("$name reaches the end of a compacted topic that ends with a gap", async ({ name, run }) => {
  const [{ address }, topic] = [server, `restored-${name}`];
  await createTopicWithGaps(topic);
  expect((await run({ name: "readToEnd", address, topic, offset: 0 })).map(latestOf)).toEqual([...SURVIVORS]);
  expect(await run({ name: "readToEnd", address, topic, offset: COMPACTED_TAIL + 1 })).toEqual([]);
});

test.concurrent("with the consumer protocol, each client resumes where the previous one has committed", async () => {
  const [{ address, port }, topic] = [server, "relay"];
  using admin = await RawKafkaClient.connect(port);
  const first = IS_LONG_RUN ? [franzGo, confluentKafka] : [confluentKafka];
  for (const [offset, run] of [...first, platformatic, java.run, ...first.slice(0, 1)].entries()) {
    await runProgram(["kcat", "-b", address, "-P", "-t", topic], "next\n");
    expect(await run({ name: "consume", address, topic, group: topic, count: 1, protocol: "consumer" })).toMatchObject([{ offset }]);
    expect(await new GroupClient(admin, topic, topic).listed({ typesFilter: ["consumer"] })).toMatchObject({ groupId: topic });
  }
});

test.concurrent.each([
  ...CLIENTS.map((client) => ({ ...client, protocol: "classic" })),
  ...CONSUMER_PROTOCOL_CLIENTS.map((client) => ({ ...client, protocol: "consumer" })),
])("$name with the $protocol protocol joins a member of the other, and goes on from its commit", async ({ name, run, protocol }) => {
  const { address, port } = server;
  const topic = `change-${name}-${protocol}`;
  await runProgram(["kcat", "-b", address, "-P", "-t", topic], "old\nnew\n");
  using connection = await RawKafkaClient.connect(port);
  const older = new ConsumerClient(connection, topic, topic);
  if (protocol === "classic") await older.enter();
  else {
    older.memberId = "";
    await older.start();
  }

  const consumed = run({ name: "consume", address, topic, group: topic, count: 1, ...(protocol === "consumer" && { protocol }) });
  // The Java driver may be busy for longer than a session.
  while ((await older.describe()).members.length < 2 && Bun.peek.status(consumed) === "pending") {
    await (protocol === "classic" ? older.beat() : older.heartbeat());
    await Promise.race([consumed, Bun.sleep(200)]);
  }
  expect([await older.commit({ 0: 1 }), await older.leave()]).toEqual(["NONE", "NONE"]);
  expect(await consumed).toMatchObject([{ value: "new" }]);
});

test.concurrent("librdkafka commits the end of a topic that ends with a gap", async () => {
  const topic = "no-lag";
  await createTopicWithGaps(topic);
  await runProgram(["kcat", "-b", server.address, "-G", topic, "-X", "auto.offset.reset=earliest", "-e", topic]);
  using connection = await RawKafkaClient.connect(server.port);
  expect(await new GroupClient(connection, topic, topic).offsets()).toContain(`=${COMPACTED_TAIL + ABORTED_COUNT}`);
});

test.concurrent("kafkajs, which has only gzip, consumes what another client has compressed", async () => {
  const [{ address }, topic] = [tapped, "all-codecs"];
  const records = CODECS.map((codec) => ({ key: codec, value: codec.repeat(1000), headers: [] }));
  await succeeds(fetch(`${tapped.picoUrl}/${topic}`, { method: "PUT" }));
  for (const record of records) await kcat({ name: "produce", address, topic, codec: record.key, records: [record] });
  expect((await kafkajs({ name: "consume", address, topic, group: topic, count: records.length })).map(contentOf)).toEqual(records);
});

test.concurrent.each([
  // Overlapping calls of `send` have no order.
  { name: "kafkajs", run: kafkajs, keepsOrder: false },
  { name: "confluent-kafka", run: confluentKafka, keepsOrder: true },
])("an idempotent $name producer writes each record once after its topic is created again", async ({ name, run, keepsOrder }) => {
  const topic = `recreated-${name}`;
  const values = [..."abcdefghijkl"];
  await run({ name: "recreate", address: server.address, topic, partitions: PARTITIONS.length, values });
  for (const partition of PARTITIONS) {
    const stored = (await readThroughPico(server.picoUrl, topic, partition)).map(({ value }) => value);
    expect(keepsOrder ? stored : stored.toSorted()).toEqual(values);
  }
});

describe.each([
  { name: "confluent-kafka", run: confluentKafka, badLogin: "_AUTHENTICATION", denied: /(TOPIC|GROUP)_AUTHORIZATION_FAILED/ },
  { name: "java", run: java.run, badLogin: "SaslAuthenticationException", denied: /(Topic|Group)AuthorizationException/ },
])("$name with SASL PLAIN over TLS", ({ name, run, badLogin, denied }) => {
  const produce = (login: Login, topic: string) => run({ name: "produce", address: secure.address, login, topic, records: RECORDS });
  const consume = (login: Login, topic: string) =>
    run({ name: "consume", address: secure.address, login, topic, group: topic, count: RECORDS.length });
  // `expect().rejects` would block the tests that run concurrently.
  const failureOf = (result: Promise<unknown>) => result.then(() => "no error", String);

  async function issue(id: string, ops: readonly string[]): Promise<Login> {
    const user = `${name}-${id}`;
    const body = JSON.stringify({ id: user, scope: { streams: [{ prefix: `/${name}/` }], ops, audiences: ["kafka"] } });
    const request = { method: "POST", headers: { "content-type": "application/json" }, body };
    const response = await succeeds(fetchWith(security, `${secure.adminUrl}/admin/tokens`, request));
    return { user, password: ((await response.json()) as { token: string }).token, caPath: security.caPath };
  }

  test.concurrent("a narrow token allows its own operations on its own topics, and nothing else", async () => {
    const [own, other] = [`${name}.events`, `other.${name}`];
    const urlOf = (topic: string) => `${secure.picoUrl}/${topic.replace(".", "/")}`;
    for (const topic of [own, other]) await succeeds(fetchWith(security, urlOf(topic), { method: "PUT" }));
    const [writer, reader] = await Promise.all([issue("writer", ["append"]), issue("reader", ["read"])]);
    await produce(writer, own);
    expect(await failureOf(produce(writer, other))).toMatch(denied);
    expect(await failureOf(produce(reader, own))).toMatch(/(CLUSTER|TOPIC)_?AUTHORIZATION/i);
    expect(await failureOf(consume(writer, own))).toMatch(denied);
    expect(await failureOf(consume(reader, other))).toMatch(denied);
    expect((await consume(reader, own)).map(contentOf)).toEqual([...RECORDS]);
    const tails = [own, other].map(async (topic) =>
      (await fetchWith(security, urlOf(topic), { method: "HEAD" })).headers.get("pico-next-seq"),
    );
    expect(await Promise.all(tails)).toEqual([String(RECORDS.length), "0"]);
  });

  test.concurrent("a wrong password fails the login", async () => {
    const login = await issue("mistyped", ["create", "append"]);
    expect(await failureOf(produce({ ...login, password: "wrong" }, `${name}.never`))).toContain(badLogin);
  });
});

describe("Kafka's tools", () => {
  /** Returns the output with single spaces between its columns. */
  async function runTool(tool: string, args: string, input = ""): Promise<string> {
    const result = await java.runTool(tool, server.address, args.split(" "), input);
    expect(result).toMatchObject({ exitCode: 0 });
    expect(result.stdout + result.stderr).not.toMatch(/Error|Exception/);
    return result.stdout.replace(/[ \t]+/g, " ");
  }

  test.concurrent("kafka-topics creates, lists, grows, describes and deletes a topic", async () => {
    const topics = (args: string) => runTool("TopicCommand", args);
    expect(await topics("--create --topic managed --partitions 2 --config retention.ms=3600000")).toContain("Created topic managed.");
    expect(await topics("--list")).toMatch(/^managed$/m);
    await topics("--alter --topic managed --partitions 3");
    const description = await topics("--describe --topic managed");
    expect(description).toMatch(/PartitionCount: 3 ReplicationFactor: 1 Configs: .*retention\.ms=3600000/);
    expect(description).toMatch(/Partition: 2 Leader: (\d+) Replicas: \1 Isr: \1/);
    const again = await java.runTool("TopicCommand", server.address, ["--create", "--topic", "managed"]);
    expect(again).toMatchObject({ exitCode: 1, stdout: expect.stringContaining("already exists") });
    await topics("--delete --topic managed");
    expect(await topics("--list")).not.toMatch(/^managed$/m);
  });

  test.concurrent("the console tools produce and consume, and kafka-consumer-groups manages their group", async () => {
    const groups = (args: string) => runTool("consumer.group.ConsumerGroupCommand", args);
    const consume = (count: number) =>
      runTool("consumer.ConsoleConsumer", `--topic console --group terminal --from-beginning --max-messages ${count}`);
    await runTool("ConsoleProducer", "--topic console", "one\ntwo\nthree\n");
    expect(await consume(2)).toBe("one\ntwo\n");
    expect(await groups("--list")).toMatch(/^terminal$/m);
    // The columns are group, topic, partition, committed offset, end offset and lag.
    expect(await groups("--describe --group terminal")).toContain("terminal console 0 2 3 1 ");
    expect(await consume(1)).toBe("three\n");
    expect(await groups("--reset-offsets --group terminal --topic console --to-offset 1 --execute")).toContain("terminal console 0 1");
    expect(await consume(2)).toBe("two\nthree\n");
    expect(await groups("--delete --group terminal")).toContain("was successful");
    expect(await groups("--list")).not.toMatch(/^terminal$/m);
  });
});
