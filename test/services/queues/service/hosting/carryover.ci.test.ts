/** A queue that takes turns in memory goes on with what it does not store. */
import { expect, spyOn, test } from "bun:test";
import { AMPLE_BUDGETS } from "../../../../../src/domain/memory/memory-budgets.ts";
import { MUST_RUN_OPTION } from "../../../../../src/services/queues/definitions/directory.ts";
import { LEASE_GRACE_MS, UPKEEP_MS } from "../../model/set-ups.ts";
import { Stage, type TestQueue } from "./stage.ts";

/** Runs jobs one by one, with an unload before each, and returns their bodies. A job with the body "fails" does so. */
async function work(stage: Stage, queue: TestQueue, count: number): Promise<string[]> {
  const bodies: string[] = [];
  while (bodies.length < count) {
    await stage.unloadAll();
    const [{ body, receipt }] = await queue.receive();
    await queue.settle(body === "fails" ? { retry: [{ receipt, delayMs: 0 }] } : { ack: [receipt] });
    bodies.push(body);
  }
  return bodies;
}

async function sendMany(stage: Stage, count: number): Promise<void> {
  const records = Array.from({ length: count }, () => ({ key: null, headers: [], body: Buffer.from("a") }));
  await stage.node.finish(stage.node.core.cluster.append("/jobs", records));
}

test.each([{}, { ordered: true }, { keyConcurrencyMax: 1 }])("the keys of a fair queue take turns, with %j", async (settings) => {
  using stage = await Stage.start();
  const queue = await stage.create({ fair: true, ...settings });
  for (const key of "aaabbbccc") await queue.send({ key, body: key });
  expect((await work(stage, queue, 9)).join("")).toBe("abcabcabc");
});

test.each([false, true])("a job that keeps failing does not starve new ones, with fair: %p", async (fair) => {
  using stage = await Stage.start();
  const queue = await stage.create({ fair, attemptsMax: 100 });
  for (const body of ["fails", "a", "b"]) await queue.send({ body });
  expect(await work(stage, queue, 5)).toEqual(["fails", "fails", "a", "fails", "b"]);
});

test("jobs that are suspected of crashing their worker take turns with the others", async () => {
  using stage = await Stage.start();
  const queue = await stage.create({ leaseMs: 5000, attemptsMax: 2, backoffMs: 0 });
  for (const body of ["suspect", "suspect", "a", "b"]) await queue.send({ body });
  await queue.receive(2);
  await stage.pass(5000 + LEASE_GRACE_MS);
  expect(await work(stage, queue, 4)).toEqual(["suspect", "a", "suspect", "b"]);
});

test("the count of ids and names that were forgotten early goes on", async () => {
  using stage = await Stage.start({ budgets: { ...AMPLE_BUDGETS, queueIds: 2, queueUnfinishedIds: 2 } });
  const queue = await stage.create();
  for (const name of "abc") await queue.send({ id: name, unique: name });
  // The third job finds no room for its id, and displaces both earlier names.
  expect(await queue.call("GET", "")).toMatchObject({ forgottenIds: 3 });
  await stage.unloadAll();
  expect(await queue.call("GET", "")).toMatchObject({ forgottenIds: 3 });
});

test("a job keeps its id while its queue is unloaded", async () => {
  using stage = await Stage.start();
  const queue = await stage.create({ deduplicationMs: 1000 });
  const job = await queue.start({ id: "a" });
  await queue.snooze(job);
  await stage.pass(3 * UPKEEP_MS);
  await stage.unloadAll();
  expect(await queue.call("GET", "/ref?id=a")).toEqual({ ref: job.ref });
  const repeat = await queue.send({ id: "a" });
  await stage.unloadAll();
  expect(await queue.call("GET", `/messages/${repeat}`)).toMatchObject({ duplicateOf: job.ref });
});

test("a queue that records its finished jobs sets its must-run flag once, and not at each load", async () => {
  using stage = await Stage.start();
  const queue = await stage.create({ finishedJobs: "/finished" });
  using proposals = spyOn(stage.node.core.metadata, "propose");
  for (let round = 0; round < 4; round++) {
    await queue.send();
    await work(stage, queue, 1);
    await stage.pass(UPKEEP_MS);
  }
  expect(proposals.mock.calls.filter(([{ options = {} }]) => MUST_RUN_OPTION in options)).toHaveLength(1);
});

test("old ids expire, although each upkeep comes before its coordinator's first read", async () => {
  using stage = await Stage.start();
  const queue = await stage.create({ deduplicationMs: 1000 });
  await queue.start({ id: "old" });
  for (let round = 0; round < 4; round++) {
    await stage.pass(UPKEEP_MS);
    await queue.start();
  }
  expect(stage.loads.at(-1).deref().ids.size).toBe(0);
});

test("a sweep of steps ends, although the queue never catches up with its source", async () => {
  using stage = await Stage.start();
  const queue = await stage.create();
  const job = await queue.start();
  await queue.storeStep(job);
  await queue.settle({ reject: [{ receipt: job.receipt, error: "bad" }] });
  await sendMany(stage, 500);
  await stage.trim("/jobs/dead", 1);
  for (let round = 0; round < 8; round++) {
    await sendMany(stage, 200);
    await stage.pass(UPKEEP_MS);
    await queue.settle({ ack: (await queue.receive(200)).map(({ receipt }) => receipt) });
  }
  expect(await stage.node.storedSteps()).toEqual([]);
});

test("a parent that succeeds after its child's death cancels the redriven child at once", async () => {
  using stage = await Stage.start();
  const parents = await stage.create();
  const children = await stage.create({}, "children");
  const parent = await parents.start();
  const child = await children.start({ output: true, headers: [{ name: "pico-parent", value: parent.ref }] });
  await parents.storeStep(parent, { type: "call", name: "work", value: { queue: "children", refs: [child.ref] } });
  await children.settle({ reject: [{ receipt: child.receipt, error: "bad" }] });
  await children.call("POST", `/messages/${child.ref}/retry`);
  await stage.pass(1000);
  await parents.settle({ ack: [parent.receipt] });
  expect(await children.call("GET", `/messages/${child.ref}`)).toMatchObject({ outcome: "cancelled" });
});
