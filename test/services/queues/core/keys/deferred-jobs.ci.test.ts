/** The backlog of one key hides no other key, although the queue has room for only a part of it. */
import { expect, spyOn, test } from "bun:test";
import { Deferral } from "../../../../../src/services/queues/core/intake/deferral.ts";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../../src/wire/queue-settings.ts";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { receiptsOf } from "../../queue-requests.ts";
import { Stage } from "../../service/hosting/stage.ts";

const ENTRIES_MAX = 400;
const FLOOD = 2500;
const ONE_AN_HOUR = { keyRateMax: 1, keyRatePeriodMs: HOUR_MS };

function smallCluster(): PayloadCluster {
  const cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, queueEntries: ENTRIES_MAX };
  return cluster;
}

function flood(queue: JobRequests, count = FLOOD): Promise<void> {
  return queue.sendAll(Array.from({ length: count }, () => ({ key: "big", body: "a" })));
}

function entryCountOf({ node }: JobRequests): number {
  return node.core.queues.loadedMemory().find(({ name }) => name === "jobs").jobs;
}

/** Sends a job of another key, and expects that it is the only one to be delivered. */
async function expectOtherKeyToRun(queue: JobRequests): Promise<void> {
  const ref = await queue.post({ key: "small" });
  expect(await queue.refsReceived()).toEqual([ref]);
  expect(entryCountOf(queue)).toBeLessThan(ENTRIES_MAX / 2);
}

/** Returns the references of all ready jobs. */
async function listReady(queue: JobRequests): Promise<string[]> {
  const refs = [];
  for (let cursor = ""; cursor !== undefined; ) {
    const { messages, next } = await queue.call("GET", `/messages?state=ready&limit=1000${cursor && `&cursor=${cursor}`}`);
    refs.push(...messages.map(({ ref }) => ref));
    cursor = next;
  }
  return refs;
}

test.each([ONE_AN_HOUR, { ...ONE_AN_HOUR, fair: true }, { keyConcurrencyMax: 1 }, { keyConcurrencyMax: 1, fair: true }])(
  "another key runs behind a long backlog, also after a crash, with %j",
  async (settings) => {
    await using cluster = smallCluster();
    let queue = await JobRequests.create(cluster, settings);
    await flood(queue);
    await queue.receiveOne();
    await cluster.clock.advance(100);
    await expectOtherKeyToRun(queue);
    queue = await queue.restart();
    const ref = await queue.post({ key: "third" });
    expect(await queue.refsReceived()).toEqual([ref]);
    expect(await queue.describe()).toMatchObject({ ready: FLOOD - 1, blocked: FLOOD - 1, runnable: 0, delayed: 0, stalled: null });
    expect(await queue.call("GET", "/keys")).toMatchObject({
      backlogs: [{ key: "big", waiting: FLOOD - 1, running: 1 }],
      isComplete: true,
    });
  },
);

test("a pause frees the room that its key's ready jobs have filled", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster, { fair: true });
  await flood(queue);
  expect((await queue.describe()).stalled).not.toBeNull();
  await queue.call("POST", "/pause-key", { key: "big", forMs: HOUR_MS });
  await expectOtherKeyToRun(queue);
  await queue.call("POST", "/pause-key", { key: "big", forMs: 0 });
  expect(await queue.describe()).toMatchObject({ ready: FLOOD, blocked: 0, runnable: FLOOD });
});

test("a key's jobs run in the order of their sends after fair is turned off, whatever their priorities", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster, { fair: true, keyConcurrencyMax: 1 });
  await queue.call("POST", "/pause-key", { key: "big", forMs: HOUR_MS });
  await flood(queue, 60);
  await queue.sendAll(Array.from({ length: 200 }, () => ({ key: "big", body: "a", headers: [{ name: "pico-priority", value: "5" }] })));
  await queue.describe();
  await queue.call("PATCH", "", { fair: false });
  await queue.call("POST", "/pause-key", { key: "big", forMs: 0 });
  await queue.call("PATCH", "", { keyConcurrencyMax: null });
  const offsets = [];
  for (let jobs = await queue.receive(); jobs.length > 0; jobs = await queue.receive()) offsets.push(...jobs.map(({ seq }) => seq));
  expect(offsets).toEqual(Array.from({ length: 260 }, (_, offset) => offset));
});

