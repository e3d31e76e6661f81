/** Limits, subjects and appends that create, through both HTTP protocols. The limits are so low that no pause refills them. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { ScopeInput } from "../../../src/domain/auth/scope.ts";
import type { TokenLimits } from "../../../src/domain/auth/token-limits.ts";
import { PICO_JSON_BATCH_TYPE } from "../../../src/wire/header-names.ts";
import { eventually } from "../../support/eventually.ts";
import type { MemoryNode } from "../../support/memory-node.ts";
import {
  ALL,
  appendPayload,
  type Call,
  issue,
  ok,
  ROOT,
  revoke,
  type SecureCluster,
  send,
  sign,
  startSecureCluster,
  statusOf,
} from "./secure-cluster.ts";

const SCOPE: ScopeInput = { streams: [{ prefix: "/" }], groups: { stream: ALL }, audiences: ["pico", "durable_streams", "admin"] };
const ISSUER: ScopeInput = { ...SCOPE, tokens: [{ prefix: "" }], groups: { stream: ALL, tokens: ALL } };
const LARGE = "x".repeat(200_000);

let cluster: SecureCluster;
let node: MemoryNode;

beforeAll(async () => {
  cluster = await startSecureCluster();
  node = cluster.redirecting;
  await ok(ROOT, `${node.pico}/log`, { method: "PUT" });
  await ok(ROOT, `${node.pico}/large`, { method: "PUT", body: LARGE });
});
afterAll(() => cluster[Symbol.asyncDispose]());

const limited = (limits: TokenLimits) => issue(node, { ...SCOPE, limits });
const post = (body: Call["body"] & {}, headers: Record<string, string> = {}): Call => ({ method: "POST", body, headers });

/** Resolves once the request is no longer rejected. */
async function untilAdmitted(token: string, url: string): Promise<void> {
  await eventually(async () => (await statusOf(token, url)) !== 429);
}

