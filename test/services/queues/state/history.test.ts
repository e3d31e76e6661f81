/** What a queue remembers of the jobs that did not succeed. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

test("each outcome keeps its own latest jobs, and the list merges them in order", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { historyMax: 2, keepFinishedMs: 0 });
  const cancelled = await queue.post();
  await queue.cancel(cancelled);
  const later = [];
  for (const id of ["a", "a", "b", "b", "c", "c"]) {
    later.push(await queue.post({ id }));
    await queue.ackAll();
  }
  const check = async (each) => {
    expect(await each.fates(cancelled, ...later)).toEqual([
      "cancelled",
      "done",
      "done",
      "succeeded",
      "duplicate",
      "succeeded",
      "duplicate",
    ]);
    expect(await each.history(2)).toEqual([cancelled, ...later.slice(2)].reverse());
  };
  await check(queue);
  await check(await queue.restart());
});

function whichAreLost(queue, refs) {
  const client = new PicoClient({ url: queue.node.url }).queue("jobs");
  return Promise.all(refs.map(async (ref) => (await client.job(ref).describe()).lost === true));
}

test("a trim marks the ready, delayed and unread jobs as lost, and none that has succeeded", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, { historyMax: 3 });
  const delayed = await queue.post({ delayMs: 3_600_000 });
  const succeeded = await queue.post();
  await queue.ackAll();
  const ready = await queue.post();
  await queue.describe();
  const unread = await queue.post();
  await queue.node.trim("/jobs", 4);
  await queue.sendAll(["a", "b", "c", "d"]);
  await queue.ackAll();
  expect(await queue.job(unread)).toEqual({ ref: unread, state: "done", lost: true });
  queue = await queue.restart();
  expect(await whichAreLost(queue, [delayed, succeeded, ready, unread])).toEqual([true, false, true, true]);
});

test("a loss is not applied to the jobs that have the same offsets in an earlier or a later source", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { historyMax: 1 });
  const refs = [];
  for (const isLost of [false, true, false]) {
    refs.push(await queue.post());
    await queue.post();
    await (isLost ? queue.node.trim("/jobs", 2).then(() => queue.describe()) : queue.ackAll());
    await cluster.clock.advance(100);
    await queue.node.delete("/jobs");
    if (refs.length < 3) await queue.node.create("/jobs");
  }
  expect(await whichAreLost(queue, refs)).toEqual([false, true, false]);
});

test("a job of a source that was deleted after a crash shows as lost, even once a new source has its offset", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster);
  const ref = await queue.post();
  await queue.describe();
  queue = await queue.restart();
  await queue.node.delete("/jobs");
  await cluster.clock.advance(100);
  await queue.node.create("/jobs");
  expect(await whichAreLost(queue, [ref, await queue.post()])).toEqual([true, false]);
});
