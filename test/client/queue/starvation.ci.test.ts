/** Settling, heartbeats and commits get through when the token or the runtime admits no other request. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoClient, type TokenLimits } from "../../../src/client/index.ts";
import { MIB } from "../../../src/lib/units.ts";
import { AUTH, issue, ok, READ_WRITE, ROOT, statusOf } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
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

test.each([
  [20, { connections: 10 }],
  [100, { connections: 2 }],
])(
  "%d waits for results starve neither the worker nor a send of a token with %j",
  async (count, limits) => {
    const name = `results-${count}`;
    await root.queue(name).create();
    const refs = await Promise.all(Array.from({ length: count }, (_, index) => root.queue(name).send(index, { output: true })));
    const token = await limited(limits);
    let rejections = 0;
    const waiter = new PicoClient({ url: node.pico, token, retry: { onLimit: () => rejections++ } }).queue(name);
    const results = Promise.all(refs.map((ref) => waiter.job(ref).result()));
    await eventually("the waits are beyond the limit", async () => rejections >= count - limits.connections);
    const worker = new PicoClient({ url: node.pico, token, retry: { limitWaitMsMax: 0 } }).queue(name);
    await worker.send("plain");
    await worker.settle({ release: (await worker.receive()).map(({ receipt }) => receipt) });
    await root.queue(name).work((message) => message.json(), { untilEmpty: true, concurrency: 10 });
    expect(await results).toEqual(refs.map((_, index) => index));
  },
  180_000,
);

test("the waits for slow jobs do not shut out the result of a finished one", async () => {
  const url = await queueWith("mixed", 0);
  const queue = root.queue("mixed");
  const finished = await queue.send(7, { output: true });
  await queue.work((message) => message.json(), { untilEmpty: true });
  const slow = await queue.send(8, { output: true });
  const token = await limited({ connections: 1 });
  const waiting = new AbortController();
  const wait = new PicoClient({ url: node.pico, token }).queue("mixed").job(slow).result({ signal: waiting.signal });
  await eventually("a second wait is rejected", async () => (await statusOf(token, `${url}/messages/${slow}/output?waitMs=1`)) === 429);
  expect(await ok(token, `${url}/messages/${finished}/output?waitMs=30000`)).toMatchObject({ end: { value: 7 } });
  waiting.abort("enough");
  await expect(wait).rejects.toBe("enough");
}, 180_000);