test("delayed jobs that become due together are deferred", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster, { ...ONE_AN_HOUR, delayMs: 5000 });
  await flood(queue);
  expect(await queue.describe()).toMatchObject({ delayed: FLOOD });
  await queue.call("PATCH", "", { delayMs: 0 });
  await cluster.clock.advance(5100);
  await queue.receiveOne();
  expect(await queue.receive()).toEqual([]);
  await expectOtherKeyToRun(queue);
  expect(await queue.describe()).toMatchObject({ ready: FLOOD - 1, delayed: 0 });
});

test("the jobs of one key that wake together hide no other key", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster);
  await flood(queue, 600);
  await queue.settle({ snooze: (await queue.receive({ max: 1000 })).map(({ receipt }) => ({ receipt, delayMs: 5000 })) });
  await queue.call("PATCH", "", ONE_AN_HOUR);
  await cluster.clock.advance(5100);
  await queue.receiveOne();
  const ref = await queue.post({ key: "small" });
  expect(await queue.refsReceived()).toEqual([ref]);
  expect(await queue.describe()).toMatchObject({ blocked: 599, stalled: null });
});

test("the backlogs of many keys share the room", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster, ONE_AN_HOUR);
  await queue.sendAll(Array.from({ length: 30 * 60 }, (_, at) => ({ key: `tenant-${Math.floor(at / 60)}`, body: "a" })));
  const keys = [];
  for (let jobs = await queue.receive(); jobs.length > 0; jobs = await queue.receive()) keys.push(...jobs.map(({ key }) => key));
  expect(keys).toEqual(Array.from({ length: 30 }, (_, at) => `tenant-${at}`));
});

test("a deferred job can be listed, looked up, cancelled and purged, and keeps its id and its unique name", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster, ONE_AN_HOUR);
  await flood(queue, 1500);
  const [withId, unique, cancelled] = [
    await queue.post({ key: "big", id: "1" }),
    await queue.post({ key: "big", unique: "u" }),
    await queue.post({ key: "big" }),
  ];
  const duplicates = [await queue.post({ key: "big", id: "1" }), await queue.post({ key: "big", unique: "u" })];
  expect(await queue.fates(withId, unique, ...duplicates)).toEqual(["ready", "ready", "duplicate", "duplicate"]);
  expect(entryCountOf(queue)).toBeLessThan(ENTRIES_MAX / 2);
  await queue.cancel(cancelled);
  const listed = await listReady(queue);
  expect([listed.length, ...listed.slice(-2)]).toEqual([1502, withId, unique]);
  expect((await queue.call("GET", "/messages?state=delayed")).messages).toEqual([]);
  expect(await queue.call("POST", "/purge", {})).toEqual({ purged: 1502 });
  expect(await queue.fates(withId, cancelled)).toEqual(["purged", "cancelled"]);
  expect(await (await queue.restart()).describe()).toMatchObject({ ready: 0, blocked: 0 });
});

test("the source keeps deferred jobs, and those that a trim removes count as lost", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster, ONE_AN_HOUR);
  await flood(queue);
  await queue.ackAll();
  await expectOtherKeyToRun(queue);
  await cluster.clock.advance(25_000);
  expect(await listReady(queue)).toHaveLength(FLOOD - 1);
  await queue.node.trim("/jobs", 2000);
  expect(await queue.describe()).toMatchObject({ ready: FLOOD - 2000, lost: 1999 });
  await queue.call("PATCH", "", { keyRateMax: 2 });
  expect((await queue.receive()).map(({ seq }) => seq)).toEqual([2000]);
});

test.each([
  ["from their dead letters", {}],
  ["as copies in the source", { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } }],
])("jobs that are redriven %s are deferred, and keep their references", async (_, settings) => {
  await using cluster = smallCluster();
  let queue = await JobRequests.create(cluster, settings);
  if ("labels" in settings) await new JobRequests(cluster, queue.node, "failed").call("PUT", "", {});
  await flood(queue, 600);
  const [cancelled, purged] = [await queue.post({ key: "big" }), await queue.post({ key: "big" })];
  await queue.rejectAll();
  await queue.dead();
  await queue.call("PATCH", "", ONE_AN_HOUR);
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 602 });
  await queue.settle({ ack: receiptsOf(await queue.receive()) });
  await expectOtherKeyToRun(queue);
  queue = await queue.restart();
  await cluster.clock.advance(25_000);
  expect(await listReady(queue)).toHaveLength(601);
  expect(await queue.cancel(cancelled)).toMatchObject({ previousState: "ready" });
  const { movedTo = purged } = await queue.job(purged);
  expect(await queue.call("POST", "/purge", {})).toEqual({ purged: 601 });
  expect(await queue.fates(movedTo)).toEqual(["purged"]);
});

