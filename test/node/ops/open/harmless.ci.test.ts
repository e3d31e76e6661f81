/** An opened backup refuses every change, and starts no work of its own. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { API_NAMES, type ApiName } from "../../../../src/api/kafka/wire/apis.ts";
import { ROOT_SCOPE } from "../../../../src/domain/auth/scope.ts";
import { setupIn } from "../../../../src/node/ops/backup/core/setup.ts";
import { produceBody } from "../../../api/kafka/data/requests.ts";
import { buildBatch, textRecord } from "../../../api/kafka/support/batches.ts";
import type { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { errorNameOf } from "../../../api/kafka/transactions/producer.ts";
import { Caller, REQUIRES_TOKENS } from "../../../docs/permissions/caller.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { WebhookReceiver } from "../../../support/subscription-requests.ts";
import { makeSite } from "../backup/site.ts";
import { connectKafka, type Opened, open } from "./opened.ts";

setDefaultTimeout(120_000);

/** The name of a stream, a topic, a group, a queue and a subscription. */
const NAME = "x";
const TICK_MS = 1000;

const cleanup = new AsyncDisposableStack();
const receiver = cleanup.use(new WebhookReceiver(() => new Response(null, { status: 500 })));
let opened: Opened;
let adminUrl: string;
let storedTokens: string[];
let jobRef: string;

beforeAll(async () => {
  const site = cleanup.use(await makeSite());
  {
    await using node = await MemoryNode.start({ ...setupIn(site.data, "picomq"), ...REQUIRES_TOKENS });
    const root = Caller.root(node);
    const { client } = root;
    await root.issue("anonymous", { streams: [{ prefix: "" }], ops: ["read", "append"], audiences: ["pico"] });
    storedTokens = [root.token, (await root.issue("backup", ROOT_SCOPE)).token];
    await client.queue(NAME).create({ source: `/${NAME}` });
    jobRef = await client.queue(NAME).send("job");
    await client.group(NAME).commit({ [`/${NAME}`]: 0 });
    await client.stream("/table").create({ files: "iceberg" });
    for (const name of ["/hook/in", "/pull/in", "/pull/wakes"]) await client.stream(name).create({ contentType: "application/json" });
    await root.durable("PUT", `/hook/__ds/subscriptions/${NAME}`, receiver.config({ pattern: "in", lease_ttl_ms: 1000 }));
    await root.durable("PUT", `/pull/__ds/subscriptions/${NAME}`, {
      type: "pull-wake",
      pattern: "in",
      wake_stream: "wakes",
      lease_ttl_ms: 1000,
    });
    for (const name of ["/hook/in", "/pull/in"]) await client.stream(name).append("1");
    await receiver.call(0);
    await client.queue("ticking").create({ source: "/ticking" });
    await client.queue("ticking").schedule("often", "tick", { everyMs: TICK_MS });
  }
  expect(await site.backUp("--keep", "1")).toStartWith("0 ");
  opened = cleanup.use(await open(site.archive));
  adminUrl = `http://${opened.node.addresses.admin}`;
}, 120_000);

afterAll(() => cleanup.disposeAsync());

test("no stored token is valid, not even anonymous", async () => {
  const url = `${opened.endpoint}/${NAME}`;
  expect((await fetch(url)).status).toBe(401);
  for (const token of storedTokens) {
    expect((await fetch(url, { headers: { authorization: `Bearer ${token}` } })).status).toBe(401);
  }
  expect(await (await opened.request(`${adminUrl}/admin/tokens`)).json()).toMatchObject({ count: 1, tokens: [{ id: "backup" }] });
});

test("it listens only on loopback, and not for SQS", () => {
  expect(Object.keys(opened.node.addresses)).not.toContain("sqs");
  for (const address of Object.values(opened.node.addresses)) expect(address).toStartWith("127.0.0.1:");
});

/** They store nothing, and their credentials can do no more than the token. */
const DERIVING_PATHS = /\/_sys\/(sign|sqs-keys)$/;
/** Reads whose positions or references would not fit into a URL. */
const READING_PATHS = /\/_sys\/(wait|queues\/\w+\/(results|abandoned))$/;

