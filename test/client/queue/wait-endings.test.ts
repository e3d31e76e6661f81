/** A wait for a signal times out only if its time is up, or if a call names it. */
import { expect, test } from "bun:test";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

const AT_ONCE = { sleepAfterMs: 0 };
const withOutput = () => Scene.withJob({}, { output: true });

async function order(job) {
  await job.sleep("cooling off", DAY_MS);
  return (await job.waitFor("approval", DAY_MS)) ? "shipped" : "refunded";
}

const waitForAll = (job) => Promise.all([job.waitFor("approval", DAY_MS), job.waitFor("address", DAY_MS), job.sleep("night", DAY_MS)]);
const openWaitsOf = async ({ job }: Scene) => (await job.describe()).waits?.map(({ name }) => name);

test("a second retry leaves the wait open, and a signal without a value then approves the order", async () => {
  await using scene = await withOutput();
  for (let round = 0; round < 2; round++) {
    await scene.deliver(order, AT_ONCE);
    await scene.job.retry();
  }
  expect([await scene.deliver(order, AT_ONCE), await openWaitsOf(scene)]).toEqual(["delayed", ["approval"]]);
  await scene.job.signal("approval");
  await scene.deliver(order, AT_ONCE);
  expect(await scene.job.result()).toBe("shipped");
});

test("a retry ends the sleep beside a wait", async () => {
  await using scene = await withOutput();
  await scene.deliver(waitForAll);
  await scene.job.retry();
  await scene.deliver(waitForAll);
  expect(await openWaitsOf(scene)).toEqual(["approval", "address"]);
});

test("a request without a value stores true, and the null of an older client is still accepted", async () => {
  await using scene = await withOutput();
  const url = `${scene.node.url}/_sys/queues/jobs/messages/${(await scene.job.describe()).ref}/signals`;
  for (const body of ['{"name":"a"}', '{"name":"b","value":null}']) await fetch(url, { method: "POST", body });
  expect((await scene.job.steps()).map(({ value }) => value)).toEqual([true, null]);
});

test.each([null, undefined])("a signal with the value %p is refused", async (value) => {
  await using scene = await withOutput();
  await expect(scene.job.signal("approval", value)).rejects.toMatchObject({
    code: "bad_request",
    message: expect.stringContaining("would look like the timeout"),
  });
  expect(await scene.records()).toEqual([]);
});

test("timeOut ends only the named wait, wakes the job, and is safe to repeat", async () => {
  await using scene = await withOutput();
  await scene.deliver(waitForAll);
  expect([await scene.job.timeOut("approval"), await scene.job.timeOut("approval")]).toEqual([true, true]);
  expect((await scene.job.describe()).state).toBe("ready");
  expect((await scene.records()).slice(3)).toEqual(["elapsed approval"]);
  await scene.deliver(waitForAll);
  expect([await openWaitsOf(scene), await scene.job.signal("approval")]).toEqual([["address", "night"], false]);
});

test("timeOut changes nothing for a sleep, a wait that has not started or has its signal, or a job that has ended", async () => {
  await using scene = await withOutput();
  const { job } = scene;
  expect(await job.timeOut("approval")).toBe(false);
  await job.signal("address", "Main Street");
  await scene.deliver(waitForAll);
  expect([await job.timeOut("address"), await job.timeOut("other")]).toEqual([false, false]);
  expect(await openWaitsOf(scene)).toEqual(["approval", "night"]);
  await job.cancel();
  expect(await job.timeOut("approval")).toBe(false);
});

test("a retry ends a step's backoff, and not the deadline that the step races", async () => {
  await using scene = await Scene.withJob();
  const handler = async (job) => {
    const ship = () => (job.attempt === 1 ? fail() : scene.does("ship")());
    const parcel = await Promise.race([job.step("ship", ship, { backoffMs: 60_000 }), job.sleep("deadline", DAY_MS)]);
    if (parcel === undefined) await job.step("refund", scene.does("refund"));
  };
  expect(await scene.deliver(handler)).toBe("delayed");
  await scene.job.retry();
  expect([await scene.deliver(handler), scene.ran]).toEqual(["succeeded", ["ship"]]);
});

test("a timeout ends only the sleep that it names", async () => {
  await using scene = await Scene.withJob();
  await scene.deliver((job) => Promise.all([job.sleep("night", DAY_MS), job.sleep("weekend", 2 * DAY_MS)]));
  expect(await scene.job.timeOut("weekend")).toBe(true);
  expect(await scene.records()).toEqual(["sleep night", "sleep weekend", "elapsed weekend"]);
});
