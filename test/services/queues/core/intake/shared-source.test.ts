/** Two queues share a source. A job that is appended for one of them runs only there. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../../../src/client/index.ts";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../../src/wire/queue-settings.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { bodiesOf } from "../../queue-requests.ts";

async function createQueue({ cluster, node }: JobRequests, name: string, settings: object = {}): Promise<JobRequests> {
  const queue = new JobRequests(cluster, node, name);
  await queue.call("PUT", "", settings);
  return queue;
}

/** Returns a job of another queue, as the header with which its children name it. */
async function parentHeaders(queue: JobRequests) {
  const ref = await (await createQueue(queue, "parents")).post();
  return [{ name: "pico-parent", value: ref }];
}

/** The other queue is created last, and reads the source from its start. */
async function expectOnlyIn(queue: JobRequests, body: string): Promise<void> {
  await queue.post({ body: "plain" });
  const other = await createQueue(queue, "other", { source: "/jobs" });
  expect(bodiesOf((await other.call("GET", "/messages?state=ready")).messages)).toEqual(["plain"]);
  expect(bodiesOf(await other.receive())).toEqual(["plain"]);
  const received = await queue.receive();
  expect(bodiesOf(received)).toEqual([body, "plain"]);
  expect(received[0].headers.map(({ name }) => name)).not.toContain("pico-queue");
}

test("a child that is sent to the queue's own route", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.post({ body: "child", headers: await parentHeaders(queue) });
  await expectOnlyIn(queue, "child");
});

test.each([
  ["stream", {}],
  ["topic", { "pico-partitions": "1" }],
])("a child that a client appends to a %s", async (_kind, headers) => {
  await using cluster = new PayloadCluster();
  const queue = new JobRequests(cluster, await cluster.start());
  await fetch(`${queue.node.url}/jobs`, { method: "PUT", headers });
  await queue.call("PUT", "", { source: "/jobs" });
  const records = [{ body: "child", headers: await parentHeaders(queue) }];
  expect((await queue.node.appendBatch("/jobs?queue=jobs", records)).ok).toBe(true);
  await expectOnlyIn(queue, "child");
});

test("the job of a schedule", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.call("PUT", "/schedules/often", { everyMs: 10_000, body: "tick" });
  await cluster.clock.advance(10_000);
  await queue.fetch("DELETE", "/schedules/often");
  await expectOnlyIn(queue, "tick");
});

test("the job of a schedule that is run by hand", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.call("PUT", "/schedules/hourly", { everyMs: 3_600_000, body: "tick" });
  await queue.call("POST", "/schedules/hourly/run", {});
  await expectOnlyIn(queue, "tick");
});

test("a job that a redrive moves out of a dead-letter queue", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } });
  await createQueue(queue, "failed");
  await queue.post({ body: "moved" });
  await queue.settle({ reject: [{ receipt: (await queue.receiveOne()).receipt }] });
  await new PicoClient({ url: queue.node.url }).stream("/jobs").trim(1);
  await queue.call("POST", "/redrive");
  await expectOnlyIn(queue, "moved");
});

test("another queue does not find such a job by its id, and runs a job of its own with that id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const other = await createQueue(queue, "other", { source: "/jobs" });
  await queue.post({ body: "child", id: "order-7", headers: await parentHeaders(queue) });
  const ref = await other.post({ body: "plain", id: "order-7" });
  const job = new PicoClient({ url: queue.node.url }).queue("other").job({ id: "order-7" });
  expect(await job.describe()).toMatchObject({ state: "ready", ref });
  expect(bodiesOf(await other.receive())).toEqual(["plain"]);
});

test("no other queue runs such a job after its own queue has been deleted", async () => {
  await using cluster = new PayloadCluster();
  const other = await JobRequests.create(cluster);
  const queue = await createQueue(other, "retired", { source: "/jobs" });
  await queue.post({ body: "child", headers: await parentHeaders(queue) });
  await queue.post({ body: "plain" });
  await queue.fetch("DELETE", "");
  expect(bodiesOf(await other.receive())).toEqual(["plain"]);
});

test("a job that has been copied from another stream runs like any other", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.post({ body: "copy", headers: [{ name: "pico-queue", value: '["/jobs-old","other"]' }] });
  expect(bodiesOf(await queue.receive())).toEqual(["copy"]);
});
