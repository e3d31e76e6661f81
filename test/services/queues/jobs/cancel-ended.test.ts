/** A cancel that comes too late still frees the job's id, so that the job can be sent again. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { deadJob, rerun } from "../recovery/dead-jobs.ts";

const TOO_LATE = { changed: false, previousState: "done" };

test.each(["acknowledged", "only reported"])("a cancel frees the id of a job whose success is %s, and spares its result", async (stage) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster);
  const ref = await queue.post({ id: "a", output: true });
  const { receipt } = await queue.receiveOne();
  await queue.call("POST", `/messages/${ref}/output`, { receipt, result: "paid" });
  if (stage === "acknowledged") await queue.settle({ ack: [receipt] });
  expect(await queue.cancel(ref)).toEqual(TOO_LATE);
  queue = await queue.restart();
  expect(await queue.refOf("a")).toBeNull();
  const next = await queue.post({ id: "a" });
  expect(await queue.fates(ref, next)).toEqual(["succeeded", "ready"]);
  expect((await queue.call("GET", `/messages/${ref}/output?waitMs=0`)).end).toMatchObject({ type: "result", value: "paid" });
});

test("a repeated cancel, a cancel of a duplicate and a conditional cancel leave the id taken", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const first = await queue.post({ id: "a" });
  await queue.ackAll();
  await queue.cancel(first);
  const second = await queue.post({ id: "a" });
  await queue.ackAll();
  const duplicate = await queue.post({ id: "a" });
  await queue.cancel(first);
  await queue.cancel(duplicate);
  expect(await queue.call("POST", `/messages/${second}/cancel?state=ready`)).toEqual(TOO_LATE);
  expect([await queue.refOf("a"), await queue.fates(await queue.post({ id: "a" }))]).toEqual([second, ["duplicate"]]);
});

test("a cancel frees the id of a job whose rerun has succeeded", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const { ref } = await deadJob(queue, [], { id: "a" });
  await rerun(queue, ref);
  await queue.ackAll();
  expect(await queue.cancel(ref)).toEqual(TOO_LATE);
  expect(await queue.fates(await queue.post({ id: "a" }))).toEqual(["ready"]);
});

test("a cancel frees the id of a dead job whose letter is gone", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const { ref } = await deadJob(queue, [], { id: "a" });
  await queue.node.trim("/jobs/dead", 1);
  expect(await queue.cancel(ref)).toEqual(TOO_LATE);
  expect(await queue.fates(await queue.post({ id: "a" }))).toEqual(["ready"]);
});

test("a cancel frees an id whose window counts from the send", async () => {
  await using cluster = new PayloadCluster();
  const queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create("/jobs", { "pico-compact": "true" });
  await queue.call("PUT", "", {});
  const ref = await queue.post({ id: "a", key: "k" });
  await queue.ackAll();
  await queue.cancel(ref);
  expect(await queue.fates(await queue.post({ id: "a", key: "k" }))).toEqual(["ready"]);
});
