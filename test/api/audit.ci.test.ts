/** Every route that removes data or changes access has its mark, and each act is logged once with its caller. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { isDestructive } from "../../src/api/http/routes/framework/route.ts";
import { ROUTE_FAMILIES } from "../../src/api/http/routes/table.ts";
import { ForwardHeaders } from "../../src/api/http/server/forward-headers.ts";
import { API_NAMES, APIS } from "../../src/api/kafka/wire/apis.ts";
import { ACTIONS, AUDIT_MARKS } from "../../src/api/sqs/actions/table.ts";
import { adminRoutes } from "../../src/node/admin/routes/all.ts";
import { type Call, issue, ok, ROOT, revoke, type SecureCluster, startSecureCluster, statusOf } from "../services/auth/secure-cluster.ts";
import { testAdminContext } from "../support/admin-listener.ts";
import { noted } from "../support/noted-log.ts";
import { startKafkaNode } from "./kafka/support/nodes.ts";
import { RawSqsClient } from "./sqs/support/raw-client.ts";

const REMOVAL = /delete|purge|trim|remove|revoke|reset|discard|cancel|drop|alter/i;
const DELETE: Call = { method: "DELETE" };
const LOOPBACK = "127.0.0.1";

const { log, lines } = noted();

/** Returns the fields of the audit lines since the last call. */
function takeLines(): object[] {
  return lines.splice(0).flatMap(({ text, fields }) => (text === "info: audit" ? [fields] : []));
}

describe("whatever can remove something has a mark", () => {
  test("among the routes of the stream listeners", () => {
    const routes = ROUTE_FAMILIES.flatMap((family) => family.routes).filter(({ method }) => method !== "GET");
    const removing = routes.filter((route) => isDestructive(route) || REMOVAL.test(`${route.path} ${route.summary}`));
    expect(removing.filter(({ audit }) => audit === undefined).map(({ method, path }) => `${method} ${path}`)).toEqual([]);
    const exempt = routes.filter(({ method, audit }) => method === "DELETE" && audit === "none");
    expect(exempt.map(({ path }) => path)).toEqual(["/_groups/{group}/members/{member}", "/_sys/queues/{queue}/withheld"]);
  });

  test("among the admin routes", () => {
    const routes = adminRoutes(testAdminContext().service).routes.filter(({ method }) => method !== "GET");
    const removing = routes.filter(({ method, path, hooks }) => REMOVAL.test(`${method} ${path} ${hooks.detail?.summary}`));
    expect(removing.map(({ hooks }) => hooks.audit)).toEqual(["remove_node", "revoke_token", "release_kept"]);
  });

  test("among Kafka's APIs, except for the ACLs that it refuses", () => {
    expect(API_NAMES.filter((api) => REMOVAL.test(api) && !("acts" in APIS[api]))).toEqual(["DeleteAcls"]);
  });

  test("among the actions of SQS, except for those that settle a message or remove nothing", () => {
    const unmarked = [...ACTIONS.keys()].filter((action) => REMOVAL.test(action) && !(action in AUDIT_MARKS));
    expect(unmarked).toEqual(["DeleteMessage", "DeleteMessageBatch", "RemovePermission"]);
  });
});

