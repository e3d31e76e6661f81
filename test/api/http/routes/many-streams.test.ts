import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { RequestBodies } from "../../../../src/api/http/server/request-body.ts";
import { RequestStats } from "../../../../src/api/http/server/request-stats.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { Account } from "../../../../src/services/auth/account.ts";
import type { Route } from "../../../../src/services/ownership/router.ts";
import { MANY_APPENDS_BYTES_MAX, MANY_APPENDS_PATH, MANY_APPENDS_TYPE } from "../../../../src/wire/many-streams.ts";
import { encodePicoBinaryAppend } from "../../../../src/wire/pico-binary-batch.ts";
import { issue, ok, READ_WRITE, ROOT, type SecureCluster, sign, startSecureCluster } from "../../../services/auth/secure-cluster.ts";
import { encodeAppendEntries, type TestEntry } from "../../../support/append-entries.ts";
import { eventually } from "../../../support/eventually.ts";
import { gate } from "../../../support/gated-wal.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import type { MemoryNode } from "../../../support/memory-node.ts";
import { listenTo, type TestListenerOptions } from "../../../support/test-listener.ts";
import { record, TestNode, type TestNodeOptions } from "../../../support/test-node.ts";

setDefaultTimeout(120_000);

const DECLINED = { declined: true };
const LASTING = { declined: true, lasting: true };

const entry = (path: string, changes: Partial<TestEntry> = {}): TestEntry => ({ path, records: [record("x")], ...changes });
const bySeq = (seq: number, id = "p") => ({ producer: { id, epoch: 0, seq } });
const storedAt = (start: number, seq: number | null = null) => [start, start + 1, expect.any(Number), false, seq];

function post(url: string, body: Uint8Array<ArrayBuffer>, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(url + MANY_APPENDS_PATH, { method: "POST", body, headers: { "content-type": MANY_APPENDS_TYPE, ...headers } });
}

async function append(url: string, entries: readonly TestEntry[], token = ROOT): Promise<unknown> {
  return (await post(url, encodeAppendEntries(entries), { authorization: `Bearer ${token}` })).json();
}

/** Serves the empty streams `/a` and `/b`. */
async function serve(listenerOptions: TestListenerOptions = {}, nodeOptions: TestNodeOptions = {}) {
  const node = await new TestNode(nodeOptions).start(1);
  await Promise.all([node.create("/a"), node.create("/b")]);
  const stats = new RequestStats();
  const listeners = listenTo(node.streams, { observers: { pico: stats, durableStreams: new RequestStats() }, ...listenerOptions });
  return { node, stats, url: listeners.pico, [Symbol.asyncDispose]: () => listeners.stop().then(() => node.kill()) };
}

test("entries are decided in order, each by itself, and are counted", async () => {
  await using served = await serve();
  const { node, stats, url } = served;
  expect(await append(url, [])).toEqual([]);
  expect(await append(url, [entry("/a", bySeq(0))])).toEqual([storedAt(0, 0)]);
  const cases: [TestEntry, unknown][] = [
    [entry("/a", bySeq(1)), storedAt(1, 1)],
    [entry("/a", bySeq(0)), [null, 2, null, false, 1]],
    [entry("/a", bySeq(3)), DECLINED],
    [entry("/a", bySeq(0, " p")), DECLINED],
    [entry("/a", { records: [] }), DECLINED],
    [entry("/missing"), DECLINED],
    [entry("/%zz"), DECLINED],
    [entry("/b", { expectedTail: 1 }), DECLINED],
    [entry("/%62", { expectedTail: 0, close: true, records: [record("y"), record("z")] }), [0, 2, expect.any(Number), true, null]],
    [entry("/b"), DECLINED],
  ];
  const entries = cases.map(([sent]) => sent);
  expect(await append(url, entries)).toEqual(cases.map(([, outcome]) => outcome));
  expect(await node.bodies("/a")).toEqual(["x", "x"]);
  expect(await node.bodies("/b")).toEqual(["y", "z"]);
  expect(stats.entryCounts).toEqual({ stored: 4, declined: 7, failed: 0 });
  expect(stats.errorCount("match_failed")).toBe(0);
  expect(node.streams.stats).toMatchObject({ appendCount: 3, appendRecords: 4, appendBytes: 4 });
});