describe("limits", () => {
  test("a listed token that is sent back with a new id keeps its limits", async () => {
    const limits = { requestsPerSec: 7, connections: 3 };
    await issue(node, { ...SCOPE, limits }, "original");
    const url = `${node.admin}/admin/tokens`;
    const listed = (await ok(ROOT, url)).tokens.find(({ id }: { id: string }) => id === "original");
    expect((await ok(ROOT, url, post({ ...listed, id: "rotated" }))).limits).toEqual(limits);
    const scope = { ...listed.scope, limits: { connections: 1 } };
    expect((await ok(ROOT, url, post({ ...listed, id: "lowered", scope }))).limits).toEqual({ ...limits, connections: 1 });
  });

  test.each(["pico", "durableStreams"] as const)("an append beyond the limit gets 429 before its body arrives, on %s", async (listener) => {
    const token = await limited({ appendBytesPerSec: 10 });
    const url = `${node[listener]}/log`;
    await ok(token, url, post(LARGE));
    const tail = (await send(ROOT, `${node.pico}/log`, { method: "HEAD" })).headers.get("pico-next-seq");
    const abort = new AbortController();
    const endless = new ReadableStream({ start: (controller) => controller.enqueue(new Uint8Array(1)) });
    const headers = { authorization: `Bearer ${token}`, "content-type": "text/plain" };
    const response = await fetch(url, { method: "POST", body: endless, headers, signal: abort.signal });
    expect([response.status, await response.text()]).toEqual([429, expect.stringContaining("appendBytesPerSec of 10 on this node")]);
    expect(Number(response.headers.get("retry-after"))).toBeWithin(19_000, 20_001);
    abort.abort();
    expect((await send(token, `${node.pico}/log`, { method: "HEAD" })).headers.get("pico-next-seq")).toBe(tail);
  });

  test("the owner's 429 reaches a client whose large body another node is still forwarding", async () => {
    const token = await limited({ appendBytesPerSec: 10 });
    await ok(token, `${node.pico}/log`, post(LARGE));
    const response = await send(token, `${cluster.forwarding.pico}/log`, post(LARGE.repeat(50)));
    expect([response.status, response.headers.get("pico-limit")]).toEqual([429, "appendBytesPerSec"]);
  });

  test("a body without a length counts too", async () => {
    const token = await limited({ appendBytesPerSec: 10 });
    const body = new Response(LARGE).body?.pipeThrough(new TransformStream()) ?? null;
    expect((await fetch(`${node.pico}/log`, { method: "POST", body, headers: { authorization: `Bearer ${token}` } })).status).toBe(200);
    expect(await statusOf(token, `${node.pico}/log`, post("x"))).toBe(429);
  });

  test("every listener and route counts requests", async () => {
    for (const url of [`${node.pico}/log`, `${node.durableStreams}/log`, `${node.pico}/_streams/log`, `${node.admin}/admin/identity`]) {
      const token = await limited({ requestsPerSec: 1 });
      let response = await send(token, url, { method: "HEAD" });
      while (response.status === 200) response = await send(token, url, { method: "HEAD" });
      expect([url, response.status, response.headers.get("retry-after")]).toEqual([url, 429, "1"]);
    }
  });

  test("a read beyond the limit is served, and the next one waits, also through a forwarding node", async () => {
    for (const { pico } of [node, cluster.forwarding]) {
      const token = await limited({ readBytesPerSec: 2_000_000 });
      const slow = await sign(node, token, { streams: ["/large"], limits: { readBytesPerSec: 10 } });
      expect(await ok(slow, `${node.pico}/large?format=raw&bytes=1`)).toBe(LARGE);
      expect([await statusOf(slow, `${pico}/large`), await ok(token, `${pico}/large?format=raw`)]).toEqual([429, LARGE]);
    }
  });

  test("an event stream is sent no faster than the limit, and arrives whole", async () => {
    const token = await limited({ readBytesPerSec: 160_000 });
    const startedMs = performance.now();
    const response = await send(token, `${node.pico}/large?live=sse`);
    let text = "";
    for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
      text += chunk;
      if (text.includes("up_to_date")) break;
    }
    expect(text).toContain(LARGE);
    expect(performance.now() - startedMs).toBeGreaterThan(240);
  });

  test.each(["redirecting", "forwarding"] as const)("a live read is a connection until its client leaves, on a %s node", async (name) => {
    const token = await limited({ connections: 1 });
    const url = `${cluster[name].pico}/large`;
    const abort = new AbortController();
    const live = await fetch(`${url}?live=sse&seq=now`, { headers: { authorization: `Bearer ${token}` }, signal: abort.signal });
    const rejected = await send(token, url);
    expect([live.status, rejected.status, await rejected.json()]).toMatchObject([200, 429, { error: "rate_limited" }]);
    abort.abort();
    await untilAdmitted(token, `${url}?seq=now`);
    for (const path of ["/missing", "/large?seq=bad", "/large?seq=now"]) expect(await statusOf(token, node.pico + path)).not.toBe(429);
  });

  test("the messages of a queue count as read", async () => {
    const token = await limited({ readBytesPerSec: 10 });
    const queue = `${node.pico}/_sys/queues/reads`;
    await ok(token, queue, { method: "PUT", body: {} });
    await ok(token, `${node.pico}/reads`, post(LARGE));
    const [{ receipt }] = (await ok(token, `${queue}/receive`, post({ waitMs: 10_000 }))).messages;
    expect([
      await statusOf(token, `${queue}/receive`, post({})),
      await statusOf(token, `${queue}/settle`, post({ ack: [receipt] })),
    ]).toEqual([429, 200]);
  });

  test("a payload above payloadBytesMax cannot be reserved", async () => {
    const token = await limited({ payloadBytesMax: 5 });
    await appendPayload(node, token, "/log", "small");
    await expect(appendPayload(node, token, "/log", "larger")).rejects.toThrow(/413 .*payloadBytesMax is 5/);
  });

  test("issued and signed tokens cannot have higher limits, and share those of their issuer even after it is revoked", async () => {
    const tenant = await issue(node, { ...ISSUER, limits: { appendBytesPerSec: 10 } }, "tenant");
    const higher = { appendBytesPerSec: 11 };
    await expect(issue(node, { ...SCOPE, limits: higher }, "higher", tenant)).rejects.toThrow(/403 .*is 11, which is above 10/);
    await expect(sign(node, tenant, { streams: ["/log"], limits: higher })).rejects.toThrow(/403 .*is 11, which is above 10/);
    const middle = await issue(node, ISSUER, "middle", tenant);
    const first = await issue(node, { ...SCOPE, limits: { connections: 9 } }, "first", middle);
    const second = await issue(node, SCOPE, "second", tenant);
    expect((await ok(first, `${node.admin}/admin/identity`)).limits).toEqual({ appendBytesPerSec: 10, connections: 9 });
    await revoke(node, "middle");
    await revoke(node, "tenant");
    await ok(await sign(node, first, { streams: ["/log"], ops: ["append"] }), `${node.pico}/log`, post(LARGE));
    await expect(ok(second, `${node.pico}/log`, post("x"))).rejects.toThrow(/429 .*tenant.*which this token counts against/);
  });

  test("invalid limits are rejected", async () => {
    for (const limits of [{ requestsPerSec: 0 }, { connections: 1.5 }, { requestPerSec: 1 }, { readBytesPerSec: "1" }, 5]) {
      expect(await statusOf(ROOT, `${node.admin}/admin/tokens`, post({ id: "bad", scope: { ...SCOPE, limits } }))).toBe(400);
      expect(await statusOf(ROOT, `${node.pico}/_sys/sign`, post({ streams: ["/log"], limits }))).toBe(400);
    }
    expect(await statusOf(ROOT, `${node.admin}/admin/tokens`, post({ id: "bad", scope: { ...SCOPE, limitedIssuers: [] } }))).toBe(400);
  });
});