test("every writing route of the Pico, Durable Streams and admin listeners is refused", async () => {
  const statuses = new Map<string, number>();
  for (const documentPath of ["/openapi.json", "/openapi/pico.json"]) {
    const document = await (await opened.request(adminUrl + documentPath)).json();
    for (const [template, operations] of Object.entries<typeof document>(document.paths)) {
      const path = template.replace("{ref}", jobRef).replaceAll(/\{\w+\}/g, NAME);
      for (const method of ["put", "post", "patch", "delete"]) {
        const operation = operations[method];
        if (operation === undefined || DERIVING_PATHS.test(path) || READING_PATHS.test(path)) continue;
        const [{ url }] = operation.servers ?? operations.servers ?? document.servers;
        const [type = "application/json", { example = {} } = {}] =
          Object.entries<typeof document>(operation.requestBody?.content ?? {})[0] ?? [];
        const target = new URL(path, new URL(url, adminUrl)).href;
        const init = { method: method.toUpperCase(), headers: { "content-type": type }, body: JSON.stringify(example) };
        statuses.set(`${method} ${target}`, (await opened.request(target, init)).status);
      }
    }
  }
  expect(statuses.size).toBeGreaterThan(70);
  expect([...statuses].filter(([, status]) => status !== 401 && status !== 403)).toEqual([]);
  expect(await opened.bodies(`/${NAME}`)).toHaveLength(1);
});

const PRODUCER = { transactionalId: NAME, producerId: 1, producerEpoch: 0 };
const MEMBER = { groupId: NAME, memberId: "m" };
const OFFSETS = [{ name: NAME, partitions: [{ partitionIndex: 0, committedOffset: 1 }] }];
const CONFIGS = [{ resourceType: 2, resourceName: NAME, configs: [{ name: "retention.ms", value: "1000" }] }];

const KAFKA_WRITES: Partial<Record<ApiName, (client: RawKafkaClient) => Promise<unknown>>> = {
  Produce: (client) => client.request("Produce", 12, produceBody(NAME, buildBatch([textRecord("new")]))),
  CreateTopics: (client) => client.request("CreateTopics", 7, { topics: [{ name: "new", numPartitions: 1, replicationFactor: 1 }] }),
  CreatePartitions: (client) => client.request("CreatePartitions", 3, { topics: [{ name: NAME, count: 2, assignments: null }] }),
  DeleteTopics: (client) => client.request("DeleteTopics", 5, { topicNames: [NAME] }),
  DeleteRecords: (client) =>
    client.request("DeleteRecords", 2, { topics: [{ name: NAME, partitions: [{ partitionIndex: 0, offset: 1 }] }] }),
  AlterConfigs: (client) => client.request("AlterConfigs", 2, { resources: CONFIGS }),
  IncrementalAlterConfigs: (client) => client.request("IncrementalAlterConfigs", 1, { resources: CONFIGS }),
  CreateAcls: (client) => client.request("CreateAcls", 3, { creations: [{ resourceType: 2, resourceName: NAME }] }),
  DeleteAcls: (client) => client.request("DeleteAcls", 3, { filters: [{ resourceTypeFilter: 2 }] }),
  OffsetCommit: (client) => client.request("OffsetCommit", 8, { groupId: NAME, topics: OFFSETS }),
  OffsetDelete: (client) => client.request("OffsetDelete", 0, { groupId: NAME, topics: OFFSETS }),
  DeleteGroups: (client) => client.request("DeleteGroups", 2, { groupsNames: [NAME] }),
  JoinGroup: (client) =>
    client.request("JoinGroup", 9, { groupId: NAME, sessionTimeoutMs: 30_000, protocolType: "other", protocols: [{ name: "range" }] }),
  SyncGroup: (client) => client.request("SyncGroup", 5, MEMBER),
  Heartbeat: (client) => client.request("Heartbeat", 4, MEMBER),
  LeaveGroup: (client) => client.request("LeaveGroup", 2, MEMBER),
  ConsumerGroupHeartbeat: (client) =>
    client.request("ConsumerGroupHeartbeat", 1, { ...MEMBER, rebalanceTimeoutMs: 1000, subscribedTopicNames: [NAME], topicPartitions: [] }),
  InitProducerId: (client) => client.request("InitProducerId", 5, { transactionalId: NAME, transactionTimeoutMs: 1000 }),
  AddPartitionsToTxn: (client) =>
    client.request("AddPartitionsToTxn", 3, { v3AndBelowTransactionalId: NAME, v3AndBelowTopics: [{ name: NAME, partitions: [0] }] }),
  AddOffsetsToTxn: (client) => client.request("AddOffsetsToTxn", 4, { ...PRODUCER, groupId: NAME }),
  TxnOffsetCommit: (client) => client.request("TxnOffsetCommit", 5, { ...PRODUCER, groupId: NAME, topics: OFFSETS }),
  EndTxn: (client) => client.request("EndTxn", 5, { ...PRODUCER, committed: true }),
  WriteTxnMarkers: (client) =>
    client.request("WriteTxnMarkers", 1, { markers: [{ producerId: 1, topics: [{ name: NAME, partitionIndexes: [0] }] }] }),
};
const KAFKA_READS = /Describe|List|Fetch|Sasl|^(Metadata|FindCoordinator|ApiVersions|OffsetForLeaderEpoch)$/;

