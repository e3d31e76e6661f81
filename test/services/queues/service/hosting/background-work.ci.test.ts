/** The work that no request asks for goes on, although its queue is unloaded whenever it allows that. */
import { expect, spyOn, test } from "bun:test";
import { StateLog } from "../../../../../src/services/coordination/state-log.ts";
import { mustRun } from "../../../../../src/services/queues/definitions/directory.ts";
import { keptStreamName } from "../../../../../src/services/queues/definitions/kept-stream-names.ts";
import { succeeded } from "../../model/api.ts";
import { HOUR_MS, LEASE_GRACE_MS } from "../../model/set-ups.ts";
import { deliveryOf, Stage, UNLOADED_UPKEEP_MS } from "./stage.ts";

test("each tick is sent, at the cost of one load", async () => {
  using stage = await Stage.start();
  const queue = await stage.create();
  await queue.call("PUT", "/schedules/often", { everyMs: 5000, body: "tick" });
  await stage.pass(30_000);
  expect(await stage.read("/jobs")).toHaveLength(6);
  expect(stage.loads.length).toBe(7);
});

test("the ticks that fall due while a queue waits for its turn in memory are all sent", async () => {
  using stage = await Stage.start();
  const queue = await stage.create();
  await queue.call("PUT", "/schedules/often", { everyMs: 5000, body: "tick" });
  await stage.unloadAll();
  {
    using _ = stage.holdLoads();
    await stage.pass(22_000);
  }
  await stage.pass(8000);
  expect(await stage.read("/jobs")).toHaveLength(6);
});

test.each(["delay", "sleep", "wait"])("a job is delivered when its %s ends, and its queue is not loaded earlier", async (type) => {
  using stage = await Stage.start();
  const queue = await stage.create();
  if (type === "delay") await queue.send({ delayMs: 20_000 });
  else {
    const job = await queue.start();
    await queue.storeStep(job, { type, name: "pause", ms: 20_000 });
    await queue.snooze(job, 20_000);
  }
  const wait = await queue.waitForJob();
  await stage.pass(19_000);
  expect([wait.response, stage.loads.length]).toEqual([null, 1]);
  await stage.pass(1500);
  expect(wait.response).toMatchObject(deliveryOf({ attempt: 1 }));
});

test("a signal wakes a job at once", async () => {
  using stage = await Stage.start();
  const queue = await stage.create();
  const job = await queue.start();
  await queue.storeStep(job, { type: "wait", name: "approval", ms: HOUR_MS });
  await queue.snooze(job);
  const wait = await queue.waitForJob();
  await stage.unloadAll();
  await queue.call("POST", `/messages/${job.ref}/signals`, { name: "approval", value: 1 });
  expect(wait.response).toMatchObject(deliveryOf({ ref: job.ref }));
});

test.each(["nothing", "a request each second"])("a dead worker's lease expires, with %s to load the queue", async (loader) => {
  using stage = await Stage.start();
  const queue = await stage.create({ leaseMs: 10_000, attemptsMax: 1 });
  await queue.start();
  for (let passedMs = 0; passedMs < 10_000 + LEASE_GRACE_MS; passedMs += 1000) {
    if (loader !== "nothing") await queue.call("GET", "");
    await stage.pass(1000);
  }
  expect(await stage.read("/jobs/dead")).toHaveLength(1);
});

test("a dead worker's lease expires although each turn of its queue ends with a snapshot", async () => {
  using stage = await Stage.start();
  const queue = await stage.create({ leaseMs: 10_000, attemptsMax: 1 });
  await queue.start();
  const { resume } = StateLog.prototype;
  using _ = spyOn(StateLog.prototype, "resume").mockImplementation(function () {
    resume.call(this, { snapshotBytes: 0, bytesSinceSnapshot: Number.POSITIVE_INFINITY });
  });
  for (let passedMs = 0; passedMs < 10_000 + 2 * LEASE_GRACE_MS; passedMs += 1000) {
    await queue.settle({ ack: [(await queue.start()).receipt] });
    await stage.pass(1000);
  }
  expect(await stage.read("/jobs/dead")).toHaveLength(1);
});

test.each(["/jobs/dead", "/finished"])("a failed append to %s is repeated, and stored once", async (stream) => {
  using stage = await Stage.start();
  const queue = await stage.create({ finishedJobs: "/finished" });
  const { receipt } = await queue.start();
  stage.node.failingAppends = { stream };
  await queue.settle({ reject: [{ receipt, error: "bad" }] });
  await stage.pass(2000);
  await stage.unloadAll();
  stage.node.failingAppends = null;
  await stage.pass(12_000);
  expect(await stage.read("/jobs/dead")).toHaveLength(1);
  expect(await stage.read("/finished")).toHaveLength(1);
});

test("a finished job is recorded and trimmed and loses its steps, after which the queue stays unloaded", async () => {
  using stage = await Stage.start();
  const queue = await stage.create({ finishedJobs: "/finished" });
  const job = await queue.start();
  await queue.storeStep(job);
  await queue.settle({ ack: [job.receipt] });
  await stage.unloadAll();
  expect(await stage.read("/finished")).toHaveLength(1);
  await stage.pass(UNLOADED_UPKEEP_MS);
  expect([stage.trimPointOf("/jobs"), await stage.node.storedSteps()]).toEqual([1, []]);
  await stage.pass(UNLOADED_UPKEEP_MS);
  const loadCount = stage.loads.length;
  await stage.pass(2 * UNLOADED_UPKEEP_MS);
  expect(stage.loads.length).toBe(loadCount);
});