describe("subjects", () => {
  const signFor = (subject: unknown) => sign(node, ROOT, { streams: [{ prefix: "/" }], ops: ["append", "create"], subject });
  const headersOf = async (path: string) =>
    (await ok(ROOT, node.pico + path)).map(({ headers }: { headers: { name: string; value: string }[] }) =>
      Object.fromEntries(headers.map(({ name, value }) => [name, value])),
    );
  const batch = (headers: object) =>
    post(JSON.stringify({ records: [{ body: "a", headers: Object.entries(headers).map(([name, value]) => ({ name, value })) }] }), {
      "content-type": PICO_JSON_BATCH_TYPE,
    });
  const STAMPED = { "pico-subject": "usér 1" };

  test("every kind of write is stamped", async () => {
    const token = await signFor("usér 1");
    await ok(token, `${node.pico}/stamped`, { method: "PUT", body: { n: 0 } });
    await ok(token, `${cluster.forwarding.pico}/stamped`, post({ n: 1 }));
    await ok(token, `${node.pico}/stamped`, post('{"records":[{"body":"2"}]}', { "content-type": PICO_JSON_BATCH_TYPE }));
    await ok(token, `${node.durableStreams}/stamped`, post([3, "four", { n: 5 }]));
    expect(await ok(ROOT, `${node.durableStreams}/stamped`)).toEqual([{ n: 0 }, { n: 1 }, 2, 3, "four", { n: 5 }]);
    await appendPayload(node, token, "/stamped", "payload");
    expect(await headersOf("/stamped")).toEqual(Array(7).fill(STAMPED));

    await ok(token, `${node.durableStreams}/stamped-text`, { method: "PUT", body: "a" });
    await ok(token, `${node.pico}/stamped-topic`, { method: "PUT", headers: { "pico-partitions": "2" } });
    await ok(token, `${node.pico}/stamped-topic`, post("a", { "pico-key": "k" }));
    await ok(token, `${node.durableStreams}/stamped-topic`, post("b"));
    expect([...(await headersOf("/stamped-text")), ...(await headersOf("/stamped-topic"))]).toEqual(Array(3).fill(STAMPED));
  });

  test("a client's own subject header is stored under another name, whatever its token", async () => {
    await ok(ROOT, `${node.pico}/claimed`, { ...batch({ "pico-subject": "a" }), method: "PUT" });
    await ok(ROOT, `${node.pico}/claimed`, batch({ "Pico-Subject": "b" }));
    await ok(await signFor("usér 1"), `${node.pico}/claimed`, batch({ "pico-subject": "c" }));
    await ok(ROOT, `${node.pico}/claimed-topic`, { method: "PUT", headers: { "pico-partitions": "2" } });
    await ok(ROOT, `${node.pico}/claimed-topic`, batch({ "pico-subject": "d" }));
    expect([...(await headersOf("/claimed")), ...(await headersOf("/claimed-topic"))]).toEqual([
      { "pico-claimed-subject": "a" },
      { "pico-claimed-subject": "b" },
      { "pico-claimed-subject": "c", ...STAMPED },
      { "pico-claimed-subject": "d" },
    ]);
  });

  test("a dead letter keeps its subject, also when it is redriven", async () => {
    const queue = `${node.pico}/_sys/queues/jobs`;
    await ok(ROOT, queue, { method: "PUT", body: {} });
    // A dead letter has no room for all of these.
    const many = Object.fromEntries(Array.from({ length: 255 }, (_, index) => [`h${index}`, ""]));
    await ok(await signFor("usér 1"), `${node.pico}/jobs`, batch(many));
    const receive = async () => (await ok(ROOT, `${queue}/receive`, post({ waitMs: 10_000 }))).messages[0];
    const message = await receive();
    await ok(ROOT, `${queue}/settle`, post({ reject: [{ receipt: message.receipt }] }));
    await eventually(async () => (await ok(ROOT, `${queue}/dead`)).messages.length > 0);
    expect(await headersOf("/jobs/dead")).toMatchObject([STAMPED]);
    await ok(ROOT, `${queue}/redrive`, post({}));
    expect((await receive()).headers).toContainEqual({ name: "pico-subject", value: "usér 1" });
  });

  test("a signed token cannot have a queue copy the records of others to a stream of its choice", async () => {
    const token = await sign(node, ROOT, { streams: [{ prefix: "/" }], ops: ["read", "append", "create", "trim"], subject: "b" });
    const queue = `${node.pico}/_sys/queues/copier`;
    const body = { deadLetters: "/log" };
    await expect(ok(token, queue, { method: "PUT", body })).rejects.toThrow(/403 .*cannot choose deadLetters/);
    await ok(token, queue, { method: "PUT", body: {} });
    expect(await statusOf(token, queue, { method: "PATCH", body })).toBe(403);
  });

  test("an invalid subject, and records that leave no room for it, are rejected", async () => {
    for (const subject of ["", "é".repeat(129), 7, "\ud800"]) await expect(signFor(subject)).rejects.toThrow(/400 .*subject must be text/);
    const token = await signFor("a");
    const full = Object.fromEntries(Array.from({ length: 256 }, (_, index) => [`h${index}`, ""]));
    await expect(ok(token, `${node.pico}/log`, batch(full))).rejects.toThrow(/400 .*no room/);
    await expect(ok(token, `${node.durableStreams}/many`, { method: "PUT", body: Array(10_001).fill(1) })).rejects.toThrow(/400 .*10000/);
  });
});

