/** A wait with `takesAny` gets its message as it would get a signal, without an offer. */
import { expect, test } from "bun:test";
import { eventually } from "../../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { BACKLOG, TakerRequests } from "../../core/intake/taker-requests.ts";

async function waitingJob(cluster: PayloadCluster) {
  const queue = await TakerRequests.create(cluster);
  const taker = await queue.start();
  await taker.beginWait(HOUR_MS, { takesAny: true });
  return { queue, taker };
}

test("a listening job gets the message as a record, and the next one stays", async () => {
  await using cluster = new PayloadCluster();
  const { queue, taker } = await waitingJob(cluster);
  const listening = taker.listen(10_000);
  const refs = [await queue.message(1), await queue.message(2)];
  const response = await cluster.during(listening);
  expect(response.steps.map(JSON.parse)).toMatchObject([{ type: "signal", value: 1, took: refs[0] }]);
  expect(response.offer).toBeUndefined();
  expect(await (await queue.restart()).fates(...refs)).toEqual(["taken", "ready"]);
});

test.each([0, BACKLOG])("behind %d jobs, a message and its take share one write, before which nothing is shown", async (count) => {
  await using cluster = new PayloadCluster();
  const { queue, taker } = await waitingJob(cluster);
  await queue.flood(count);
  // The first take reads the taker's key.
  await queue.message(1);
  await queue.pause();
  await taker.exchange();
  await taker.beginWait(HOUR_MS, { takesAny: true });
  let response = null;
  void taker.listen(10_000).then((news) => (response = news));
  await queue.pause();
  const writes = [];
  cluster.store.onCreate = () => new Promise((resolve) => writes.push(resolve));
  const sending = queue.message(2);
  await eventually("the write has begun", () => writes.length > 0);
  await queue.pause(10);
  expect(response).toBeNull();
  writes[0]();
  const ref = await sending;
  await queue.pause(10);
  expect(response.steps.map(JSON.parse)).toMatchObject([{ type: "signal", value: 2, took: ref }]);
});

test("a job whose worker has not seen the message does not fall asleep", async () => {
  await using cluster = new PayloadCluster();
  const { queue, taker } = await waitingJob(cluster);
  const ref = await queue.message(1);
  await queue.pause();
  expect(await queue.fates(ref)).toEqual(["taken"]);
  taker.queue = await queue.restart();
  await taker.sleep();
  await taker.resume();
});

test("a sleeping job is delivered with its message", async () => {
  await using cluster = new PayloadCluster();
  const { queue, taker } = await waitingJob(cluster);
  await taker.sleep();
  // The first take reads the taker's key.
  await queue.message(1);
  await queue.pause();
  await taker.resume();
  await taker.exchange();
  await taker.beginWait(HOUR_MS, { takesAny: true });
  await taker.listen(0);
  await taker.sleep();
  const receiving = queue.receive({ waitMs: 10_000 });
  await eventually("the receive waits", () => queue.node.core.coordinators.all()[0].core.receivers.size > 0);
  const ref = await queue.message(2);
  const [job] = await cluster.during(receiving);
  expect(job.steps.steps.at(-1)).toMatchObject({ type: "signal", value: 2, took: ref });
});

test("the message of a sleeping job is not taken until a worker that can replay it gets that job", async () => {
  await using cluster = new PayloadCluster();
  const { queue, taker } = await waitingJob(cluster);
  await taker.sleep();
  const ref = await queue.message(1);
  await queue.pause();
  expect(await queue.receive({ stepsVersion: 2 })).toEqual([]);
  expect(await queue.fates(ref)).toEqual(["ready"]);
  await queue.cancel(taker.job.ref);
  expect(await queue.refsReceived()).toEqual([ref]);
});

test("a message that comes during a later lease is only offered, because that handler may not reach the wait", async () => {
  await using cluster = new PayloadCluster();
  const { queue, taker } = await waitingJob(cluster);
  const [job] = await queue.receive({ release: [taker.job.receipt] });
  expect(job.mayHaveMessages).toBe(true);
  const ref = await queue.message(1);
  await queue.pause();
  expect(await queue.fates(ref)).toEqual(["ready"]);
});

test("a job that is not a message is left alone, and a restart falls back to an offer", async () => {
  await using cluster = new PayloadCluster();
  const { queue: first, taker } = await waitingJob(cluster);
  const blocker = await first.message("not JSON");
  await first.message(2);
  await first.pause();
  expect(await first.fates(blocker)).toEqual(["ready"]);
  taker.queue = await first.restart();
  await taker.queue.cancel(blocker);
  expect(await taker.take()).toBe(2);
});

test("takesAny needs forNext", async () => {
  await using cluster = new PayloadCluster();
  const queue = await TakerRequests.create(cluster);
  const { ref, receipt } = (await queue.start()).job;
  const step = { type: "wait", name: "approval", ms: 1000, takesAny: true };
  expect(await queue.errorOf("POST", `/messages/${ref}/steps`, { receipt, from: 0, step })).toMatch(/^400 .*has takesAny; leave it out/);
});