test("only paths that an ordinary append could have are served", async () => {
  await using served = await serve();
  for (const name of ["/_sys/hidden", "/a?b", "/chats/_7"]) await served.node.create(name);
  const entries = ["/", "/_sys/hidden", "/%5Fsys/hidden", "/a?b", "/a%3Fb", "/chats/_7"].map((path) => entry(path));
  expect(await append(served.url, entries)).toEqual([LASTING, LASTING, LASTING, LASTING, storedAt(0), storedAt(0)]);
});

test("a malformed batch in the last entry stores nothing", async () => {
  await using served = await serve();
  const body = encodeAppendEntries([entry("/a"), entry("/missing")]);
  // The length of the last record's body.
  body[body.length - 2] = 2;
  expect((await post(served.url, body)).status).toBe(400);
  expect(await append(served.url, [entry("/a")])).toEqual([storedAt(0)]);
});

test("the configured size limit applies to each entry, and a fixed one to the body", async () => {
  const sized = (length: number) => entry("/a", { records: [record("x".repeat(length))] });
  await using served = await serve({ bodies: new RequestBodies(encodePicoBinaryAppend(sized(30_000).records).length) });
  const response = await post(served.url, encodeAppendEntries([entry("/a"), sized(MANY_APPENDS_BYTES_MAX)]));
  expect([response.status, await response.text()]).toEqual([413, expect.stringContaining("send fewer entries")]);
  expect(await append(served.url, [sized(30_000), sized(30_001), sized(2000)])).toEqual([storedAt(0), DECLINED, storedAt(1)]);
  expect(await served.node.bodies("/a")).toEqual(["x".repeat(30_000), "x".repeat(2000)]);
});

test("an entry whose WAL write fails has an unknown outcome, and counts as an error", async () => {
  const { wal, gated } = gate();
  await using served = await serve({}, { wal });
  gated().failure = new PicoError("durability", "the sync failed");
  const failed = { status: 500, error: "durability", message: expect.any(String) };
  expect(await append(served.url, [entry("/a"), entry("/missing"), entry("/b")])).toEqual([failed, DECLINED, failed]);
  expect([served.stats.errorCount("durability"), served.stats.failureCount, served.stats.entryCounts.failed]).toEqual([2, 2, 2]);
});

test("a full backlog declines the remaining entries, and a node that has stopped serving declines all", async () => {
  await using served = await serve({}, { settings: { backlogBytesMax: 10_000 } });
  expect(await append(served.url, [entry("/a", { records: [record("x".repeat(20_000))] }), entry("/b")])).toEqual([storedAt(0), DECLINED]);
  await using stopped = await serve();
  stopped.node.streams.abandon();
  expect(await append(stopped.url, [entry("/a")])).toEqual([DECLINED]);
});

test("while ownership is unverified, a duplicate is neither reported nor holds up a write", async () => {
  const ownership = { isOpen: true, whenOpen: () => new Promise<void>(() => {}) };
  await using served = await serve({ gate: ownership }, { gate: ownership });
  await append(served.url, [entry("/a", bySeq(0))]);
  ownership.isOpen = false;
  expect(await append(served.url, [entry("/a", bySeq(0)), entry("/a", bySeq(5)), entry("/b")])).toEqual([DECLINED, DECLINED, storedAt(0)]);
});

test("no entry waits for a route", async () => {
  const routes: Record<string, Route | Promise<Route>> = {
    "/a": new Promise(() => {}),
    "/b": { kind: "unavailable", reason: "in recovery", retryAfterSeconds: 1 },
  };
  await using served = await serve({ router: { route: (name) => routes[name] ?? { kind: "here" }, isLost: () => false } });
  expect(await append(served.url, [entry("/a"), entry("/b")])).toEqual([DECLINED, DECLINED]);
});

