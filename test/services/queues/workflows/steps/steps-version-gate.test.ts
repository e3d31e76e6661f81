/** A job whose steps have failures goes only to a worker that says it can replay them. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import type { JobRequests } from "../../job-requests.ts";
import { failure, fillSteps, leasedJob, NEW_WORKER, storeAll } from "./failing-jobs.ts";

const REFUNDED = [failure("failed", 1), { type: "step", name: "refund", seen: 1, used: 1 }];

async function receiveFromMany(queue: JobRequests, members: object) {
  const body = JSON.stringify({ queues: ["jobs"], max: 10, ...members });
  return (await (await fetch(`${queue.node.url}/_sys/receive`, { method: "POST", body })).json()).messages;
}

async function refundedJob(cluster: PayloadCluster, settings = {}) {
  const { queue, job } = await leasedJob(cluster, { attemptsMax: 1, ...settings });
  await storeAll(queue, job, REFUNDED);
  await queue.settle({ release: [job.receipt] });
  return { queue, ref: job.ref };
}

test.each([
  ["one queue", (queue, members) => queue.receive(members)],
  ["many queues", receiveFromMany],
])("an older worker of %s gets the other jobs, and this one waits with its reason and all its attempts", async (_way, receive) => {
  await using cluster = new PayloadCluster();
  const { queue: first, ref } = await refundedJob(cluster);
  const queue = await first.restart();
  const other = await queue.post();
  expect(await receive(queue, {})).toMatchObject([{ ref: other }]);
  for (let count = 0; count < 3; count++) {
    expect(await queue.job(ref)).toMatchObject({
      state: "delayed",
      attempts: 0,
      error: expect.stringContaining("waits for a newer worker"),
    });
    await cluster.clock.advance(1000);
    expect(await receive(queue, {})).toEqual([]);
  }
  await cluster.clock.advance(1000);
  expect(await receive(queue, NEW_WORKER)).toMatchObject([{ ref, attempt: 1 }]);
  expect((await queue.job(ref)).error ?? null).toBeNull();
});

test("an older worker gets a job whose steps have no failure", async () => {
  await using cluster = new PayloadCluster();
  const { queue, job } = await leasedJob(cluster);
  await storeAll(queue, job, [{ type: "step", name: "charge", seen: 0, used: 0 }]);
  expect(await queue.receive({ release: [job.receipt] })).toMatchObject([{ ref: job.ref }]);
});

test.each([
  [1000, 1],
  [1001, 0],
])("a worker of version 2 that asks for a job with %i records gets %i", async (recordCount, jobCount) => {
  await using cluster = new PayloadCluster();
  const { queue, job } = await leasedJob(cluster);
  await fillSteps(queue, job, 0, recordCount);
  expect(await queue.receive({ release: [job.receipt], stepsVersion: 2 })).toHaveLength(jobCount);
});

test("an older worker does not get the job with its own settlement, nor the later jobs of its key", async () => {
  await using cluster = new PayloadCluster();
  const { queue, job: plain } = await leasedJob(cluster, { ordered: true });
  await queue.post({ key: "a" });
  await queue.post({ key: "a" });
  const job = await queue.receiveOne();
  await storeAll(queue, job, [failure("retry", 1)]);
  expect(await queue.receive({ ack: [plain.receipt], release: [job.receipt] })).toEqual([]);
  await cluster.clock.advance(1000);
  expect(await queue.receive(NEW_WORKER)).toMatchObject([{ ref: job.ref }]);
});

test.each([
  ["a redrive", {}, (queue) => queue.call("POST", "/redrive", {})],
  ["a redrive from a dead-letter queue", { deadLetters: "/letters" }, (queue) => queue.call("POST", "/redrive", {})],
  ["a rerun", {}, (queue, ref) => queue.call("POST", `/messages/${ref}/rerun`, { from: "refund" })],
])("an older worker does not get the job after %s", async (_way, settings, revive) => {
  await using cluster = new PayloadCluster();
  const { queue, ref } = await refundedJob(cluster, settings);
  if (settings.deadLetters !== undefined) await fetch(`${queue.node.url}/_sys/queues/letters`, { method: "PUT", body: "{}" });
  await queue.settle({ reject: [{ receipt: (await queue.receiveOne(NEW_WORKER)).receipt, error: "bad" }] });
  await queue.dead();
  await revive(queue, ref);
  expect(await queue.receive()).toEqual([]);
  await cluster.clock.advance(1000);
  expect(await queue.receive(NEW_WORKER)).toHaveLength(1);
});

test("many such jobs return at a bounded rate", async () => {
  await using cluster = new PayloadCluster();
  const { queue, job: first } = await leasedJob(cluster);
  await queue.sendAll(Array(49).fill("a"));
  const jobs = [first, ...(await queue.receive())];
  await Promise.all(jobs.map((job) => storeAll(queue, job, REFUNDED)));
  expect(await queue.receive({ release: jobs.map(({ receipt }) => receipt) })).toEqual([]);
  const timesMs = (await queue.call("GET", "/messages?state=delayed&limit=100")).messages.map(({ dueAt }) => dueAt);
  expect(Math.max(...timesMs) - Math.min(...timesMs)).toBe(2 * 49);
});
