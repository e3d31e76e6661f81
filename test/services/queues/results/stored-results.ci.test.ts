/** A job whose result is stored has succeeded, even if its worker never acknowledges it. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

const ENDS = [
  ["its last lease expires", (queue) => queue.cluster.clock.advance(30_000)],
  ["it is rejected", (queue, { receipt }) => queue.settle({ reject: [{ receipt }] })],
  ["it is cancelled", (queue, { ref }) => queue.cancel(ref)],
];

async function storeResult(queue) {
  const message = await queue.receiveOne();
  await queue.call("POST", `/messages/${message.ref}/output`, { receipt: message.receipt, result: 7 });
  return message;
}

async function expectSuccess(queue, ref) {
  expect(await queue.describe()).toMatchObject({ dead: 0, ready: 0, leased: 0, succeeded: 1 });
  expect([await queue.fates(ref), await queue.dead()]).toEqual([["succeeded"], []]);
  expect((await queue.call("GET", `/messages/${ref}/output`)).end).toEqual({ type: "result", value: 7 });
}

test.each([...ENDS, ["the queue is purged", (queue) => queue.call("POST", "/purge")]])("if %s", async (_how, end) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { attemptsMax: 1, leaseMs: 20_000 });
  await queue.post({ output: true });
  const message = await storeResult(queue);
  await end(queue, message);
  await expectSuccess(queue, message.ref);
});

test.each(ENDS)("if the node crashes, and then %s", async (_how, end) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, { attemptsMax: 1, leaseMs: 20_000 });
  await queue.call("PUT", "/schedules/nightly", { everyMs: 100_000, body: "a", headers: [{ name: "pico-output", value: "true" }] });
  await cluster.clock.advance(100_000);
  const message = await storeResult(queue);
  queue = await queue.restart();
  await end(queue, message);
  await expectSuccess(queue, message.ref);
  expect((await queue.call("GET", "/schedules/nightly")).lastRun).toMatchObject({ outcome: "succeeded" });
});

test("a cancel of such a job changes nothing, but frees its id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post({ output: true, id: "a" });
  await storeResult(queue);
  expect(await queue.cancel(ref)).toEqual({ changed: false, previousState: "done" });
  expect(await queue.fates(await queue.post({ id: "a" }))).toEqual(["ready"]);
});

test("it does not run again after a release, although that is its first attempt again", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post({ output: true });
  await queue.settle({ release: [(await storeResult(queue)).receipt] });
  const plain = await queue.post();
  const stop = new AbortController();
  const handled = [];
  const handler = (message) => {
    handled.push(message.ref);
    if (message.ref === plain) stop.abort();
  };
  await new PicoClient({ url: queue.node.url }).queue("jobs").work(handler, { signal: stop.signal });
  expect([handled, await queue.fates(ref)]).toEqual([[plain], ["succeeded"]]);
});

test.each([
  ["a stream", "loaded"],
  ["a stream", "not loaded"],
  ["a topic", "loaded"],
  ["a topic", "not loaded"],
])("if the node crashes, and then its source, %s, is deleted while the queue is %s", async (source, moment) => {
  await using cluster = new PayloadCluster();
  let queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create("/jobs", source === "a topic" ? { "pico-partitions": "4" } : {});
  await queue.call("PUT", "", {});
  for (const key of "abcdef") await queue.post({ key, output: true });
  const finished = [await storeResult(queue), await storeResult(queue), await storeResult(queue)];
  for (const { ref } of await queue.receive({ max: 2 })) await queue.openOutput(ref);
  await queue.describe();
  queue = await queue.restart();
  if (moment === "loaded") await queue.describe();
  await queue.node.delete("/jobs");
  expect(await queue.describe()).toMatchObject({ succeeded: 3, lost: 3, dead: 0, leased: 0 });
  expect(await queue.fates(...finished.map(({ ref }) => ref))).toEqual(["succeeded", "succeeded", "succeeded"]);
});
