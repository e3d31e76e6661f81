/** Settling, heartbeats and commits get through when the token or the runtime admits no other request. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoClient, type TokenLimits } from "../../../src/client/index.ts";
import { MIB } from "../../../src/lib/limits.ts";
import { eventually } from "../../e2e/cluster/eventually.ts";
import { AUTH, issue, ok, READ_WRITE, ROOT, statusOf } from "../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const BUN_REQUESTS_MAX = 256;

let node: MemoryNode;
let root: PicoClient;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  root = new PicoClient({ url: node.pico, token: ROOT });
});
afterAll(() => node[Symbol.asyncDispose]());

const limited = (limits: TokenLimits) => issue(node, { ...READ_WRITE, streams: [{ prefix: "/" }], limits });
const post = (body: object) => ({ method: "POST", body });

async function queueWith(name: string, value: unknown): Promise<string> {
  await root.queue(name).create({ leaseMs: 3_600_000 });
  await root.queue(name).send(value);
  return `${node.pico}/_sys/queues/${name}`;
}

test("a receive beyond the limit on reads still settles, and leases nothing", async () => {
  const url = await queueWith("bytes", "x".repeat(100_000));
  await root.queue("bytes").send("next");
  const token = await limited({ readBytesPerSec: 10 });
  const { messages } = await ok(token, `${url}/receive`, post({}));
  expect(await ok(token, `${url}/receive`, post({ ack: [messages[0].receipt] }))).toEqual({ messages: [], stale: [] });
  expect(await statusOf(token, `${url}/receive`, post({ ack: [] }))).toBe(429);
  expect(await root.queue("bytes").describe()).toMatchObject({ ready: 1, leased: 0 });
});

test("a live read that has the token's only connection holds up neither a queue's settle nor a group's heartbeat and commit", async () => {
  const [url, group] = [await queueWith("busy", 1), `${node.pico}/_groups/busy`];
  const token = await limited({ connections: 1 });
  const [{ receipt }] = (await ok(token, `${url}/receive`, post({}))).messages;
  const { memberId, generation } = await ok(token, `${group}/members`, post({ subscription: ["/busy"], incremental: true }));
  const reading = new AbortController();
  const live = await fetch(`${node.pico}/busy?live=sse&seq=0`, { headers: { authorization: `Bearer ${token}` }, signal: reading.signal });
  expect([live.status, await statusOf(token, `${url}/receive`, post({}))]).toEqual([200, 429]);
  expect(await ok(token, `${url}/settle`, post({ ack: [receipt] }))).toEqual({ stale: [] });
  expect(await statusOf(token, `${group}/members/${memberId}/heartbeat`, post({ generation }))).toBe(204);
  const commit = { memberId, generation, offsets: { "/busy": { position: 1 } } };
  expect(await statusOf(token, `${group}/offsets`, { method: "PUT", body: commit })).toBe(204);
  reading.abort();
});

test("a worker acknowledges and a member commits while the program's own calls fill Bun's queue for fetch", async () => {
  await queueWith("hooks", 1);
  const finished = Promise.withResolvers<void>();
  await using hook = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    idleTimeout: 0,
    fetch: () => finished.promise.then(() => new Response()),
  });
  const stopping = new AbortController();
  for await (const batch of root.group("hooks").consume(["/hooks"], { autoCommit: false })) {
    const calls = Array.from({ length: BUN_REQUESTS_MAX + 10 }, () => fetch(hook.url).catch(() => null));
    await eventually("the calls have arrived", async () => hook.pendingRequests >= BUN_REQUESTS_MAX - 10);
    await root.queue("hooks").work(() => stopping.abort(), { signal: stopping.signal });
    await batch.commit();
    finished.resolve();
    await Promise.all(calls);
    break;
  }
  expect(await root.queue("hooks").describe()).toMatchObject({ ready: 0, leased: 0 });
});

test("a message that JSON would escape to six times its size reaches a worker in base64, and then an operator", async () => {
  const url = await queueWith("zeros", new Uint8Array(17 * MIB));
  const [{ receipt, ...message }] = (await ok(ROOT, `${url}/receive`, post({}))).messages;
  expect(Object.keys(message)).toContain("body_b64");
  await root.queue("zeros").settle({ reject: [{ receipt }] });
  await eventually("it is listed", async () => (await root.queue("zeros").deadLetters().next()).value?.body?.length === 17 * MIB);
});