test.each([
  ["from its dead letter", {}],
  ["as a copy in the source", { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } }],
])("a workflow that is redriven %s keeps its steps while it is deferred, and takes a signal", async (_, settings) => {
  await using cluster = smallCluster();
  let queue = await JobRequests.create(cluster, settings);
  if ("labels" in settings) await new JobRequests(cluster, queue.node, "failed").call("PUT", "", {});
  await flood(queue, 200);
  const ref = await queue.post({ key: "big" });
  const jobs = await queue.receive({ max: 1000 });
  await queue.call("POST", `/messages/${ref}/steps`, { receipt: jobs.at(-1).receipt, from: 0, step: { type: "step", name: "charge" } });
  await queue.settle({ reject: jobs.map(({ receipt }) => ({ receipt, error: "bad" })) });
  await queue.dead();
  await queue.call("PATCH", "", ONE_AN_HOUR);
  await queue.call("POST", "/redrive");
  await queue.describe();
  expect(entryCountOf(queue)).toBeLessThan(100);
  queue = await queue.restart();
  for (let round = 0; round < 20; round++) {
    await queue.describe();
    await cluster.clock.advance(10_000);
  }
  await queue.call("POST", `/messages/${ref}/signals`, { name: "approval" });
  expect((await queue.call("GET", `/messages/${ref}/steps`)).steps.map(({ name }) => name)).toEqual(["charge", "approval"]);
});

test.each(["redriven", "sent"])("a load keeps a key's backlog of %s jobs before its later ones of the other kind", async (firstKind) => {
  await using cluster = smallCluster();
  let queue = await JobRequests.create(cluster);
  // The later backlog is followed by a job of another key, which keeps its entry.
  const sendAs = (body: string): Promise<void> =>
    queue.sendAll(Array.from({ length: body === firstKind ? 128 : 129 }, (_, at) => ({ key: at < 128 ? "big" : "small", body })));
  await sendAs("redriven");
  await queue.rejectAll();
  await queue.dead();
  await queue.call("PATCH", "", ONE_AN_HOUR);
  const redrive = () => queue.call("POST", "/redrive");
  const send = () => sendAs("sent");
  for (const add of firstKind === "redriven" ? [redrive, send] : [send, redrive]) {
    await add();
    await queue.describe();
    await cluster.clock.advance(1000);
  }
  expect(entryCountOf(queue)).toBeLessThan(128);
  queue = await queue.restart();
  await queue.call("PATCH", "", { keyRateMax: null });
  const bodies = [];
  for (let jobs = await queue.receive(); jobs.length > 0; jobs = await queue.receive()) {
    bodies.push(...jobs.filter(({ key }) => key === "big").map(({ body }) => body));
  }
  expect([bodies.length, bodies.lastIndexOf(firstKind)]).toEqual([256, 127]);
});

test("a load keeps the order of a redriven backlog, although its last job was retried before the others", async () => {
  await using cluster = smallCluster();
  let queue = await JobRequests.create(cluster);
  await flood(queue, 200);
  const last = await queue.post({ key: "big" });
  await queue.rejectAll();
  await queue.dead();
  await queue.call("PATCH", "", ONE_AN_HOUR);
  await queue.call("POST", `/messages/${last}/retry`);
  await cluster.clock.advance(1000);
  await queue.call("POST", "/redrive");
  await queue.describe();
  expect(entryCountOf(queue)).toBeLessThan(100);
  queue = await queue.restart();
  await queue.call("PATCH", "", { keyRateMax: null });
  const offsets = [];
  for (let jobs = await queue.receive(); jobs.length > 0; jobs = await queue.receive()) offsets.push(...jobs.map(({ seq }) => seq));
  expect(offsets).toEqual([200, ...Array.from({ length: 200 }, (_, offset) => offset)]);
});

test("the queue comes to rest if a key has many jobs that cannot be deferred", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster);
  await flood(queue, 120);
  const refs = await listReady(queue);
  await queue.rejectAll();
  await queue.dead();
  // The first job stays dead, so the cursor of the dead letters does not pass the others, and they must keep their entries.
  for (const ref of refs.slice(1)) await queue.call("POST", `/messages/${ref}/retry`);
  using steps = spyOn(Deferral.prototype, "step");
  await queue.call("PATCH", "", ONE_AN_HOUR);
  for (let round = 0; round < 20; round++) await queue.call("GET", "/schedules");
  expect(steps.mock.calls.length).toBeLessThan(5);
  await queue.receiveOne();
  expect(await queue.receive()).toEqual([]);
});

