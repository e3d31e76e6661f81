import { expect, test } from "bun:test";
import { PermanentError, route, SnoozeError, unchecked } from "../../src/client/index.ts";
import { fastForward } from "../../src/testing/index.ts";
import { QUIETLY, useSharedNode } from "../client/queue/typed/shared-node.ts";
import { eventually } from "../support/eventually.ts";

const DAY_MS = 86_400_000;
const SCHEMAS = { body: unchecked(), result: unchecked(), signals: { approval: unchecked(), address: unchecked() } };
const AT_ONCE = { ...QUIETLY, sleepAfterMs: 0 };
const { client, newQueue } = useSharedNode();

async function start(handler, sendOptions = {}) {
  const queue = await newQueue(SCHEMAS, { attemptsMax: 3, backoffMs: DAY_MS, backoffMaxMs: DAY_MS });
  const job = queue.job(await queue.send(null, sendOptions));
  return { job, working: queue.work(handler, AT_ONCE) };
}

test("a job's delay, its backoff, its sleeps and the backoffs of its steps are skipped", async () => {
  let runCount = 0;
  let shipCount = 0;
  const handler = async (job) => {
    if (++runCount === 1) throw new Error("no connection");
    await job.sleep("first", DAY_MS);
    await job.step("ship", () => (++shipCount < 3 ? Promise.reject(new Error("the carrier is down")) : null));
    await job.sleep("second", DAY_MS);
  };
  const { job, working } = await start(handler, { delayMs: DAY_MS });
  expect([(await fastForward(job)).outcome, shipCount]).toEqual(["succeeded", 3]);
  await working;
});

test("only a named wait times out, and the call returns at any other", async () => {
  const { job, working } = await start(async (order) => {
    const approval = await order.waitFor("approval", DAY_MS);
    return [approval ?? "timed out", await order.waitFor("address", DAY_MS)];
  });
  expect(await fastForward(job, { timeOut: ["approval"] })).toMatchObject({ state: "delayed", waits: [{ name: "address" }] });
  await job.signal("address", "Main Street");
  expect(await job.result()).toEqual(["timed out", "Main Street"]);
  await working;
});

test("it rejects with the error of a job that dies, and does not redrive it", async () => {
  const { job, working } = await start((order) => order.sleep("night", DAY_MS).then(() => Promise.reject(new PermanentError("no stock"))));
  await expect(fastForward(job)).rejects.toThrow(/has died: .*no stock/);
  await working;
  expect((await job.describe()).state).toBe("dead");
});

test("it rejects a name that the job does not reach, and one that is not in a list", async () => {
  const { job, working } = await start((order) => order.waitFor("approval", DAY_MS));
  await expect(fastForward(job, { timeOut: ["aproval"] })).rejects.toThrow(
    'waits for the signal "approval", and has not reached ["aproval"]',
  );
  await expect(fastForward(job, { timeOut: "approval" as never })).rejects.toThrow("pass a list of the names of waits");
  await job.cancel();
  await working;
});

test("the deadline of a call is not skipped while its child runs", async () => {
  const parents = await newQueue(SCHEMAS);
  const children = await newQueue(SCHEMAS);
  const job = parents.job(await parents.send(null));
  const parent = parents.handler((order) => Promise.race([order.call("pack", children, null), order.sleep("deadline", DAY_MS)]));
  const child = children.handler(async () => {
    await eventually(async () => (await job.describe()).call === "pack");
    await expect(fastForward(job, { signal: AbortSignal.timeout(200) })).rejects.toThrow();
    return "packed";
  });
  await client().work(...route(parent, child), { ...AT_ONCE, concurrency: 2 });
  expect(await job.result()).toBe("packed");
});

test("daily reminders are sent until a named wait times out", async () => {
  const { job, working } = await start(async (order) => {
    const isOver = order.waitFor("approval", 3.5 * DAY_MS).then(() => true);
    let reminderCount = 0;
    while (!(await Promise.race([isOver, order.sleep(`day ${reminderCount}`, DAY_MS)]))) reminderCount += 1;
    return reminderCount;
  });
  await fastForward(job, { timeOut: ["approval"] });
  expect(await job.result()).toBe(3);
  await working;
});

test.each([
  [2 * DAY_MS, "shipped"],
  [DAY_MS / 2, "too late"],
])("a backoff of a day races a deadline of %d ms", async (deadlineMs, expected) => {
  const { job, working } = await start((order) => {
    const ship = () => (order.attempt === 1 ? Promise.reject(new Error("the carrier is down")) : "shipped");
    return Promise.race([order.step("ship", ship), order.sleep("deadline", deadlineMs).then(() => "too late")]);
  });
  await fastForward(job);
  expect(await job.result()).toBe(expected);
  await working;
});

test.each([
  [2 * DAY_MS, "packed"],
  [DAY_MS / 2, "too late"],
])("a child that sleeps for a day races a deadline of %d ms", async (deadlineMs, expected) => {
  const parents = await newQueue(SCHEMAS);
  const children = await newQueue(SCHEMAS);
  const job = parents.job(await parents.send(null));
  const parent = parents.handler((order) =>
    Promise.race([order.call("pack", children, null), order.sleep("deadline", deadlineMs).then(() => "too late")]),
  );
  const child = children.handler((parcel) => parcel.sleep("night", DAY_MS).then(() => "packed"));
  await Promise.all([client().work(...route(parent, child), AT_ONCE), fastForward(job)]);
  expect(await job.result()).toBe(expected);
});

test("a job's own snooze is skipped, although a wait that has lost a race is open", async () => {
  let runCount = 0;
  const { job, working } = await start(async (order) => {
    await Promise.race([order.waitFor("approval", 3 * DAY_MS), order.sleep("deadline", DAY_MS)]);
    throw ++runCount === 1 ? new SnoozeError(DAY_MS) : new PermanentError("no stock");
  });
  await expect(fastForward(job)).rejects.toThrow("no stock");
  await working;
});

test("it returns at a wait without a timeout", async () => {
  const { job, working } = await start((order) => order.waitFor("approval", Number.POSITIVE_INFINITY));
  expect((await fastForward(job)).wait?.name).toBe("approval");
  await job.cancel();
  await working;
});

test("it returns once a conversation has read its messages and waits for another, and times that out by its name", async () => {
  const queue = await newQueue(SCHEMAS, { ordered: true });
  const job = queue.job(await queue.send("hello", { key: "customer" }));
  const chat = async (first) => [await first.next("question", DAY_MS), (await first.next("answer", DAY_MS)) ?? "timed out"];
  const working = queue.work(chat, AT_ONCE);
  expect((await fastForward(job)).wait?.name).toBe("question (next)");
  await expect(fastForward(job, { timeOut: ["answer"] })).rejects.toThrow('waits for the message "question", and has not reached');
  await queue.send("why?", { key: "customer" });
  expect((await fastForward(job, { timeOut: ["answer"] })).outcome).toBe("succeeded");
  expect(await job.result()).toEqual(["why?", "timed out"]);
  await working;
});

test("it goes on with the taker of a message", async () => {
  const queue = await newQueue(SCHEMAS, { ordered: true });
  const first = await queue.send("hello", { key: "customer" });
  const message = queue.job(await queue.send("why?", { key: "customer" }));
  const working = queue.work((job) => job.next("question", DAY_MS).then(() => job.sleep("think", DAY_MS)), AT_ONCE);
  expect(await fastForward(message)).toMatchObject({ ref: first, outcome: "succeeded" });
  await working;
});