function errorsIn(response: unknown): string[] {
  const codes = Bun.inspect(response, { depth: 10 }).matchAll(/[eE]rrorCode: (\d+)/g);
  return Array.from(codes, ([, code]) => errorNameOf(Number(code))).filter((name) => name !== "NONE");
}

test("every writing request of Kafka is refused, and no topic is created on demand", async () => {
  expect(Object.keys(KAFKA_WRITES).sort()).toEqual(API_NAMES.filter((name) => !KAFKA_READS.test(name)).sort());
  using client = await connectKafka(opened);
  for (const [api, send] of Object.entries(KAFKA_WRITES)) {
    expect(errorsIn(await send(client)).join(), api).toMatch(/^(\w+_AUTHORIZATION_FAILED|SECURITY_DISABLED)$/);
  }
  await client.request("Metadata", 12, { topics: [{ name: "new" }], allowAutoTopicCreation: true });
  expect((await opened.request("/new")).status).toBe(404);
  expect(await opened.bodies(`/${NAME}`)).toHaveLength(1);
});

test("the catalog has no tables, and says why", async () => {
  expect(await (await opened.request("/_sys/iceberg/v1/namespaces/default/tables")).json()).toEqual({ identifiers: [] });
  const response = await opened.request("/_sys/iceberg/v1/namespaces/default/tables/table");
  expect([response.status, (await response.json()).error.message]).toEqual([404, expect.stringContaining("serves no tables")]);
});

test("only the loops of the engine, the metadata and transactions run", async () => {
  const metrics = await (await opened.request(`${adminUrl}/metrics`)).text();
  const loops = new Set(Array.from(metrics.matchAll(/loop="(\w+)"/g), ([, name]) => name));
  const ofMetadata = ["heartbeat", "heartbeat_watch", "lease", "log_tailer", "log_truncation", "maintenance", "snapshot"];
  // Retention and expiry are listed, but paused.
  const ofStreams = ["upload", "wal_trim", "session_sweep", "retention", "expiry"];
  expect(loops).toEqual(new Set([...ofMetadata, ...ofStreams, "transactions", "overdue_transactions"]));
});

test("describing subscriptions and queues calls no webhook, and appends no wake and no tick", async () => {
  const look = async () => [receiver.calls.length, await opened.bodies("/pull/wakes"), await opened.bodies("/ticking")];
  const before = await look();
  for (const root of ["hook", "pull"]) {
    const url = `http://${opened.node.addresses.durableStreams}/${root}/__ds/subscriptions/${NAME}`;
    await eventually(`the ${root} subscription has been due`, async () => {
      const description = await (await opened.request(url)).text();
      return description.includes("an opened backup delivers nothing");
    });
  }
  const queue = opened.client.queue("ticking");
  const [schedule] = await Array.fromAsync(queue.schedules());
  await Bun.sleep(2 * TICK_MS);
  expect(await Array.fromAsync(queue.schedules())).toEqual([schedule]);
  expect(await look()).toEqual(before);
});
