import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import type { Permission, ScopeInput } from "../../../../src/domain/auth/scope.ts";
import { SlowestReaderReport } from "../../../../src/services/queues/trimming/slowest-reader.ts";
import type { ReaderName } from "../../../../src/services/readers/reader.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { AUTH, appendPayload, issue, ok, READ_WRITE, ROOT, send, statusOf } from "../../auth/secure-cluster.ts";

let node: MemoryNode;
let queues: string;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  queues = `${node.pico}/_sys/queues`;
  await ok(ROOT, `${queues}/own`, { method: "PUT", body: { source: "/own/jobs" } });
  await ok(ROOT, `${queues}/other`, { method: "PUT", body: { source: "/secret" } });
});
afterAll(() => node[Symbol.asyncDispose]());

const tokenWith = (ops: readonly Permission[], scope: ScopeInput = {}) =>
  issue(node, { streams: [{ prefix: "/own/" }], ops, audiences: ["pico"], ...scope });

test("a token neither uses nor lists a queue whose source it does not cover, and does not learn that source", async () => {
  const token = await tokenWith([], READ_WRITE);
  const requests = ["GET ", "PUT ", "PATCH ", "DELETE ", "POST /receive", "POST /settle", "GET /dead", "POST /redrive", "POST /purge"];
  for (const [method = "", path] of requests.map((request) => request.split(" "))) {
    const response = await send(token, `${queues}/other${path}`, { method });
    expect([method, path, response.status, (await response.text()).includes("secret")]).toEqual([method, path, 403, false]);
  }
  expect(await ok(token, queues)).toEqual({ items: ["own"] });
  expect(await statusOf(token, `${queues}/%2Fother%2Fnew`, { method: "PUT", body: { source: "/own/jobs" } })).toBe(403);
});

test("a receive from many queues names the queue whose source the token does not cover", async () => {
  const response = await send(await tokenWith([], READ_WRITE), `${node.pico}/_sys/receive`, {
    method: "POST",
    body: { queues: ["own", "other"] },
  });
  const { message } = await response.json();
  expect([response.status, message]).toEqual([403, expect.stringContaining('the source of queue "other"')]);
  expect(message).not.toContain("secret");
});

test("a worker that covers only the source downloads the payload of a redriven message", async () => {
  const post = (token: string, route: string, body = {}) => ok(token, `${queues}/videos/${route}`, { method: "POST", body });
  await ok(ROOT, `${queues}/videos`, { method: "PUT" });
  await appendPayload(node, ROOT, "/videos", "frames");
  const worker = await tokenWith(["read"], { streams: [{ exact: "/videos" }] });
  await post(worker, "settle", { reject: [{ receipt: (await post(worker, "receive")).messages[0].receipt }] });
  await post(ROOT, "redrive");
  const url = node.pico + (await post(worker, "receive")).messages[0].payload.url;
  expect([await ok(worker, url), await statusOf(await tokenWith(["read"]), url)]).toEqual(["frames", 403]);
  await ok(ROOT, `${queues}/videos?keepSource=true`, { method: "DELETE" });
  expect(await statusOf(worker, url)).toBe(403);
});

test("a description names its slowest reader only to a token that may view all of that reader", async () => {
  const [sender, worker] = [await tokenWith(["append"]), await tokenWith(["read"])];
  const offsets = { "/own/jobs": { position: 0 } };
  await ok(ROOT, `${node.pico}/_groups/ours/offsets`, { method: "PUT", body: { offsets } });
  await ok(ROOT, `${node.pico}/_groups/theirs/offsets`, { method: "PUT", body: { offsets: { ...offsets, "/secret": { position: 0 } } } });
  using report = spyOn(SlowestReaderReport.prototype, "findSlowestReader");
  const namesShown = (reader: ReaderName) => {
    report.mockResolvedValue({ ...reader, stream: "/own/jobs", messages: 1, bytes: 1, idleMs: 0 });
    return Promise.all([ROOT, worker, sender].map(async (token) => (await ok(token, `${queues}/own`)).slowestReader.name));
  };
  expect(await namesShown({ kind: "group", name: "ours" })).toEqual(["ours", "ours", null]);
  expect(await namesShown({ kind: "group", name: "theirs" })).toEqual(["theirs", null, null]);
  expect(await namesShown({ kind: "subscription", name: "hook", root: "/own" })).toEqual(["hook", "hook", null]);
  expect(await namesShown({ kind: "subscription", name: "hook", root: "" })).toEqual(["hook", null, null]);
});