test("a job that cannot be kept is trimmed after a minute, although its queue is unloaded meanwhile", async () => {
  using stage = await Stage.start();
  const queue = await stage.create();
  const job = await queue.start();
  await queue.storeStep(job);
  stage.node.failingAppends = { stream: keptStreamName(stage.node.core.metadata.view.streamByName("queue jobs").streamId) };
  await queue.settle({ ack: [job.receipt] });
  await stage.pass(80_000 + UNLOADED_UPKEEP_MS);
  expect(stage.trimPointOf("/jobs")).toBe(1);
});

test("a dead letter that is trimmed loses its stream of steps", async () => {
  using stage = await Stage.start();
  const queue = await stage.create();
  const job = await queue.start();
  await queue.storeStep(job, { type: "step", name: "large", value: "x".repeat(200_000) });
  await queue.settle({ reject: [{ receipt: job.receipt, error: "bad" }] });
  for (const _upkeep of [1, 2]) await stage.node.jump(11_000);
  await stage.unloadAll();
  await stage.trim("/jobs/dead", 1);
  await stage.pass(UNLOADED_UPKEEP_MS);
  expect(await stage.node.storedSteps()).toEqual([]);
});

async function startFamily(stage: Stage) {
  const parents = await stage.create();
  const children = await stage.create({}, "children");
  const parent = await parents.start();
  const child = await children.start({ output: true, headers: [{ name: "pico-parent", value: parent.ref }] });
  await parents.storeStep(parent, { type: "call", name: "work", value: { queue: "children", refs: [child.ref] } });
  await parents.snooze(parent);
  await stage.unloadAll();
  return { parents, children, parent, child };
}

test("a parent wakes as soon as its child ends, although both queues were unloaded", async () => {
  using stage = await Stage.start();
  const { parents, children, parent, child } = await startFamily(stage);
  const wait = await parents.waitForJob();
  await children.call("GET", "");
  await stage.unloadAll();
  await children.finish(child, 42);
  expect(wait.response).toMatchObject(deliveryOf({ ref: parent.ref }));
});

test("a parent wakes after its child's queue has been deleted", async () => {
  using stage = await Stage.start();
  const { parents, children, parent } = await startFamily(stage);
  const wait = await parents.waitForJob();
  await children.call("DELETE", "?keepSource=true");
  await stage.pass(11_000);
  expect(wait.response).toMatchObject(deliveryOf({ ref: parent.ref }));
});

test("the cancel of a parent reaches its child at once", async () => {
  using stage = await Stage.start();
  const { parents, children, parent, child } = await startFamily(stage);
  await parents.call("DELETE", `/messages/${parent.ref}`);
  expect(await children.call("GET", `/messages/${child.ref}`)).toMatchObject({ outcome: "cancelled" });
});

test("a queue whose calls have all ended loses its must-run flag, although a former parent sleeps", async () => {
  using stage = await Stage.start();
  const { parents, children, child } = await startFamily(stage);
  await children.finish(child, 42);
  await stage.pass(11_000);
  await parents.snooze((await parents.receive())[0]);
  // Inline steps need the flag too, until they are ten minutes old.
  await stage.node.jump(HOUR_MS / 4);
  await stage.pass(2 * UNLOADED_UPKEEP_MS);
  expect(mustRun(stage.node.core.metadata.view.streamByName("queue jobs"))).toBe(false);
});

test.each([0, HOUR_MS, -HOUR_MS])("a rate limit, a backoff and a lease keep their lengths through a step of %d ms", async (stepMs) => {
  using stage = await Stage.start();
  const queue = await stage.create({ rateMax: 2, ratePeriodMs: 20_000, leaseMs: 60_000, backoffMs: 0 });
  const leased = await queue.start();
  const retried = await queue.start();
  await queue.settle({ retry: [{ receipt: retried.receipt, delayMs: 40_000 }] });
  const limitedRef = await queue.send();
  await stage.unloadAll();
  stage.node.clock.stepWall(stepMs);
  await stage.pass(5000);
  for (const ref of [limitedRef, retried.ref, leased.ref]) {
    const wait = await queue.waitForJob();
    await stage.pass(14_000);
    expect(wait.response).toBeNull();
    await stage.pass(6000);
    expect(wait.response).toMatchObject(deliveryOf({ ref }));
  }
});

test("a step ahead makes a tick and a delayed job due", async () => {
  using stage = await Stage.start();
  const ticking = await stage.create();
  await ticking.call("PUT", "/schedules/hourly", { everyMs: HOUR_MS, body: "tick" });
  const mail = await stage.create({}, "mail");
  const ref = await mail.send({ delayMs: HOUR_MS });
  expect(await mail.receive()).toEqual([]);
  await stage.unloadAll();
  stage.node.clock.stepWall(HOUR_MS);
  // The node learns the database's time with its heartbeats.
  await stage.pass(6000);
  expect(await mail.receive()).toMatchObject([{ ref }]);
  await stage.pass(6000);
  expect(await stage.read("/jobs")).toHaveLength(1);
});

test("a group without members leaves and keeps its offsets, and one with a member stays", async () => {
  using stage = await Stage.start();
  const { node } = stage;
  await node.request("PUT", "/orders");
  await node.request("POST", "/orders", "a");
  const offsets = { "/orders": { position: 1 } };
  succeeded("commit", await node.request("PUT", "/_groups/idle/offsets", { offsets }));
  succeeded("join", await node.request("POST", "/_groups/busy/members", { subscription: ["/orders"] }));
  await stage.pass(3000);
  expect(node.core.coordinators.all().map(({ group }) => group.memberCount)).toEqual([1]);
  expect((await node.request("GET", "/_groups/idle/offsets")).body).toMatchObject({ offsets });
});