describe("in a cluster with auth", () => {
  let cluster: SecureCluster;
  beforeAll(async () => {
    cluster = await startSecureCluster(log);
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  test("a forwarded request is logged once, with the address of its client, which cannot forge another", async () => {
    const { redirecting: owner, forwarding } = cluster;
    const headers = { "pico-forwarded": "x", "pico-forwarded-client": "203.0.113.9 x", "x-forwarded-for": "203.0.113.9" };
    const ways = { pico: forwarding.pico, durable_streams: forwarding.durableStreams, admin: `${forwarding.admin}/pico` };
    for (const [protocol, base] of [...Object.entries(ways), ["pico", owner.pico]]) {
      await ok(ROOT, `${owner.pico}/forwarded`, { method: "PUT", body: "record" });
      await ok(ROOT, `${base}/_streams/forwarded`, { method: "PATCH", headers, body: { retentionMs: 86_400_000 } });
      await ok(ROOT, `${base}/forwarded`, { ...DELETE, headers });
      const shared = { name: "/forwarded", records: 1, token: "root", address: LOOPBACK, protocol };
      expect(takeLines()).toEqual([
        { act: "shorten_retention", detail: "retentionMs from none to 86400000", ...shared },
        { act: "delete", ...shared },
      ]);
    }
    const { acts, complete } = await ok(ROOT, `${forwarding.admin}/admin/audit`);
    expect([complete, acts.length, acts[0]]).toMatchObject([true, 8, { act: "delete", name: "/forwarded", nodeId: 1, count: 1 }]);
  });

  test("the acts on topics, queues and groups are logged, and requests that remove nothing are not", async () => {
    const send = (method: string, path: string, call: Call = {}) => statusOf(ROOT, cluster.forwarding.pico + path, { method, ...call });
    await send("PUT", "/orders", { headers: { "pico-partitions": "2" } });
    await send("POST", "/orders?partition=1", { body: "record" });
    await send("PUT", "/_groups/billing/offsets", { body: { offsets: { "/orders?partition=1": { position: 0 } } } });
    await send("DELETE", "/_groups/billing");
    await send("POST", "/orders?partition=1", { headers: { "pico-trim-seq": "1" } });
    await send("PATCH", "/_streams/orders", { body: { kafkaMaxMessageBytes: 1000 } });
    await send("PUT", "/_sys/queues/jobs", { body: { source: "/orders", trim: true, protected: true } });
    await send("PUT", "/_sys/queues/jobs?update=true", { body: { source: "/orders", trim: true, protected: true } });
    expect(await send("DELETE", "/orders")).toBe(409);
    await send("PATCH", "/_streams/orders", { body: { protected: false } });
    await send("PATCH", "/_sys/queues/jobs", { body: { keepFinishedMs: 1000 } });
    await send("PATCH", "/_sys/queues/jobs", { body: { keepFinishedMs: 2000 } });
    await send("PUT", "/_sys/queues/jobs?update=true", { body: { keepFinishedMs: 0 } });
    await send("POST", "/_sys/queues/jobs/purge", { body: { dead: true } });
    await send("POST", "/_sys/queues/jobs/purge");
    await send("POST", "/_sys/queues/jobs/discard-results", { body: { before: 1000 } });
    await send("DELETE", "/_sys/queues/jobs");
    await send("DELETE", "/orders");
    expect(await send("DELETE", "/orders")).toBe(404);
    expect(takeLines()).toMatchObject([
      { act: "reset_offsets", name: "billing" },
      { act: "delete_group", name: "billing" },
      { act: "trim", name: "/orders", detail: "partition 1 below offset 1", records: 1 },
      { act: "protect", name: "/orders" },
      { act: "trim_source", name: "jobs" },
      { act: "unprotect", name: "/orders" },
      { act: "shorten_keep_finished", name: "jobs", detail: "to 1000 ms" },
      { act: "shorten_keep_finished", name: "jobs", detail: "to 0 ms" },
      { act: "purge_dead_letters", name: "jobs" },
      { act: "purge_queue", name: "jobs" },
      { act: "discard_results", name: "jobs", detail: "before 1970-01-01T00:00:01.000Z" },
      { act: "delete_queue", name: "jobs", detail: "source /orders" },
      { act: "delete", name: "/orders" },
    ]);
  });

  test("a redrive with descendants and a rerun are logged with their job, and a preview is not", async () => {
    const queue = `${cluster.forwarding.pico}/_sys/queues/imports`;
    const post = (path: string, body: object = {}) => ok(ROOT, queue + path, { method: "POST", body });
    await ok(ROOT, queue, { method: "PUT", body: {} });
    const { ref } = await post("/messages", { body: "a" });
    takeLines();
    for (const action of ["redrive", "rerun"]) {
      await post("/settle", { reject: [{ receipt: (await post("/receive")).messages[0].receipt }] });
      await ok(ROOT, `${queue}/messages/${ref}/rerun`);
      await post(`/messages/${ref}/${action}`);
    }
    expect(takeLines()).toMatchObject([
      { act: "redrive_job", name: "imports", detail: ref },
      { act: "rerun_job", name: "imports", detail: ref },
    ]);
  });

  test("a purge is logged with the jobs that it has discarded, which can be fewer than the source's records", async () => {
    const { pico, admin } = cluster.forwarding;
    await ok(ROOT, `${pico}/_sys/queues/kept`, { method: "PUT", body: { trim: false } });
    for (let round = 0; round < 2; round++) {
      await ok(ROOT, `${pico}/kept`, { method: "POST", body: "job" });
      await ok(ROOT, `${pico}/_sys/queues/kept/purge`, { method: "POST" });
    }
    const expected = { act: "purge_queue", records: 2, jobs: 1 };
    expect(takeLines().at(-1)).toMatchObject(expected);
    expect((await ok(ROOT, `${admin}/admin/audit`)).acts).toContainEqual(expect.objectContaining(expected));
  });

  test("tokens are logged, and the list shows a token only what it may see", async () => {
    const node = cluster.redirecting;
    const tenant = await issue(node, { streams: [{ prefix: "/tenant/" }], ops: ["cluster_read"], audiences: ["admin"] }, "a/tenant");
    await ok(ROOT, `${node.pico}/tenant/chat`, { method: "PUT" });
    await ok(ROOT, `${node.pico}/tenant/chat`, DELETE);
    expect((await ok(tenant, `${node.admin}/admin/audit`)).acts).toMatchObject([{ name: "/tenant/chat", token: null }]);
    await revoke(node, "a%2Ftenant");
    expect(await statusOf(ROOT, `${node.admin}/admin/tokens/missing`, DELETE)).toBe(404);
    const shared = { name: "a/tenant", token: "root", address: LOOPBACK, protocol: "admin" };
    expect(takeLines()).toMatchObject([{ act: "issue_token", ...shared }, { act: "delete" }, { act: "revoke_token", ...shared }]);
  });
});

test("an address that an older node has passed on from its client is ignored", () => {
  const marks = new ForwardHeaders(() => "secret");
  const addressOf = (client: string) => marks.read({ "pico-forwarded": "secret", "pico-forwarded-client": client })?.clientAddress;
  expect(["203.0.113.9", "203.0.113.9 guess", "203.0.113.9 secret"].map(addressOf)).toEqual([null, null, "203.0.113.9"]);
});

test("the start and the cancel of an SQS move task are logged", async () => {
  await using node = await startKafkaNode({ sqs: { listen: { host: LOOPBACK, port: 0 } } }, log);
  const client = new RawSqsClient(node.http.sqs ?? "");
  const [letters, emails] = [await client.createQueue("letters"), await client.createQueue("emails")];
  const Entries = Array.from({ length: 10 }, (_, index) => ({ Id: `m${index}`, MessageBody: "hello" }));
  for (let batch = 0; batch < 10; batch++) await letters.call("SendMessageBatch", { Entries });
  takeLines();
  const task = { SourceArn: letters.arn, DestinationArn: emails.arn, MaxNumberOfMessagesPerSecond: 1 };
  const { TaskHandle } = await client.call("StartMessageMoveTask", task);
  expect((await client.attempt("StartMessageMoveTask", task)).status).toBe(400);
  await client.call("CancelMessageMoveTask", { TaskHandle });
  expect(takeLines()).toMatchObject([
    { act: "redrive_dead_letters", name: "letters", detail: "move task to emails", jobs: 100, protocol: "sqs" },
    { act: "cancel_redrive", name: "letters", protocol: "sqs" },
  ]);
});

test("the acts of Kafka and SQS clients are logged", async () => {
  await using node = await startKafkaNode({ sqs: { listen: { host: LOOPBACK, port: 0 } } }, log);
  const kafka = await node.connect();
  takeLines();
  await kafka.request("CreateTopics", 7, { topics: [{ name: "orders", numPartitions: 2, replicationFactor: -1 }] });
  const resources = [{ resourceType: 2, resourceName: "orders", configs: [{ name: "retention.ms", value: "60000" }] }];
  for (const validateOnly of [true, false, false]) await kafka.request("AlterConfigs", 2, { resources, validateOnly });
  const topics = [{ name: "orders", partitions: [{ partitionIndex: 1, offset: 0, committedOffset: 0 }] }];
  await kafka.request("OffsetCommit", 8, { groupId: "billing", generationIdOrMemberEpoch: -1, memberId: "", topics });
  await kafka.request("OffsetDelete", 0, { groupId: "billing", topics });
  await kafka.request("DeleteGroups", 2, { groupsNames: ["billing"] });
  await kafka.request("DeleteRecords", 2, { topics });
  await kafka.request("DeleteTopics", 5, { topicNames: ["orders", "missing"] });
  const byKafka = { token: null, address: LOOPBACK, protocol: "kafka" };
  expect(takeLines()).toMatchObject([
    { act: "shorten_retention", name: "/orders", ...byKafka },
    { act: "reset_offsets", name: "billing", ...byKafka },
    { act: "delete_offsets", name: "billing" },
    { act: "delete_group", name: "billing" },
    { act: "trim", name: "/orders", detail: "partition 1 below offset 0" },
    { act: "delete", name: "/orders", ...byKafka },
  ]);

  const queue = await new RawSqsClient(node.http.sqs ?? "").createQueue("emails");
  await queue.call("SendMessage", { MessageBody: "hello" });
  await queue.call("SetQueueAttributes", { Attributes: { MessageRetentionPeriod: "3600" } });
  await queue.call("PurgeQueue", {});
  await queue.call("DeleteQueue", {});
  expect(takeLines()).toMatchObject([
    { act: "shorten_retention", name: "/emails", records: 1 },
    { act: "purge_queue", name: "emails", records: 1, jobs: 1 },
    { act: "delete_queue", name: "emails", address: LOOPBACK, protocol: "sqs" },
  ]);
});