test("a sender may describe the queue, and only a reader may receive", async () => {
  const [sender, worker] = [await tokenWith(["append"]), await tokenWith(["read"])];
  expect(await ok(sender, `${queues}/own`)).toMatchObject({ source: "/own/jobs" });
  expect(await statusOf(sender, `${queues}/own/receive`, { method: "POST" })).toBe(403);
  expect(await ok(worker, `${queues}/own/receive`, { method: "POST" })).toEqual({ messages: [] });
  expect(await statusOf(worker, `${queues}/own`, { method: "DELETE" })).toBe(403);
});

test("a token cannot have a queue create, append to or trim what it may not itself", async () => {
  const put = async (ops: readonly Permission[], body: object, method = "PUT") =>
    statusOf(await tokenWith(ops), `${queues}/second`, { method, body });
  const source = "/own/jobs";
  expect(await put(["read", "append", "trim"], { source: "/own/new" })).toBe(403);
  await ok(ROOT, `${node.pico}/own/taken/dead`, { method: "PUT" });
  expect(await put(["read", "create"], { source: "/own/taken" })).toBe(403);
  expect(await put(["read", "create"], { source, deadLetters: "/own/chosen" })).toBe(403);
  expect(await put(["read", "create", "append"], { source, trim: true })).toBe(403);
  expect(await put(["read", "create", "append"], { source, deadLetters: "/secret" })).toBe(403);
  expect(await put(["read", "create"], { source })).toBe(201);
  expect(await put(["read", "create", "append"], { deadLetters: "/secret" }, "PATCH")).toBe(403);
  expect(await put(["read", "create"], { trim: true }, "PATCH")).toBe(403);
});

test.each([
  ["PUT", "-new", "create", { source: "/own/jobs", deadLetters: "/own/managed" }],
  ["PATCH", "", "create", { attemptsMax: 1 }],
  ["POST", "/redrive", "append", {}],
  ["POST", "/purge", "trim", {}],
  ["POST", "/purge", "trim", { dead: true }],
  ["DELETE", "?keepSource=true", "delete", undefined],
] as const)("%s of a queue%s needs read and %s", async (method, path, needed, body) => {
  await ok(ROOT, `${queues}/managed`, { method: "PUT", body: { source: "/own/managed" } });
  const others = (["read", "create", "append", "trim", "delete"] as const).filter((each) => each !== needed);
  const statusWith = async (ops: readonly Permission[]) => statusOf(await tokenWith(ops), `${queues}/managed${path}`, { method, body });
  expect([await statusWith(others), await statusWith([needed])]).toEqual([403, 403]);
  expect(await statusWith(method === "PUT" ? ["read", "append", needed] : ["read", needed])).toBeLessThan(300);
});

test("a token with an automatic prefix has queues of its own", async () => {
  const token = await tokenWith([], { ...READ_WRITE, streams: [{ prefix: "/acme/" }], autoPrefixStreams: true });
  expect(await ok(token, `${queues}/own`, { method: "PUT" })).toMatchObject({ queue: "own", source: "/own", deadLetters: "/own/dead" });
  await ok(token, `${node.pico}/own`, { method: "POST", body: "job" });
  expect(await ok(ROOT, `${queues}/%2Facme%2Fown`)).toMatchObject({ source: "/acme/own", ready: 1 });
  expect(await ok(token, queues)).toEqual({ items: ["own"] });
});