test("an owner of the previous release is named, because it has the route", async () => {
  const route: Route = { kind: "elsewhere", address: "http://other.invalid", node: { nodeId: 2, nodeEpoch: 1 }, olderVersion: 14 };
  await using served = await serve({ router: { route: () => route, isLost: () => false } });
  expect(await append(served.url, [entry("/a")])).toEqual([{ declined: true, owner: route.address }]);
});

test("the origin of a web page is checked", async () => {
  await using served = await serve({ settings: { corsOrigins: ["https://app.example"] } });
  const body = encodeAppendEntries([entry("/a")]);
  expect((await post(served.url, body, { origin: "https://other.example" })).status).toBe(403);
  const allowed = await post(served.url, body, { origin: "https://app.example" });
  expect([allowed.headers.get("access-control-allow-origin"), await allowed.json()]).toEqual(["https://app.example", [storedAt(0)]]);
});

test("shared requests have an allowance of their own, and only their entries use up requestsPerSec", () => {
  const account = new Account({ clock: new ManualClock(), onLimited: () => {} }, "t", { requestsPerSec: 2 }, null);
  for (let i = 0; i < 4; i++) account.admit("shared");
  expect([1, 2, 4].map((bytes) => account.tryAdmitEntry(bytes))).toEqual([true, true, false]);
  expect(account.usage).toMatchObject({ requests: 2, appendBytes: 3, limitedRequests: 0, connections: 4 });
  expect(() => account.admit("shared")).toThrow("requestsPerSec");
  expect(() => account.admit("append")).toThrow("requestsPerSec");
});

test("large declined entries use up the allowance of shared requests, and nothing else", () => {
  const account = new Account({ clock: new ManualClock(), onLimited: () => {} }, "t", { requestsPerSec: 2 }, null);
  account.chargeDeclined(MANY_APPENDS_BYTES_MAX);
  expect(() => account.admit("shared")).toThrow("requestsPerSec");
  expect(account.tryAdmitEntry(1)).toBe(true);
});

