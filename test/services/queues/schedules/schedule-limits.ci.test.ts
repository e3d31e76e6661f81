/** A token's schedules together stay within its limit on appends. Two nodes share the queues. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ScopeInput } from "../../../../src/domain/auth/scope.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { ALL, issue, ok, ROOT, revoke, type SecureCluster, send, settingsIn, sign, startSecureCluster } from "../../auth/secure-cluster.ts";

const SCOPE: ScopeInput = {
  streams: [{ prefix: "/" }],
  tokens: [{ prefix: "" }],
  groups: { stream: ALL, tokens: ALL },
  audiences: ["pico", "admin"],
};
const MINUTE_MS = 60_000;

let cluster: SecureCluster;
let node: MemoryNode;

beforeAll(async () => {
  cluster = await startSecureCluster();
  node = cluster.redirecting;
  await createQueue(node, "here");
  await createQueue(cluster.forwarding, "there");
});
afterAll(() => cluster[Symbol.asyncDispose]());

const createQueue = (at: MemoryNode, name: string) => ok(ROOT, `${at.pico}/_sys/queues/${name}`, { method: "PUT", body: {} });
const limitedTo = (appendBytesPerSec: number, id?: string) => issue(node, { ...SCOPE, limits: { appendBytesPerSec } }, id);

/** Returns a schedule that appends a little more than this many bytes per second. */
const withRate = (bytesPerSec: number) => ({ everyMs: MINUTE_MS, body: "x".repeat(bytesPerSec * 60) });

/** `path` is the queue's name and the schedule's, with a slash between them. */
function urlOf(path: string, at: MemoryNode = node): string {
  return `${at.pico}/_sys/queues/${path.replace("/", "/schedules/")}`;
}

/** Repeats the request after a 503, as a client would, because that has changed nothing. */
async function put(token: string, path: string, body: object, at: MemoryNode = node): Promise<number> {
  let status = 503;
  await eventually(`${path} gets another status than 503`, async () => {
    const response = await send(token, urlOf(path, at), { method: "PUT", body });
    const text = await response.text();
    status = response.status;
    if (status === 503) console.log(`repeating the request for ${path} after: ${text}`);
    return status !== 503;
  });
  return status;
}

test("a schedule above the limit is rejected with its rate, the limit and the remedy", async () => {
  const token = await limitedTo(10_000, "acme");
  const response = await send(token, urlOf("here/flood"), { method: "PUT", body: { everyMs: 100, body: "x".repeat(40_000) } });
  expect([response.status, await response.text()]).toEqual([
    403,
    expect.stringMatching(/append 40\d{4} bytes per second.*acme.*appendBytesPerSec of 10000; use a longer interval/),
  ]);
  expect((await send(ROOT, urlOf("here/flood"))).status).toBe(404);
});

test("a token's schedules count together over queues and nodes, and a smaller or deleted one makes room", async () => {
  const token = await limitedTo(1000);
  const coordinators = await Promise.all(
    ["here", "there"].map(async (name) => (await ok(ROOT, `${node.pico}/_sys/queues/${name}`)).nodeId),
  );
  expect(coordinators).toEqual([1, 2]);
  expect(await put(token, "here/a", withRate(400))).toBe(201);
  expect(await put(token, "there/b", withRate(400))).toBe(201);
  expect(await put(token, "here/c", withRate(400))).toBe(403);
  expect(await put(token, "there/c", withRate(400))).toBe(403);
  expect(await put(await limitedTo(1000), "there/of-another-token", withRate(900))).toBe(201);
  expect(await put(token, "here/a", withRate(590))).toBe(200);
  expect(await put(token, "here/a", withRate(610))).toBe(403);
  expect(await put(token, "here/a", withRate(100))).toBe(200);
  expect(await put(token, "there/c", withRate(400))).toBe(201);
  await ok(token, urlOf("there/b"), { method: "DELETE" });
  expect(await put(token, "here/d", withRate(400))).toBe(201);
});

