/** Counts the requests of a group's member that has more units than long polls. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { globalSeams } from "../../src/client/core/environment.ts";
import { type ClientClock, type Fetch, PicoClient } from "../../src/client/index.ts";
import { AUTH, issue, ok, ROOT, statusOf } from "../services/auth/secure-cluster.ts";
import { eventually } from "../support/eventually.ts";
import { MemoryNode } from "../support/memory-node.ts";

let node: MemoryNode;
let root: PicoClient;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  root = new PicoClient({ url: node.pico, token: ROOT });
});
afterAll(() => node[Symbol.asyncDispose]());

/** Starts a member whose token may only read these names. `intercept` may respond in place of the node. */
async function startMember(names: string[], readsMax: number, intercept: (url: string) => Promise<Response> | null = () => null) {
  const token = await issue(node, { streams: names.map((prefix) => ({ prefix })), ops: ["read"], audiences: ["pico"] });
  const seen = { texts: [] as string[], reads: 0, checks: 0, wakes: 0, awaitedUnits: 0, aheadMs: 0 };
  const clock: ClientClock = { ...globalSeams.clock, monotonicMs: () => globalSeams.clock.monotonicMs() + seen.aheadMs };
  const fetch: Fetch = async (url, init) => {
    const intercepted = intercept(url);
    if (intercepted !== null) return intercepted;
    if (/seq=\d/.test(url)) seen.reads += 1;
    if (!url.endsWith("/_sys/wait")) return globalSeams.fetch(url, init);
    const { streams, waitMs } = (await new Response(init.body).json()) as { streams: { positions: unknown[] }[]; waitMs: number };
    if (waitMs === 0) seen.checks += 1;
    const unitCount = waitMs === 0 ? 0 : streams.flatMap(({ positions }) => positions).length;
    seen.awaitedUnits += unitCount;
    try {
      const response = await globalSeams.fetch(url, init);
      if ((await response.clone().text()).includes("segments")) seen.wakes += 1;
      return response;
    } finally {
      seen.awaitedUnits -= unitCount;
    }
  };
  const stopping = new AbortController();
  const consume = async () => {
    const group = new PicoClient({ url: node.pico, token, seams: { clock, fetch } }).group(`readers of ${names.join()}`);
    for await (const batch of group.consume(names, { readsMax, signal: stopping.signal, sessionTimeoutMs: 300_000 }))
      seen.texts.push(...batch.records.map((record) => record.text()));
  };
  const consuming = consume().catch((error: unknown) => {
    if (!stopping.signal.aborted) throw error;
  });
  const stop = async () => {
    stopping.abort();
    await consuming;
  };
  return { seen, [Symbol.asyncDispose]: stop };
}

test("a member waits for all partitions and streams with one request, and a record costs one wake and one read", async () => {
  await root.topic("/wide").create({ partitions: 100 });
  await root.stream("/plain 100%").create();
  await using member = await startMember(["/wide", "/plain 100%"], 64);
  const { seen } = member;
  await eventually(() => seen.awaitedUnits === 101);
  const targets = [root.topic("/wide").partition(0), root.topic("/wide").partition(99), root.stream("/plain 100%")];
  for (const [index, target] of targets.entries()) {
    await target.append(String(index));
    await eventually(() => seen.texts.length > index && seen.awaitedUnits === 101);
  }
  expect(seen).toMatchObject({ texts: ["0", "1", "2"], reads: 101 + 3, wakes: 3 });
  await member[Symbol.asyncDispose]();
  await eventually(() => seen.awaitedUnits === 0);
});