test("finishedJobs needs a token that covers all outputs, however the setting is made", async () => {
  const url = `${queues}/audited`;
  const tokenFor = (outputs: object) => tokenWith([], { ...READ_WRITE, streams: [{ prefix: "/mine/" }, { exact: "/audited" }, outputs] });
  const body = { finishedJobs: "/mine/finished" };
  const narrow = await tokenFor({ exact: "/audited/output/" });
  expect(await statusOf(narrow, url, { method: "PUT", body })).toBe(403);
  await ok(ROOT, url, { method: "PUT", body: { finishedJobs: "/theirs" } });
  expect(await statusOf(narrow, url, { method: "PATCH", body })).toBe(403);
  expect(await statusOf(narrow, `${url}?update=true`, { method: "PUT", body })).toBe(403);
  expect(await ok(narrow, url, { method: "PATCH", body: { paused: true } })).toMatchObject({ finishedJobs: "/theirs" });
  const wide = await tokenFor({ prefix: "/audited/output/" });
  expect(await statusOf(wide, url, { method: "PATCH", body: { finishedJobs: "/secret" } })).toBe(403);
  expect(await ok(wide, url, { method: "PATCH", body })).toMatchObject(body);
});

test("an automatic prefix applies to finishedJobs", async () => {
  const token = await tokenWith([], { ...READ_WRITE, streams: [{ prefix: "/shop/" }], autoPrefixStreams: true });
  expect(await ok(token, `${queues}/own`, { method: "PUT", body: { finishedJobs: "/secret" } })).toMatchObject({ finishedJobs: "/secret" });
  expect(await ok(ROOT, `${queues}/%2Fshop%2Fown`)).toMatchObject({ finishedJobs: "/shop/secret" });
});

test("a schedule needs the rights to configure and to send, and cannot claim a subject", async () => {
  const url = `${queues}/own/schedules/yearly`;
  const put = { method: "PUT", body: { cron: "@yearly", headers: [{ name: "pico-subject", value: "root" }] } };
  for (const missing of ["read", "create", "append"]) {
    const token = await tokenWith((["read", "create", "append"] as const).filter((each) => each !== missing));
    expect([missing, await statusOf(token, url, put)]).toEqual([missing, 403]);
  }
  const [owner, worker] = [await tokenWith(["read", "create", "append"]), await tokenWith(["read"])];
  expect((await ok(owner, url, put)).headers).toEqual([{ name: "pico-claimed-subject", value: "root" }]);
  expect(await statusOf(owner, `${queues}/other/schedules/yearly`, put)).toBe(403);
  expect([await statusOf(worker, url), await statusOf(await tokenWith(["append"]), url)]).toEqual([200, 403]);
  expect(await statusOf(worker, `${queues}/own?update=true`, { method: "PUT", body: { paused: true } })).toBe(403);
  expect([await statusOf(worker, url, { method: "DELETE" }), await statusOf(owner, url, { method: "DELETE" })]).toEqual([403, 204]);
});

test.each([
  ["appendBytesPerSec", "steps"],
  ["appendBytesPerSec", "signals"],
  ["readBytesPerSec", "steps"],
])("%s counts %s", async (limit, route) => {
  const queue = `${queues}/${limit}-${route}`;
  const post = (body = {}) => ({ method: "POST", body });
  await ok(ROOT, queue, { method: "PUT", body: { source: `/own/${limit}-${route}` } });
  await ok(ROOT, `${queue}/messages`, post({ body: "job" }));
  const [{ ref, receipt }] = (await ok(ROOT, `${queue}/receive`, post())).messages;
  const token = await tokenWith(["read", "append"], { limits: { [limit]: 1024 } });
  const value = "x".repeat(500_000);
  const url = `${queue}/messages/${ref}/${route}`;
  const request = post(route === "signals" ? { name: "a", value } : { receipt, from: 0, step: { type: "step", name: "a", value } });
  await ok(token, url, request);
  // The repeat of a step returns its value.
  if (limit === "readBytesPerSec") await ok(token, url, request);
  expect(await (limit === "readBytesPerSec" ? statusOf(token, url) : statusOf(token, url, request))).toBe(429);
});

test("a token that only appends learns how many keys are paused, but not which", async () => {
  await ok(ROOT, `${queues}/tenants`, { method: "PUT", body: { source: "/own/tenants", keyRateMax: 5 } });
  await ok(ROOT, `${queues}/tenants/pause-key`, { method: "POST", body: { key: "acme", forMs: 600_000 } });
  const description = await ok(await tokenWith(["append"]), `${queues}/tenants`);
  expect(description.pausedKeyCount).toBe(1);
  expect(JSON.stringify(description)).not.toContain("acme");
  expect((await ok(await tokenWith(["view"]), `${queues}/tenants`)).pausedKeys).toMatchObject([{ key: "acme" }]);
});
