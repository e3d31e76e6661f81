/** The queues and groups of several teams on one topic. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import type { ScopeInput } from "../../../src/domain/auth/scope.ts";
import { startSqsNode } from "../../api/sqs/support/sqs-node.ts";
import { Caller, REQUIRES_TOKENS } from "../../docs/permissions/caller.ts";
import { send } from "./secure-cluster.ts";

setDefaultTimeout(120_000);

const NOT_LISTED = "is not among its consumerGroups";
const NOT_ALL = "does not cover all streams of this group";
const OTHERS = "/_sys/queues/alerts";

const node = await startSqsNode(REQUIRES_TOKENS);
const root = Caller.root(node);
let issuedCount = 0;

afterAll(() => node[Symbol.asyncDispose]());

function holderOf(scope: ScopeInput, issuer = root): Promise<Caller> {
  return issuer.issue(`holder${++issuedCount}`, { audiences: ["pico"], ...scope });
}

function inGroupEtl(...ops: NonNullable<ScopeInput["ops"]>): Promise<Caller> {
  return holderOf({ streams: [{ exact: "/telemetry" }], ops, consumerGroups: [{ exact: "etl" }] });
}

function join(caller: Caller, group: string, ...subscription: string[]): Promise<{ readonly memberId: string }> {
  return caller.http("POST", `/_groups/${group}/members`, { subscription, incremental: true, sessionTimeoutMs: 120_000 });
}

describe("a token that lists its consumer groups", () => {
  let job: { readonly ref: string; readonly receipt: string };

  beforeAll(async () => {
    await root.http("PUT", "/telemetry");
    for (const queue of ["alerts", "etl", "web%2Falerts"]) await root.http("PUT", `/_sys/queues/${queue}`, { source: "/telemetry" });
    await root.http("POST", "/telemetry", { speed: 1 });
    [job] = (await root.http("POST", `${OTHERS}/receive`, { leaseMs: 600_000, waitMs: 30_000 })).messages;
  });

  test("cannot work on another queue of its topic, or change it", async () => {
    const etl = await inGroupEtl("read", "create", "append", "trim", "delete");
    const requests: [string, string, object?][] = [
      ["POST", `${OTHERS}/receive`, {}],
      ["POST", "/_sys/receive", { queues: ["etl", "alerts"] }],
      ["POST", `${OTHERS}/settle`, { ack: [job.receipt] }],
      ["POST", `${OTHERS}/messages/${job.ref}/steps`, { receipt: job.receipt, from: 0 }],
      ["POST", `${OTHERS}/pause-key`, { key: "k", forMs: 1000 }],
      ["DELETE", `${OTHERS}/messages/${job.ref}`],
      ["POST", `${OTHERS}/messages/${job.ref}/retry`],
      ["POST", `${OTHERS}/redrive`],
      ["POST", `${OTHERS}/purge`],
      ["PATCH", OTHERS, { paused: true }],
      ["DELETE", OTHERS],
      ["PUT", "/_sys/queues/unlisted", { source: "/telemetry" }],
    ];
    for (const [method, path, body] of requests) await expect(etl.http(method, path, body), path).rejects.toThrow(NOT_LISTED);
    expect(await root.http("GET", `${OTHERS}/messages/${job.ref}`)).toMatchObject({ state: "leased" });
  });

  test("cannot look into that queue, and does not list it", async () => {
    const etl = await inGroupEtl("read");
    for (const path of ["", "/dead", "/keys", "/schedules", `/messages/${job.ref}`, `/messages/${job.ref}/steps`]) {
      await expect(etl.http("GET", OTHERS + path), path).rejects.toThrow(NOT_LISTED);
    }
    expect((await etl.http("GET", "/_sys/queues")).items).toEqual(["etl"]);
  });

  test("is refused the same over SQS", async () => {
    const reader = await (await inGroupEtl("read")).sqs();
    const writer = await (await inGroupEtl("read", "append")).sqs();
    const SourceArn = "arn:aws:sqs:us-east-1:000000000000:alerts";
    const replies = [
      await reader.queue("alerts").attempt("ReceiveMessage"),
      await reader.queue("alerts").attempt("DeleteMessage", { ReceiptHandle: job.receipt }),
      await reader.queue("alerts").attempt("ChangeMessageVisibility", { ReceiptHandle: job.receipt, VisibilityTimeout: 0 }),
      await reader.queue("alerts").attempt("GetQueueAttributes"),
      await reader.queue("alerts").attempt("ListQueueTags"),
      await reader.attempt("ListMessageMoveTasks", { SourceArn }),
      await writer.attempt("StartMessageMoveTask", { SourceArn }),
      await writer.attempt("CancelMessageMoveTask", { TaskHandle: "alerts:1" }),
    ];
    for (const reply of replies) expect(JSON.stringify(reply)).toContain(NOT_LISTED);
    expect((await reader.call("ListQueues")).QueueUrls).toEqual([expect.stringMatching(/\/etl$/)]);
  });

  test("works on a queue that it lists, and on one whose own name it may read", async () => {
    const streams = [{ exact: "/telemetry" }, { exact: "/emails" }, { prefix: "/web/", ops: ["append"] }] as const;
    const worker = await holderOf({ streams, ops: ["read"], consumerGroups: [{ exact: "etl" }] });
    await root.http("PUT", "/_sys/queues/emails");
    await root.http("POST", "/_sys/queues/emails/messages", { body: "a" });
    for (const queue of ["etl", "emails"]) {
      expect((await worker.http("POST", `/_sys/queues/${queue}/receive`, { waitMs: 30_000 })).messages).toHaveLength(1);
    }
    await expect(worker.http("POST", "/_sys/queues/web%2Falerts/receive", {})).rejects.toThrow(NOT_LISTED);
  });

  test("sends to any queue whose source it may append to, and looks up its job", async () => {
    const sender = await inGroupEtl("read", "append");
    const { ref } = await sender.http("POST", `${OTHERS}/messages`, { body: "b" });
    expect(await sender.http("GET", `${OTHERS}/messages/${ref}`)).toMatchObject({ ref });
  });

  test("passes the limit on to the tokens that it signs", async () => {
    const { token } = await (await inGroupEtl("read", "create")).client.sign({ streams: ["/telemetry"], ops: ["read", "create"] });
    await expect(new Caller(node, "page", token).http("POST", `${OTHERS}/receive`, {})).rejects.toThrow(NOT_LISTED);
  });

  test("is not needed by a worker, which may use every queue of its source", async () => {
    const worker = await holderOf({ streams: [{ exact: "/telemetry" }], ops: ["read"] });
    expect(await worker.http("POST", `${OTHERS}/receive`, {})).toHaveProperty("messages");
  });
});

describe("a group with an offset in a stream that the token does not cover", () => {
  const OWN: ScopeInput = { streams: [{ exact: "/own" }], ops: ["read", "head"] };

  beforeAll(async () => {
    await root.http("PUT", "/own", { n: 1 });
    await root.pico("create /foreign --partitions 2");
  });

  test("is consumed and described without that stream, and reset and deleted once its offsets are gone", async () => {
    await root.client.group("shared").commit({ "/own": 0, "/foreign?partition=0": 0, "/foreign?partition=1": 0 });
    const holder = await holderOf(OWN);
    const group = holder.client.group("shared");
    expect(await Array.fromAsync(group.consume("/own", { live: "off" }))).toHaveLength(1);
    await expect(group.reset({ to: "start" })).rejects.toThrow(NOT_ALL);
    expect(JSON.stringify([await group.describe(), await group.offsets()])).not.toContain("foreign");
    await expect(group.delete()).rejects.toThrow(NOT_ALL);
    await expect(group.deleteOffsets("/foreign")).rejects.toMatchObject({ code: "permission_denied" });

    expect(await root.pico("group delete-offsets shared /foreign")).toBe("deleted=2\n");
    expect(await root.pico("group delete-offsets shared /foreign")).toBe("deleted=0\n");
    expect(Object.keys(await root.client.group("shared").offsets())).toEqual(["/own"]);
    expect(await group.reset({ to: "start" })).toEqual({ "/own": 0 });
    expect(await group.delete()).toBe(true);
  });

  test("keeps those offsets while a member subscribes to the stream, or if only a partition is named", async () => {
    await root.client.group("busy").commit({ "/foreign?partition=0": 0 });
    await root.http("POST", "/_groups/busy/members", { subscription: ["/foreign"], sessionTimeoutMs: 120_000 });
    await expect(root.pico("group delete-offsets busy /foreign")).rejects.toThrow("still has members that subscribe to /foreign");
    await expect(root.pico("group delete-offsets busy /foreign?partition=0")).rejects.toThrow("name the whole topic");
    await expect(root.http("DELETE", "/_sys/groups/busy/offsets")).rejects.toThrow("status 400");
    expect(Object.keys(await root.client.group("busy").offsets())).toHaveLength(1);
  });

  test("is consumed from a chosen start by a token that covers none of its streams", async () => {
    await root.client.group("moved").commit({ "/foreign?partition=0": 0 });
    const group = (await holderOf(OWN)).client.group("moved");
    expect(await Array.fromAsync(group.consume("/own", { from: { since: new Date(0) }, live: "off" }))).toHaveLength(1);
  });

  test("cannot be entered, while it runs, by a tenant that names it in a token of its own making", async () => {
    await join(root, "taken", "/foreign");
    const named = { ...OWN, consumerGroups: [{ exact: "taken" }] };
    const tenant = await holderOf({ ...OWN, ops: ["read", "head", "issue_token"], tokens: [{ prefix: "" }], audiences: ["pico", "admin"] });
    const commitWith = ({ client }: Caller): Promise<void> => client.group("taken").commit({ "/own": 0 });
    await expect(commitWith(await holderOf(named, tenant))).rejects.toThrow("does not cover any stream of this group");
    await commitWith(await holderOf(named));
  });
});

describe("another team's stopped group", () => {
  const readerOf = (...names: string[]) => holderOf({ streams: names.map((exact) => ({ exact })), ops: ["read", "head"] });
  let billing: Caller;
  let other: Caller;

  beforeAll(async () => {
    for (const stream of ["/catalog", "/payments", "/x"]) await root.http("PUT", stream, { n: 1 });
    billing = await readerOf("/catalog", "/payments");
    other = await readerOf("/catalog", "/x");
  });

  test("keeps its offsets in a stream that both read, even once the other has added a stream", async () => {
    const offsets = { "/catalog": 1, "/payments": 1 };
    await billing.client.group("billing").commit(offsets);
    const group = other.client.group("billing");
    for (const isAdded of [false, true]) {
      if (isAdded) await group.commit({ "/x": 0 });
      await expect(group.reset({ to: "start", names: ["/catalog"] })).rejects.toThrow(NOT_ALL);
      await expect(group.deleteOffsets("/catalog")).rejects.toThrow(NOT_ALL);
    }
    expect(await billing.client.group("billing").offsets()).toMatchObject({ "/catalog": { position: 1 } });
    expect(await billing.client.group("billing").reset({ to: "start" })).toEqual({ "/catalog": 0, "/payments": 0 });
  });

  test.each([true, false])("admits its own consumers beside the other's member, if it has offsets: %p", async (hasOffsets) => {
    const group = `joined-${hasOffsets}`;
    const { memberId } = await join(billing, group, "/payments");
    if (hasOffsets) await billing.client.group(group).commit({ "/catalog": 1, "/payments": 1 });
    await billing.http("DELETE", `/_groups/${group}/members/${memberId}`);
    await join(other, group, "/x");
    expect(await join(billing, group, "/catalog", "/payments")).toHaveProperty("memberId");
  });
});

test("a token that lists its consumer groups may use only the subscriptions in that list", async () => {
  const config = { type: "pull-wake", pattern: "events/*", wake_stream: "wake" };
  await root.http("PUT", "/fleet/wake");
  for (const id of ["alerts", "etl"]) await root.http("PUT", `/_sys/subscriptions/${id}?root=/fleet`, config);
  await root.http("PUT", "/fleet/events/a", { n: 1 });
  const etl = await holderOf({
    streams: [{ prefix: "/fleet/" }],
    ops: ["read", "create", "append", "delete"],
    audiences: ["pico", "durable_streams"],
    consumerGroups: [{ exact: "etl" }],
  });
  const claim = (id: string) =>
    send(etl.token, `${node.durableStreams}/fleet/__ds/subscriptions/${id}/claim`, { method: "POST", body: { worker: "w" } });
  expect(await (await claim("alerts")).text()).toContain(NOT_LISTED);
  expect((await claim("%65tl")).status).toBe(200);
  for (const method of ["PUT", "PATCH", "DELETE"]) {
    await expect(etl.http(method, "/_sys/subscriptions/alerts?root=/fleet", config), method).rejects.toThrow(NOT_LISTED);
  }
  expect(await etl.http("GET", "/_sys/subscriptions/alerts?root=/fleet")).toMatchObject({ id: "alerts" });
});
