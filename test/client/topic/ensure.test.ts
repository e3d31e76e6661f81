import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { DurableStreamsClient, PicoClient, type TopicEnsureOptions } from "../../../src/client/index.ts";
import { ROOT, type SecureCluster, startSecureCluster } from "../../services/auth/secure-cluster.ts";
import { expectError } from "../client-suite.ts";

setDefaultTimeout(120_000);
const JSON_TYPE = "application/json";

let cluster: SecureCluster;
let pico: PicoClient;
let durable: DurableStreamsClient;

beforeAll(async () => {
  cluster = await startSecureCluster();
  pico = new PicoClient({ url: cluster.redirecting.pico, token: ROOT });
  durable = new DurableStreamsClient({ url: cluster.forwarding.durableStreams, token: ROOT });
});
afterAll(() => cluster[Symbol.asyncDispose]());

/** Returns a client that calls `before` with the method of each request. */
function watchedClient(before: (method: string) => unknown, { token = ROOT } = {}): PicoClient {
  return new PicoClient({
    url: cluster.redirecting.pico,
    token,
    seams: {
      async fetch(url, init) {
        await before(init.method);
        return fetch(url, init as RequestInit);
      },
    },
  });
}

async function tokenToCreate(name: string): Promise<string> {
  return (await pico.sign({ streams: [name], ops: ["create"], ttlSeconds: 600 })).token;
}

test("a topic keeps the retention and the partitions that an operator has given it, at the cost of one request", async () => {
  const topic = pico.topic("/kept");
  expect(await topic.ensure({ partitions: 4 })).toMatchObject({ isNew: true, partitions: 4 });
  const set = { partitions: 6, retentionMs: 60_000, contentType: JSON_TYPE, protected: true };
  await topic.updateSettings(set);
  expect((await expectError(topic.create({ partitions: 4 }), "conflict")).message).toEndWith(
    "; call ensure instead of create, to change the settings that you name and keep the others",
  );

  const methods: string[] = [];
  const watched = watchedClient((method) => methods.push(method));
  expect(await watched.topic("/kept").ensure({ partitions: 4 })).toMatchObject({ isNew: false, ...set });
  expect(methods).toEqual(["PUT"]);
});

test("the settings that are named change, and null removes a limit", async () => {
  const topic = pico.topic("/changed");
  await topic.create({ partitions: 2, retentionMs: 60_000, retentionBytes: 1000, valueFormat: "registry" });
  const named = { partitions: 3, retentionMs: null, contentType: JSON_TYPE, compact: true };
  expect(await topic.ensure(named)).toMatchObject({ isNew: false, ...named, retentionBytes: 1000, valueFormat: "registry" });

  const elastic = pico.topic("/elastic");
  await elastic.ensure({ segments: 1 });
  expect(await elastic.ensure({ segments: { min: 1, max: 8 } })).toMatchObject({ minSegments: 1, maxSegments: 8 });
});

test.each<[string, TopicEnsureOptions, TopicEnsureOptions, string]>([
  ["type", { partitions: 2, contentType: "text/plain" }, { partitions: 3, contentType: JSON_TYPE }, "the content type text/plain"],
  ["elastic", { segments: 1 }, { partitions: 2 }, "segments instead of partitions"],
  ["partitioned", { partitions: 2 }, { segments: 2 }, "partitions instead of segments"],
  ["plain", { partitions: 1 }, { segments: 2 }, "partitions instead of segments"],
])("a difference that cannot be changed is a conflict, and nothing else changes: %s", async (name, first, second, difference) => {
  const topic = pico.topic(`/fixed/${name}`);
  const { isNew: _, ...before } = await topic.ensure(first);
  const error = await expectError(topic.ensure({ ...second, retentionMs: 1000 }), "conflict");
  expect(error.message).toContain(`${difference}, which cannot be changed`);
  expect(await topic.head()).toEqual(before);
});