describe("an append that asks to create its stream", () => {
  test.each([
    ["pico", "pico"],
    ["durableStreams", "stream"],
  ] as const)("creates it once for racing requests to both nodes, on %s", async (listener, prefix) => {
    const headers = { [`${prefix}-create`]: "true", [`${prefix}-retention-ms`]: "3600000" };
    const nodes = [node, cluster.forwarding, node, cluster.forwarding];
    await Promise.all(nodes.map((each, index) => ok(ROOT, `${each[listener]}/new-${prefix}`, post({ index }, headers))));
    const head = (await send(ROOT, `${cluster.forwarding.pico}/new-${prefix}`, { method: "HEAD" })).headers;
    expect(["content-type", "pico-next-seq", "pico-retention-ms"].map((name) => head.get(name))).toEqual([
      "application/json",
      "4",
      "3600000",
    ]);
  });

  test("needs the operation create only if the stream is missing", async () => {
    const token = await sign(node, ROOT, { streams: [{ prefix: "/" }], ops: ["append"] });
    const request = post("a", { "pico-create": "true" });
    expect([await statusOf(token, `${node.pico}/log`, request), await statusOf(token, `${node.pico}/denied`, request)]).toEqual([200, 403]);
    expect(await statusOf(ROOT, `${node.pico}/denied`)).toBe(404);
  });

  test("creates nothing if it is invalid, and stores a producer's retry once", async () => {
    const create = { "pico-create": "true" };
    expect(await statusOf(ROOT, `${node.pico}/once`, post("{", { ...create, "content-type": PICO_JSON_BATCH_TYPE }))).toBe(400);
    expect([await statusOf(ROOT, `${node.pico}/once`, post("a")), await statusOf(ROOT, `${node.pico}/once`)]).toEqual([404, 404]);
    const request = post("a", { ...create, "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": "0" });
    for (const _ of [1, 2]) await ok(ROOT, `${node.pico}/once`, request);
    expect(await ok(ROOT, `${node.pico}/once?format=raw`)).toBe("a");
  });
});
