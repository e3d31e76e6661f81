/** The timing of wakes, leases and retries, and what survives a restart, on a manual clock. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { Runner } from "../../../../src/services/subscriptions/delivery/runner.ts";
import { subscriptionStreamName, type WebhookResponse } from "../../../../src/services/subscriptions/subscription-service.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { memoryBackends, startMemoryCore } from "../../../support/memory-core.ts";
import { pendingOf, type Wake } from "../../../support/subscription-requests.ts";

const NAME = { root: "", id: "s" };
const LEASE_MS = 5000;
const DONE = { status: 200, body: Buffer.from('{"done": true}') };
const ACCEPTED = { status: 202, body: Buffer.from("") };
const DOWN = { status: 503, body: Buffer.from("") };

let abandon = () => {};
afterEach(() => abandon());

async function setUp(response: WebhookResponse | "never") {
  const clock = new ManualClock();
  const calls: { url: string; wake: Wake; atMs: number; signal: AbortSignal }[] = [];
  const webhooks = {
    findProblem: async () => null,
    post({ url, body }: { url: string; body: Uint8Array }, signal: AbortSignal) {
      calls.push({ url, wake: JSON.parse(Buffer.from(body).toString()), atMs: clock.monotonicMs(), signal });
      return stage.response === "never" ? new Promise<never>(() => {}) : Promise.resolve(stage.response);
    },
  };
  const deps = { ...memoryBackends(clock), webhooks, secret: () => "secret" };
  const stage = {
    clock,
    calls,
    response,
    core: await startMemoryCore(clock, deps),
    async create(name: string) {
      const records = [{ key: null, headers: [], body: Buffer.from("1") }];
      await settled(
        stage.core.streams.create({
          name,
          records,
          contentType: "text/plain",
          ttlSeconds: null,
          expiresAtMs: null,
          isClosed: false,
          fork: null,
        }),
      );
    },
    async restart() {
      await settled(stage.core.stop());
      stage.core = await startMemoryCore(clock, deps);
    },
    callBack({ wake_id: wakeId, generation, callback_token: token = "" }: Wake, isDone = false) {
      return settled(stage.core.subscriptions.acknowledge(NAME, { wakeId, generation, token }, [], isDone));
    },
    describe: () => settled(stage.core.subscriptions.describe(NAME)),
  };
  abandon = () => stage.core.abandon();
  const delivery = { type: "webhook", url: "https://worker.example" } as const;
  await settled(
    stage.core.subscriptions.create({ ...NAME, delivery, pattern: "*", streams: [], leaseTtlMs: LEASE_MS, description: null }, null),
  );
  await stage.create("/a");
  await clock.advance(100);
  expect(calls).toHaveLength(1);
  return stage;
}

test("retries back off from 1 s to 60 s, and keep their schedule and their wake across a restart", async () => {
  const stage = await setUp(DOWN);
  await stage.clock.advance(20_000);
  await stage.restart();
  await stage.clock.advance(240_000);
  const { calls } = stage;
  for (const [index, seconds] of [1, 2, 4, 8, 16, 32, 60, 60].entries()) {
    expect((calls[index + 1].atMs - calls[index].atMs) / 1000).toBeWithin(0.8 * seconds - 0.01, 1.2 * seconds + 0.01);
  }
  expect(new Set(calls.map(({ wake }) => wake.wake_id)).size).toBe(1);
  stage.response = DONE;
  await stage.clock.advance(72_000);
  expect(await stage.describe()).toMatchObject({ failure: null, links: [{ position: 1 }] });
});

test("a lease lasts while the worker calls back, also across a restart, and its end starts a new wake", async () => {
  const stage = await setUp(ACCEPTED);
  const { wake } = stage.calls[0];
  for (let round = 0; round < 4; round++) {
    if (round === 2) await stage.restart();
    await stage.clock.advance(LEASE_MS - 500);
    await stage.callBack(wake);
  }
  expect(stage.calls).toHaveLength(1);
  await stage.clock.advance(LEASE_MS);
  expect(stage.calls.map((call) => call.wake.generation)).toEqual([1, 2]);
  await expect(stage.callBack(wake)).rejects.toMatchObject({ details: { subscriptionCode: "FENCED" } });
});

test("a webhook that does not respond is cancelled when the lease ends, and retried after a pause", async () => {
  const stage = await setUp("never");
  await stage.clock.advance(LEASE_MS);
  expect(stage.calls.map(({ signal }) => signal.aborted)).toEqual([true]);
  expect((await stage.describe()).failure?.message).toContain("within lease_ttl_ms");
  await stage.clock.advance(1200);
  expect(stage.calls).toHaveLength(2);
});

test("a handler may finish its wake before it responds", async () => {
  const stage = await setUp("never");
  expect(await stage.callBack(stage.calls[0].wake, true)).toBe(true);
  await stage.clock.advance(1000);
  expect(stage.calls.map(({ signal }) => signal.aborted)).toEqual([false, false]);
});

test("a worker that keeps ending wakes without acks is woken ever more rarely", async () => {
  const stage = await setUp(ACCEPTED);
  for (let finished = 0; stage.clock.monotonicMs() < 10_000; await stage.clock.advance(100)) {
    if (stage.calls.length > finished) await stage.callBack(stage.calls[finished++].wake, true);
  }
  expect(stage.calls).toHaveLength(6);
  expect((await stage.describe()).failure?.message).toContain("send acks");
});

test("an unclaimed wake is announced again at doubling intervals, and is failing, until it is claimed", async () => {
  const stage = await setUp(DONE);
  const { subscriptions, streams } = stage.core;
  const name = { root: "/pull", id: "p" };
  const delivery = { type: "pull-wake", wakeStream: "/pull/wake" } as const;
  await stage.create(delivery.wakeStream);
  await settled(subscriptions.create({ ...name, delivery, pattern: "*", streams: [], leaseTtlMs: LEASE_MS, description: null }, null));
  await stage.create("/pull/a");
  const eventCount = async () => (await streams.head(delivery.wakeStream)).nextOffset - 1;
  await stage.clock.advance(6.5 * LEASE_MS);
  expect(await eventCount()).toBe(3);
  const { failure } = await settled(subscriptions.describe(name));
  expect(failure?.message).toContain("no worker claimed");
  expect(failure?.retryAtMs).toBeGreaterThan(stage.clock.nowMs());
  expect((await settled(subscriptions.claim(name, "w"))).generation).toBe(1);
  expect((await settled(subscriptions.describe(name))).failure).toBeNull();
  await stage.clock.advance(0.9 * LEASE_MS);
  expect(await eventCount()).toBe(3);
});

test.each([
  ["in seconds", () => "600", 600],
  ["as a date", (nowMs: number) => new Date(nowMs + 600_000).toUTCString(), 600],
  ["for at most an hour", () => "99999999999999", 3600],
])(
  "a retry waits for Retry-After %s, also across a restart",
  async (_, header, seconds) => {
    const stage = await setUp(DOWN);
    stage.response = { ...DOWN, status: 429, retryAfter: header(stage.clock.nowMs()) };
    await stage.clock.advance(1200);
    await stage.restart();
    await stage.clock.advance((seconds - 10) * 1000);
    expect(stage.calls).toHaveLength(2);
    await stage.clock.advance(10_500);
    expect(stage.calls.length).toBeGreaterThan(2);
  },
  180_000,
);

test.each(["0", "-5", "soon", "Thu, 01 Jan 1970 00:00:00 GMT"])("Retry-After: %s leaves the backoff as it is", async (retryAfter) => {
  const stage = await setUp({ ...DOWN, retryAfter });
  await stage.clock.advance(4000);
  expect(stage.calls).toHaveLength(3);
});

test("a webhook that accepts wakes and never acknowledges is failing, also after a restart, until a cursor moves", async () => {
  const stage = await setUp(ACCEPTED);
  expect((await stage.describe()).failure).toBeNull();
  await stage.clock.advance(LEASE_MS);
  for (let round = 0; round < 8; round++) {
    if (round === 4) await stage.restart();
    expect((await stage.describe()).failure?.message).toContain("a lease expired without an ack");
    expect(stage.core.subscriptions.stats).toMatchObject({ failingCount: 1, failing: [NAME] });
    await stage.clock.advance(LEASE_MS / 2);
  }
  const { wake_id: wakeId, generation, callback_token: token = "" } = stage.calls[stage.calls.length - 1].wake;
  await settled(stage.core.subscriptions.acknowledge(NAME, { wakeId, generation, token }, [{ unit: "/a", position: 1 }], false));
  expect((await stage.describe()).failure).toBeNull();
  await stage.create("/b");
  await stage.clock.advance(1.5 * LEASE_MS);
  expect(stage.core.subscriptions.stats.failingCount).toBe(0);
});

test("a worker that extends its lease for an hour without progress keeps the lease, and is failing", async () => {
  const stage = await setUp(ACCEPTED);
  while (stage.clock.monotonicMs() < 3_610_000) {
    if (stage.clock.monotonicMs() < 3_590_000) expect(stage.core.subscriptions.stats.failingCount).toBe(0);
    await stage.clock.advance(LEASE_MS - 500);
    await stage.callBack(stage.calls[0].wake);
  }
  expect([stage.calls.length, (await stage.describe()).failure?.message]).toEqual([1, expect.stringContaining("for an hour")]);
}, 180_000);

test("a stall is cleared when its records are deleted", async () => {
  const stage = await setUp(ACCEPTED);
  await stage.clock.advance(LEASE_MS);
  expect(stage.core.subscriptions.stats.failingCount).toBe(1);
  await settled(stage.core.streams.delete("/a"));
  await stage.clock.advance(LEASE_MS);
  expect(stage.core.subscriptions.stats.failingCount).toBe(0);
});

test("a failure is cleared when its records are deleted", async () => {
  const stage = await setUp(DOWN);
  await settled(stage.core.streams.delete("/a"));
  await stage.clock.advance(5000);
  expect([stage.calls.length, (await stage.describe()).failure]).toEqual([1, null]);
});

test("a wake lists at most 1,000 streams, and each stream is delivered once across snapshots and a restart", async () => {
  const stage = await setUp(ACCEPTED);
  const names = Array.from({ length: 1100 }, (_, index) => `/s${index}`);
  await Promise.all(names.map(stage.create));
  stage.response = DONE;
  await stage.clock.advance(LEASE_MS);
  expect(stage.calls.slice(1).map(({ wake }) => wake.streams.length)).toEqual([1000, 101]);
  // Long names make the log grow quickly.
  const linked = Array.from({ length: 400 }, (_, index) => `/x/${index}`.padEnd(900, "x"));
  await settled(stage.core.subscriptions.addStreams(NAME, linked));
  await stage.clock.advance(1000);
  expect(stage.core.metadata.view.streamByName(subscriptionStreamName(NAME))?.startOffset).toBeGreaterThan(0);
  await stage.restart();
  await stage.create(linked[0]);
  await stage.clock.advance(2000);
  expect(stage.calls.slice(3).map(({ wake }) => pendingOf(wake))).toEqual([[`${linked[0].slice(1)} 0-1`]]);
});

test("a new URL gets an undelivered wake at once, keeps the cursors, and lasts across a restart", async () => {
  const stage = await setUp({ ...DOWN, retryAfter: "3600" });
  stage.response = DONE;
  await settled(stage.core.subscriptions.setWebhookUrl(NAME, "https://new.example"));
  await stage.clock.advance(100);
  await expect(stage.callBack(stage.calls[0].wake)).rejects.toMatchObject({ details: { subscriptionCode: "FENCED" } });
  await stage.restart();
  await stage.create("/b");
  await stage.clock.advance(2000);
  expect(stage.calls.map(({ url, wake }) => [url, ...pendingOf(wake)])).toEqual([
    ["https://worker.example", "a 0-1"],
    ["https://new.example", "a 0-1"],
    ["https://new.example", "b 0-1"],
  ]);
  expect((await stage.describe()).failure).toBeNull();
});

test("a new URL is stored in a record of its own", async () => {
  const stage = await setUp(DONE);
  await settled(stage.core.subscriptions.setWebhookUrl(NAME, "https://new.example"));
  const name = subscriptionStreamName(NAME);
  const { slices } = await settled(stage.core.streams.read({ name, from: "start", recordsMax: 1000, bytesMax: 1_000_000 }));
  const records = slices.flatMap(({ batch, from, to }) => [...batch.records(from).take(to - from)]);
  const stored = records.map(({ body }) => JSON.parse(Buffer.from(body).toString()));
  expect(stored.filter((record) => "webhookUrl" in record)).toEqual([{ version: 2, webhookUrl: "https://new.example" }]);
});

test("a worker keeps its lease when the URL changes", async () => {
  const stage = await setUp(ACCEPTED);
  await settled(stage.core.subscriptions.setWebhookUrl(NAME, "https://new.example"));
  await stage.clock.advance(100);
  expect(stage.calls).toHaveLength(1);
  expect(await stage.callBack(stage.calls[0].wake, true)).toBe(true);
  await stage.clock.advance(100);
  expect(stage.calls.map(({ url }) => url)).toEqual(["https://worker.example", "https://new.example"]);
});

test("deleted streams do not count towards the links beyond which a wake leaves out the idle ones", async () => {
  const stage = await setUp(DONE);
  const names = Array.from({ length: 110 }, (_, index) => `/s${index}`);
  await Promise.all(names.map(stage.create));
  await stage.clock.advance(1000);
  await settled(Promise.all(names.map((name) => stage.core.streams.delete(name))));
  await stage.create("/b");
  await stage.clock.advance(1000);
  expect(stage.calls.at(-1)?.wake.streams.map(({ path }) => path)).toEqual(["b", "a"]);
});

test("an idle subscription keeps no stream open", async () => {
  const stage = await setUp(DONE);
  await settled(stage.core.engine.uploadNow());
  await stage.clock.advance(90_000);
  expect(stage.core.streams.sessionCount).toBe(0);
  await stage.create("/b");
  await stage.clock.advance(100);
  expect(stage.calls.map(({ wake }) => pendingOf(wake))).toEqual([["a 0-1"], ["b 0-1"]]);
});

test("a late ack of a deleted stream does not pass to a new stream that a retry has listed under its name", async () => {
  const stage = await setUp(DOWN);
  const { wake_id: wakeId, generation, callback_token: token = "" } = stage.calls[0].wake;
  await settled(stage.core.streams.delete("/a"));
  await stage.create("/a");
  await stage.clock.advance(1500);
  expect(stage.calls).toHaveLength(2);
  const ack = stage.core.subscriptions.acknowledge(NAME, { wakeId, generation, token }, [{ unit: "/a", position: 1 }], true);
  await expect(settled(ack)).rejects.toMatchObject({ details: { subscriptionCode: "FENCED" } });
  expect((await stage.describe()).links).toMatchObject([{ position: 0, tail: 1 }]);
});

test("a worker that ends its wake just after a move is told that another one follows", async () => {
  const stage = await setUp(ACCEPTED);
  using _slowOwners = slowDownSweeps(stage);
  await stage.restart();
  const hasNext = stage.callBack(stage.calls[0].wake, true);
  await stage.clock.advance(200);
  expect(await hasNext).toBe(true);
});

/** Makes each sweep take 100 ms. */
function slowDownSweeps({ core, clock }: Awaited<ReturnType<typeof setUp>>): Disposable {
  const cluster = Object.getPrototypeOf(core.cluster);
  const { peekTails } = cluster;
  return spyOn(cluster, "peekTails").mockImplementation(async function (...args) {
    await new Promise((resolve) => clock.schedule(100, resolve));
    return peekTails.apply(this, args);
  });
}

test("a description just after a move has the pending records", async () => {
  const stage = await setUp(ACCEPTED);
  using _slowOwners = slowDownSweeps(stage);
  await stage.restart();
  const described = stage.core.subscriptions.describe(NAME);
  await stage.clock.advance(500);
  expect((await described).links).toMatchObject([{ position: 0, tail: 1 }]);
});

test("an ack that waits while its subscription leaves the node is routed to the next owner", async () => {
  const stage = await setUp(ACCEPTED);
  using _slowOwners = slowDownSweeps(stage);
  await stage.restart();
  using waits = spyOn(Runner.prototype, "whenWorkIsKnown");
  const { wake_id: wakeId, generation, callback_token: token = "" } = stage.calls[0].wake;
  const failure = stage.core.subscriptions.acknowledge(NAME, { wakeId, generation, token }, [], true).catch((error: unknown) => error);
  await stage.clock.advance(10);
  (waits.mock.contexts[0] as Runner).end();
  expect(await settled(failure)).toMatchObject({ code: "unavailable", details: { ownedElsewhere: subscriptionStreamName(NAME) } });
});
