/** One call of `retry` has one effect, whichever of its messages are lost. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { PayloadCluster } from "../../services/payloads/payload-cluster.ts";
import { JobRequests } from "../../services/queues/job-requests.ts";

const DAY_MS = 86_400_000;

async function startSleeping(queue, name) {
  const { ref, receipt } = await queue.receiveOne();
  const { next } = await queue.call("GET", `/messages/${ref}/steps`);
  await queue.call("POST", `/messages/${ref}/steps`, { receipt, from: next, step: { type: "sleep", name, ms: DAY_MS } });
  await queue.settle({ snooze: [{ receipt, delayMs: DAY_MS }] });
}

/** `intercept` gets a function that sends the first request for a retry, and that request's URL. */
function jobWith(queue, ref, intercept) {
  const pending = [intercept];
  const send = (url, init) =>
    url.includes("/retry") && pending.length > 0 ? pending.pop()(() => fetch(url, init), url) : fetch(url, init);
  return new PicoClient({ url: queue.node.url, seams: { fetch: send } }).queue("jobs").job(ref);
}

async function sendJob(cluster) {
  const queue = await JobRequests.create(cluster);
  return { queue, ref: await queue.post() };
}

test.each([
  ["end the next sleep", startSleeping, { state: "delayed", waits: [{ name: "second" }] }],
  ["redrive the next dead letter", (queue) => queue.rejectAll(), { state: "dead" }],
])("a retry whose response is lost does not %s", async (_what, deliver, expected) => {
  await using cluster = new PayloadCluster();
  const { queue, ref } = await sendJob(cluster);
  await deliver(queue, "first");
  const job = jobWith(queue, ref, async (send) => {
    await send();
    await cluster.clock.advance(5);
    await deliver(queue, "second");
    throw new Error("the connection was reset");
  });
  expect(await job.retry()).toBe(true);
  expect(await job.describe()).toMatchObject(expected);
});

test("a retry whose request is lost is repeated, with the job's tag", async () => {
  await using cluster = new PayloadCluster();
  const { queue, ref } = await sendJob(cluster);
  await startSleeping(queue, "first");
  let hasTag = null;
  const job = jobWith(queue, ref, async (_send, url) => {
    hasTag = url.includes("?tag=");
    throw new Error("the connection was reset");
  });
  expect([await job.retry(), hasTag, await queue.fates(ref), await job.retry()]).toEqual([true, true, ["ready"], false]);
});

test("a retry waits for the tag of a dead letter that is being stored", async () => {
  const lookups = [{ state: "dead" }, { state: "dead", deadAt: 1, retryTag: "dead-1" }];
  const queries: string[] = [];
  const send = async (url) => {
    if (!url.includes("/retry")) return Response.json({ ref: "q-0-0-5", ...lookups.shift() });
    queries.push(new URL(url).search);
    return Response.json({ changed: false });
  };
  await new PicoClient({ url: "http://127.0.0.1:1", seams: { fetch: send } }).queue("jobs").job("q-0-0-5").retry();
  expect(queries).toEqual(["?tag=dead-1"]);
});

test("a retry that arrives after the job has reached its next sleep changes nothing", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post();
  await startSleeping(queue, "first");
  const job = jobWith(queue, ref, async (send) => {
    await queue.call("POST", `/messages/${ref}/retry`);
    await startSleeping(queue, "second");
    return send();
  });
  expect(await job.retry()).toBe(false);
  expect(await job.describe()).toMatchObject({ state: "delayed", wait: { name: "second" } });
});

test("the tags in the lists of jobs outlast a restart, and each works once", async () => {
  await using cluster = new PayloadCluster();
  const before = await JobRequests.create(cluster);
  await before.post();
  await before.rejectAll();
  await before.post();
  await startSleeping(before, "first");
  await before.post({ delayMs: DAY_MS });
  const list = async (state) => (await before.call("GET", `/messages?state=${state}`)).messages;
  const jobs = [...(await list("dead")), ...(await list("delayed"))];
  const queue = await before.restart();
  const retry = async ({ ref, retryTag }) => (await queue.call("POST", `/messages/${ref}/retry?tag=${retryTag}`)).changed;
  expect(await Promise.all(jobs.map(retry))).toEqual([true, true, true]);
  await cluster.clock.advance(5);
  await queue.rejectAll();
  expect(await Promise.all(jobs.map(retry))).toEqual([false, false, false]);
});