test("thinning removes the finished jobs between deferred ones, and keeps those", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster, ONE_AN_HOUR);
  await queue.call("POST", "/pause-key", { key: "big", forMs: 24 * HOUR_MS });
  await queue.sendAll(Array.from({ length: 5000 }, (_, at) => ({ ...(at % 25 === 0 && { key: "big" }), body: "a".repeat(500) })));
  while ((await queue.describe()).ready > 200) await queue.ackAll();
  const { view } = queue.node.core.metadata;
  for (let minutes = 0; minutes < 120 && view.streamByName("/jobs").base === null; minutes++) {
    await cluster.during(queue.describe());
    await cluster.clock.advance(60_000);
  }
  expect(view.streamByName("/jobs").base).not.toBeNull();
  await queue.call("POST", "/pause-key", { key: "big", forMs: 0 });
  await queue.call("PATCH", "", { keyRateMax: null });
  const offsets = [];
  for (let jobs = await queue.receive(); jobs.length > 0; jobs = await queue.receive()) offsets.push(...jobs.map(({ seq }) => seq));
  expect(offsets).toEqual(Array.from({ length: 200 }, (_, at) => 25 * at));
});

test("an unloaded queue delivers when a key reopens, and keeps its rate", async () => {
  using stage = await Stage.start();
  const queue = await stage.create({ keyRateMax: 1, keyRatePeriodMs: 10_000 });
  await queue.start({ key: "a" });
  const ref = await queue.send({ key: "a" });
  await stage.unloadAll();
  const wait = await queue.waitForJob();
  await stage.pass(8000);
  expect(wait.response).toBeNull();
  await stage.pass(4000);
  expect(wait.response).toMatchObject({ body: { messages: [{ ref }] } });
});

test("at the limit of windows, new keys wait and the queue says why", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster, { keyRateMax: 2, keyRatePeriodMs: 5000 });
  await queue.sendAll(Array.from({ length: ENTRIES_MAX + 5 }, (_, at) => ({ key: `tenant-${at}`, body: "a" })));
  await queue.ackAll();
  const known = await queue.post({ key: "tenant-0" });
  expect(await queue.refsReceived()).toEqual([known]);
  expect(await queue.describe()).toMatchObject({ blocked: 5, stalled: expect.stringContaining("400 keys are paused or have had a job") });
  expect(await queue.errorOf("POST", "/pause-key", { key: "new", forMs: 1000 })).toStartWith("429 ");
  await cluster.clock.advance(5300);
  expect(await queue.receive()).toHaveLength(5);
});

test.each([{}, { fair: true }])("a queue whose deferred jobs have filled its memory names their key, with %j", async (settings) => {
  await using cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, queueEntries: 100 };
  const queue = await JobRequests.create(cluster, { ...ONE_AN_HOUR, ...settings });
  for (const key of ["big", "small"]) await queue.call("POST", "/pause-key", { key, forMs: HOUR_MS });
  for (let round = 0; round < 10; round++) {
    await queue.sendAll(Array.from({ length: 900 }, (_, at) => ({ key: at % 10 === 0 ? "small" : "big", body: "a" })));
    await queue.receive();
  }
  const { stalled, blocked } = await queue.describe();
  expect(entryCountOf(queue)).toBeLessThan(100);
  expect(stalled).toEndWith(`. ${Math.floor(0.9 * blocked)} of them have the key "big"`);
});

test("a job that is snoozed for 0 ms while its key is paused keeps its place", async () => {
  await using cluster = smallCluster();
  const queue = await JobRequests.create(cluster, { fair: true, keyRateMax: 5, keyRatePeriodMs: 1100 });
  await flood(queue, 15);
  const { receipt, ref } = await queue.receiveOne();
  await queue.call("POST", "/pause-key", { key: "big", forMs: 2000 });
  await queue.settle({ snooze: [{ receipt, delayMs: 0 }] });
  expect(await queue.receive()).toEqual([]);
  await cluster.clock.advance(2300);
  expect((await queue.refsReceived())[0]).toBe(ref);
});