test("the wait follows a split and two rebalances", async () => {
  const topic = root.topic("/elastic");
  await topic.create({ segments: { min: 5, max: 8 } });
  await using member = await startMember(["/elastic"], 1);
  const { seen } = member;
  await eventually(() => seen.awaitedUnits === 5);
  await topic.split(0);
  await eventually(() => seen.awaitedUnits === 6);
  const keys = Array.from({ length: 40 }, (_, index) => `key-${index}`).toSorted();
  const appendAll = () => topic.append(keys.map((key) => ({ key, body: key })));
  {
    await using other = await startMember(["/elastic"], 1);
    await eventually(() => other.seen.awaitedUnits === 3);
    await appendAll();
    await eventually(() => seen.texts.length + other.seen.texts.length >= keys.length);
    expect([...seen.texts.splice(0), ...other.seen.texts].toSorted()).toEqual(keys);
  }
  await eventually(() => seen.awaitedUnits === 6);
  await appendAll();
  await eventually(() => seen.texts.length >= keys.length);
  expect(seen.texts.toSorted()).toEqual(keys);
});

test("a unit whose read hangs does not hold up the idle ones", async () => {
  await root.topic("/stuck").create({ partitions: 4 });
  const hanging = Promise.withResolvers<Response>();
  await using member = await startMember(["/stuck"], 2, (url) => (url.includes("segment=0") ? hanging.promise : null));
  for (const count of [1, 2]) {
    await root.topic("/stuck").partition(3).append(String(count));
    await eventually(() => member.seen.texts.length === count);
  }
  hanging.resolve(new Response(null, { status: 503 }));
  expect(member.seen.texts).toEqual(["1", "2"]);
});

test("idle units are checked while busy ones take up readsMax", async () => {
  await root.topic("/busy").create({ partitions: 2 });
  const hanging = Promise.withResolvers<Response>();
  await using member = await startMember(["/busy"], 1, (url) => (url.includes("segment=1") ? hanging.promise : null));
  try {
    await eventually(() => member.seen.reads === 1 && member.seen.checks > 0);
    await root.topic("/busy").partition(0).append("noticed");
    await eventually(() => member.seen.wakes === 1);
  } finally {
    hanging.resolve(new Response(null, { status: 503 }));
  }
  await eventually(() => member.seen.texts.length === 1);
  expect(member.seen.texts).toEqual(["noticed"]);
});

test.each([400, 403, 503])("a member polls while the wait gets status %d, and waits again later", async (status) => {
  const name = `/refused-${status}`;
  await root.topic(name).create({ partitions: 3 });
  const route = { isRefusing: true, refusals: 0 };
  await using member = await startMember([name], 1, (url) => {
    if (!route.isRefusing || !url.endsWith("/_sys/wait")) return null;
    route.refusals += 1;
    return Promise.resolve(new Response(null, { status }));
  });
  await eventually(() => route.refusals > 0);
  await root.topic(name).partition(2).append("polled");
  await eventually(() => member.seen.texts.length === 1);
  route.isRefusing = false;
  member.seen.aheadMs += 60_000;
  await eventually(() => member.seen.awaitedUnits === 3);
  expect(member.seen.texts).toEqual(["polled"]);
});

test("the route checks every name against the token, and rejects invalid positions", async () => {
  await root.stream("/own/a").create({ body: "a" });
  const token = await issue(node, { streams: [{ prefix: "/own/" }], ops: ["view"], audiences: ["pico"] });
  const url = `${node.pico}/_sys/wait`;
  const call = (names: string[], positions = [[0, 0]]) => ({
    method: "POST",
    body: { streams: names.map((name) => ({ name, positions })), waitMs: 0 },
  });
  expect(await ok(token, url, call(["/own/a"]))).toEqual({ ready: [{ name: "/own/a", segments: [0] }] });
  expect(await ok(token, url, call(["/own/a"], [[0, 1]]))).toEqual({ ready: [] });
  expect(await statusOf(token, url, call(["/own/a", "/other"]))).toBe(403);
  const tooMany = Array.from({ length: 10_001 }, (_, segment) => [segment, 0]);
  for (const invalid of [
    call([]),
    call(["/a", "/a"]),
    call(["/_sys/a"]),
    call(["/a"], [[0]]),
    call(["/a"], [[0, -1]]),
    call(["/a"], tooMany),
  ])
    expect(await statusOf(ROOT, url, invalid)).toBe(400);
});