test("a deleted queue's schedules no longer count", async () => {
  const token = await limitedTo(1000);
  await createQueue(node, "brief");
  expect(await put(token, "brief/a", withRate(900))).toBe(201);
  await ok(ROOT, `${node.pico}/_sys/queues/brief`, { method: "DELETE" });
  expect(await put(token, "there/after-delete", withRate(900))).toBe(201);
});

test("of concurrent schedules in several queues, as many succeed as fit", async () => {
  const token = await limitedTo(1000);
  const queues = ["q0", "q1", "q2", "q3", "q4", "q5"];
  for (const queue of queues) await createQueue(node, queue);
  const statuses = await Promise.all(queues.map((queue) => put(token, `${queue}/a`, withRate(400))));
  expect(statuses.sort()).toEqual([201, 201, 403, 403, 403, 403]);
});

test("an empty message counts with its headers, and a daily one with its average", async () => {
  const token = await limitedTo(100);
  expect(await put(token, "here/empty", { everyMs: 100 })).toBe(403);
  expect(await put(token, "here/minutely", { cron: "* * * * *", body: "x".repeat(60_000) })).toBe(403);
  expect(await put(token, "here/daily", { cron: "@daily", body: "x".repeat(60_000) })).toBe(201);
});

test("issued and signed tokens have their own limits, and count against their issuer", async () => {
  const tenant = await limitedTo(1000);
  const signFor = (subject: string) =>
    sign(node, tenant, { streams: [{ prefix: "/" }], ops: ["read", "append", "create"], subject, limits: { appendBytesPerSec: 500 } });
  expect(await put(await signFor("ann"), "here/ann", withRate(400))).toBe(201);
  expect(await put(await signFor("ann"), "there/ann", withRate(400))).toBe(403);
  expect(await put(await signFor("bob"), "there/bob", withRate(400))).toBe(201);
  expect(await put(await signFor("eve"), "there/eve", withRate(400))).toBe(403);
  expect(await put(await issue(node, SCOPE, "child", tenant), "here/child", withRate(400))).toBe(403);
});

test("a schedule above a lowered limit can be set again or reduced, but not raised", async () => {
  expect(await put(await limitedTo(1000, "lowered"), "here/kept", withRate(900))).toBe(201);
  await revoke(node, "lowered");
  const token = await limitedTo(100, "lowered");
  expect(await put(token, "here/kept", withRate(900))).toBe(200);
  expect(await put(token, "here/kept", withRate(800))).toBe(200);
  expect(await put(token, "here/kept", withRate(850))).toBe(403);
  expect(await put(token, "here/more", withRate(1))).toBe(403);
});

test("a schedule that another token sets unchanged passes to that token only if the first has been revoked", async () => {
  const first = await limitedTo(1000, "rotated");
  const second = await limitedTo(500);
  expect(await put(first, "here/shared", withRate(900))).toBe(201);
  expect(await put(second, "here/shared", withRate(900))).toBe(200);
  expect(await put(first, "here/first", withRate(900))).toBe(403);
  await revoke(node, "rotated");
  expect(await put(second, "here/shared", withRate(900))).toBe(200);
  expect(await put(second, "here/second", withRate(1))).toBe(403);
});

test("after a restart, schedules still count, and their ticks appear in the token's usage", async () => {
  const directory = mkdtempSync(join(tmpdir(), "pico-schedules-"));
  try {
    let token: string;
    {
      await using first = await MemoryNode.start(settingsIn(directory));
      token = await issue(first, { ...SCOPE, limits: { appendBytesPerSec: 15_000 } }, "ticking");
      for (const queue of ["a", "b"]) await createQueue(first, queue);
      expect(await put(token, "a/tick", { everyMs: 100, body: "x".repeat(1000) }, first)).toBe(201);
    }
    await using second = await MemoryNode.start(settingsIn(directory));
    expect(await put(token, "b/tick", { everyMs: 100, body: "x".repeat(1000) }, second)).toBe(403);
    const appendedBytes = async (): Promise<number> => {
      const { tokens } = await ok(ROOT, `${second.admin}/admin/tokens`);
      return tokens.find(({ id }: { id: string }) => id === "ticking").usage.appendBytes;
    };
    await eventually("three ticks are counted", async () => (await appendedBytes()) > 3000);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});