test.each(["pico", "durable"] as const)("a %s stream keeps its lifetime, its retention and its closed state", async (protocol) => {
  const client = protocol === "pico" ? pico : durable;
  const stream = client.stream(`/closed/${protocol}`);
  const expiresAt = new Date("2100-01-01T00:00:00.123Z");
  expect(await stream.ensure({ contentType: "text/plain", expiresAt })).toMatchObject({ isNew: true });
  await stream.updateSettings({ retentionMs: 60_000 });
  await stream.append("last", { close: true });

  const kept = { isNew: false, isClosed: true, contentType: "text/plain", retentionMs: 60_000 };
  expect(await client.stream(stream.name).ensure()).toMatchObject(kept);
  expect(await stream.ensure({ expiresAt, retentionBytes: 1000 })).toMatchObject({ ...kept, retentionBytes: 1000 });
  expect((await expectError(stream.ensure({ ttlSeconds: 60 }), "conflict")).message).toContain("no TTL, which cannot be changed");
  await expectError(stream.ensure({ expiresAt: new Date("2101-01-01") }), "conflict");
  expect((await expectError(stream.ensure({ body: "a" } as object), "bad_request")).message).toContain("create()");
});

test("a stream that an operator has given partitions is reported as a topic", async () => {
  await pico.stream("/grown").ensure();
  await pico.topic("/grown").updateSettings({ partitions: 2 });
  for (const client of [pico, durable])
    expect(await client.stream("/grown").ensure()).toMatchObject({ kind: "partitioned", partitions: 2 });
});

test.each([
  ["a free name", null],
  ["a plain stream", 1],
  ["a smaller topic", 2],
])("instances of two versions that start at once on both nodes all succeed with %s", async (_, partitions) => {
  const name = `/at-once/${partitions}`;
  if (partitions !== null) await pico.topic(name).create({ partitions });
  const clients = [pico, new PicoClient({ url: cluster.forwarding.pico, token: ROOT })];
  const wanted = { contentType: JSON_TYPE, retentionMs: 60_000 };
  const starts = [4, 6, 4, 6].flatMap((count) => clients.map((client) => client.topic(name).ensure({ ...wanted, partitions: count })));
  expect((await Promise.all(starts)).filter(({ isNew }) => isNew)).toHaveLength(partitions === null ? 1 : 0);
  expect(await pico.topic(name).head()).toMatchObject({ ...wanted, partitions: 6 });
});

test.each([
  ["gets more partitions", (name: string) => pico.topic(name).updateSettings({ partitions: 8 }), 8],
  ["is deleted", (name: string) => pico.topic(name).delete(), 4],
])("it succeeds if the topic %s just before the change", async (_, interfere, partitions) => {
  const name = `/raced/${partitions}`;
  await pico.topic(name).create({ partitions: 2 });
  let interference: Promise<unknown> | null = null;
  const client = watchedClient((method) => {
    if (method === "PATCH") interference ??= interfere(name);
    return interference;
  });
  expect(await client.topic(name).ensure({ partitions: 4, retentionMs: 60_000 })).toMatchObject({ partitions, retentionMs: 60_000 });
});

test("a token that may only create succeeds until a setting that it names differs", async () => {
  await pico.topic("/limited").create({ partitions: 4, retentionMs: 60_000 });
  const topic = new PicoClient({ url: cluster.redirecting.pico, token: await tokenToCreate("/limited") }).topic("/limited");
  expect(await topic.ensure({ partitions: 2 })).toMatchObject({ partitions: 4, retentionMs: 60_000 });
  const error = await expectError(topic.ensure({ partitions: 4, retentionMs: 1000 }), "permission_denied");
  expect(error.message).toMatch(/its retentionMs must be changed, but .*trim/);
});

test("a protected stream does not get a shorter retention", async () => {
  const stream = pico.stream("/protected");
  await stream.ensure({ protected: true, retentionMs: 60_000 });
  await expectError(stream.ensure({ retentionMs: 1000 }), "protected");
});

test("the conflict names the parameter, which takes only one value", async () => {
  await pico.stream("/by-hand").create({ retentionMs: 60_000 });
  const put = (query: string) =>
    fetch(`${cluster.forwarding.pico}/by-hand${query}`, { method: "PUT", headers: { authorization: `Bearer ${ROOT}` } });
  expect(await (await put("")).text()).toContain("(retention 60000 ms); add ?existing=keep to accept it as it is");
  const kept = await put("?existing=keep");
  expect([kept.status, kept.headers.get("pico-retention-ms")]).toEqual([200, "60000"]);
  expect((await put("?existing=true")).status).toBe(400);
});

test("the parameter does not let an open stream pass for the closed one that a request asks for", async () => {
  await pico.stream("/still-open").create();
  const headers = { authorization: `Bearer ${ROOT}`, "pico-closed": "true" };
  expect((await fetch(`${cluster.forwarding.pico}/still-open?existing=keep`, { method: "PUT", headers })).status).toBe(409);
});