describe("in a cluster with auth", () => {
  let cluster: SecureCluster;
  let node: MemoryNode;

  beforeAll(async () => {
    cluster = await startSecureCluster();
    node = cluster.redirecting;
    await create("/far", cluster.forwarding);
    await create("/near");
    await ok(ROOT, `${node.pico}/topic`, { method: "PUT", headers: { "pico-partitions": "2" } });
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  const create = (name: string, on = node) => ok(ROOT, on.pico + name, { method: "PUT" });

  async function usageOf(tokenId: string, on = node): Promise<unknown> {
    const { tokens } = await ok(ROOT, `${on.admin}/admin/tokens`);
    return tokens.find(({ id }: { id: string }) => id === tokenId).usage;
  }

  test("only a Pico listener that redirects names the owner", async () => {
    // A node declines without a hint while it refreshes its view.
    const answers = (url: string, path: string, outcome: object) =>
      eventually(async () => Bun.deepEquals(await append(url, [entry(path)]), [outcome]));
    await answers(node.pico, "/far", { declined: true, owner: cluster.forwarding.pico });
    await answers(`${node.admin}/pico`, "/far", LASTING);
    await answers(`${cluster.forwarding.admin}/pico`, "/near", LASTING);
    expect(await append(`${node.admin}/pico`, [entry("/topic"), entry("/near")])).toEqual([LASTING, storedAt(0)]);
  });

  test("a node that forwards passes entries on in order, and their owner applies the token", async () => {
    await create("/tenant/remote");
    const token = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/tenant/" }], autoPrefixStreams: true }, "tenant");
    const signed = await sign(node, token, { streams: [{ exact: "/remote" }], ops: ["append"], subject: "ada" });
    const entries = [entry("/remote", bySeq(0)), entry("/remote", { expectedTail: 9 }), entry("/other"), entry("/remote", bySeq(1))];
    let outcomes: unknown;
    // A node declines while it refreshes its view.
    await eventually(async () => {
      outcomes = await append(cluster.forwarding.pico, entries, signed);
      return Array.isArray(outcomes) && outcomes.some(Array.isArray);
    });
    expect(outcomes).toEqual([storedAt(0, 0), DECLINED, DECLINED, storedAt(1, 1)]);
    const stamped = { headers: [{ name: "pico-subject", value: "ada" }] };
    expect(await ok(ROOT, `${node.pico}/tenant/remote`)).toMatchObject([stamped, stamped]);
    const appendBytes = 2 * encodePicoBinaryAppend([record("x")]).length;
    for (const on of [node, cluster.forwarding]) expect(await usageOf("tenant", on)).toMatchObject({ appendBytes, connections: 0 });
  });

  test("each entry is authorized, and a token learns nothing about other streams", async () => {
    await create("/own");
    const scope = { audiences: READ_WRITE.audiences, streams: [{ exact: "/own" }] };
    const token = await issue(node, { ...scope, ops: ["append"] });
    const refused = [entry("/near"), entry("/far"), entry("/topic"), entry("/missing"), entry("/own", { close: true })];
    expect(await append(node.pico, [...refused, entry("/own")], token)).toEqual([...refused.map(() => DECLINED), storedAt(0)]);
    expect(await append(node.pico, [], await issue(node, { ...scope, ops: ["read"] }))).toMatchObject({ error: "permission_denied" });
    expect((await post(node.pico, encodeAppendEntries([]))).status).toBe(401);
  });

  test("a token's prefix and subject apply, and a subject cannot be forged", async () => {
    await create("/acme/chat");
    const token = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/acme/" }], autoPrefixStreams: true });
    const signed = await sign(node, token, { streams: [{ exact: "/chat" }], ops: ["append"], subject: "ada" });
    const forged = entry("/chat", { records: [{ ...record("x"), headers: [{ name: "pico-subject", value: record("bob").body }] }] });
    expect(await append(node.pico, [forged, entry("/_sys/x")], token)).toEqual([storedAt(0), LASTING]);
    await append(node.pico, [forged, entry("/chat", { records: [record("x".repeat(2000))] })], signed);
    const claimed = { name: "pico-claimed-subject", value: "bob" };
    const stamped = { name: "pico-subject", value: "ada" };
    const records: { headers: object }[] = await ok(ROOT, `${node.pico}/acme/chat`);
    expect(records.map(({ headers }) => headers)).toEqual([[claimed], [claimed, stamped], [stamped]]);
  });

  test("a probe and a declined entry cost nothing, and any other entry costs what an ordinary append does", async () => {
    await create("/metered");
    const token = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/" }] }, "metered");
    await append(node.pico, [], token);
    const sent = entry("/metered", bySeq(0));
    await append(node.pico, [entry("/missing"), entry("/far"), entry("/metered", { expectedTail: 9 }), sent, sent], token);
    const appendBytes = 2 * encodePicoBinaryAppend(sent.records).length;
    expect(await usageOf("metered")).toEqual({ requests: 2, appendBytes, readBytes: 0, limitedRequests: 0, connections: 0 });
  });

  test("entries beyond a limit are declined, and count as limited only when they are sent alone", async () => {
    await create("/limited");
    const token = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/" }], limits: { appendBytesPerSec: 10 } }, "limited");
    const large = entry("/limited", { records: [record("x".repeat(10_000))] });
    expect(await append(node.pico, [large, large], token)).toEqual([storedAt(0), DECLINED]);
    await expect(ok(token, `${node.pico}/limited`, { method: "POST", body: "x" })).rejects.toThrow("429");
    expect(await usageOf("limited")).toMatchObject({ requests: 1, limitedRequests: 1 });
  });
});
