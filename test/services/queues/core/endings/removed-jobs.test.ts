/** Jobs whose records a trim, a delete or the retention removes before they are finished. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { bodiesOf, QueueRequests, receiptsOf } from "../../queue-requests.ts";

const DAY_MS = 86_400_000;

type Removal = (queue: QueueRequests, stream: string, count: number) => Promise<unknown>;

const REMOVALS: [string, Removal][] = [
  ["a trim", (queue, stream, count) => queue.node.trim(stream, count)],
  ["a delete", (queue, stream) => queue.node.delete(stream).then(() => queue.node.create(stream))],
];

test.each(REMOVALS)("%s frees the ids of the lost jobs, but not of those that have run", async (_, remove) => {
  await using cluster = new PayloadCluster();
  let queue = await QueueRequests.create(cluster, { trim: false });
  await queue.send("finished", { "pico-message-id": "finished" });
  await queue.settle({ ack: receiptsOf(await queue.receive()) });
  await queue.send("ready", { "pico-message-id": "ready" });
  await queue.send("delayed", { "pico-message-id": "delayed", "pico-delay-ms": String(DAY_MS) });
  await queue.describe();

  await remove(queue, "/jobs", 3);
  expect(await queue.describe()).toMatchObject({ lost: 2 });
  queue = await queue.restart();
  for (const id of ["finished", "ready", "delayed"]) await queue.send(id, { "pico-message-id": id });

  expect(bodiesOf(await queue.receive())).toEqual(["ready", "delayed"]);
});

test("a lost job does not free the id of one that had its offset in an earlier source", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster, { trim: false });
  await queue.send("finished", { "pico-message-id": "finished" });
  await queue.settle({ ack: receiptsOf(await queue.receive()) });
  await queue.node.delete("/jobs");
  await cluster.clock.advance(1000);
  await queue.node.create("/jobs");
  await queue.send("lost");
  await queue.describe();

  await queue.node.trim("/jobs", 1);
  expect(await queue.describe()).toMatchObject({ lost: 1 });
  await queue.send("duplicate", { "pico-message-id": "finished" });

  expect(await queue.receive()).toEqual([]);
});

async function makeDeadLetters(queue: QueueRequests, bodies: readonly string[]): Promise<void> {
  await queue.sendAll(bodies);
  await queue.settle({ reject: receiptsOf(await queue.receive()).map((receipt) => ({ receipt })) });
  expect(await queue.dead()).toHaveLength(bodies.length);
}

test.each(REMOVALS)("%s of redriven dead letters that the queue has not read counts them as lost", async (_, remove) => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  await makeDeadLetters(queue, ["a", "b", "c"]);
  await queue.call("POST", "/redrive");

  await remove(queue, "/jobs/dead", 3);

  expect(await queue.describe()).toMatchObject({ ready: 0, dead: 0, lost: 3 });
});

test("dead letters that are trimmed between two redrives do not count as lost", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  await makeDeadLetters(queue, ["first"]);
  await queue.call("POST", "/redrive");
  await queue.settle({ ack: receiptsOf(await queue.receive()) });
  await makeDeadLetters(queue, ["trimmed", "redriven"]);

  await queue.node.trim("/jobs/dead", 2);
  await queue.call("POST", "/redrive");

  expect(bodiesOf(await queue.receive())).toEqual(["redriven"]);
  expect(await queue.describe()).toMatchObject({ lost: 0 });
});

test("a job that the source's retention would remove before it is due becomes a dead letter that says so", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  const body = JSON.stringify({ retentionMs: 4 * DAY_MS });
  const headers = { "content-type": "application/json" };
  expect((await fetch(`${queue.node.url}/_streams/jobs`, { method: "PATCH", headers, body })).status).toBe(200);

  await queue.send("in time", { "pico-delay-ms": String(3 * DAY_MS) });
  const tooLate = { "pico-delay-ms": String(10 * DAY_MS), "pico-message-id": "late" };
  await queue.send("too late", tooLate);

  expect(await queue.describe()).toMatchObject({ delayed: 1, dead: 1 });
  expect(await queue.dead()).toMatchObject([{ body: "too late", error: expect.stringContaining(`retention of ${4 * DAY_MS} ms`) }]);

  await fetch(`${queue.node.url}/_streams/jobs`, { method: "PATCH", headers, body: JSON.stringify({ retentionMs: null }) });
  await queue.call("DELETE", `/messages/${(await queue.dead())[0].ref}`);
  await queue.send("sent again, as the error says", tooLate);
  expect(await queue.describe()).toMatchObject({ delayed: 2 });
});

test("in a queue that was created through SQS, a worker of our own protocol can finish a job that outlasts its retention", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster, { ordered: true, leaseMs: 600_000, labels: { "sqs:MessageRetentionPeriod": "60" } });
  const headers = { "content-type": "application/json" };
  await fetch(`${queue.node.url}/_streams/jobs`, { method: "PATCH", headers, body: JSON.stringify({ retentionMs: 60_000 }) });
  await queue.send("expires", { "pico-key": "group" });
  const { receipt } = await queue.receiveOne();
  await cluster.clock.advance(50_000);
  await queue.send("next", { "pico-key": "group" });
  expect(await queue.describe()).toMatchObject({ leased: 1, blocked: 1 });

  await cluster.clock.advance(30_000);
  expect((await fetch(`${queue.node.url}/jobs`, { method: "HEAD" })).headers.get("pico-start-seq")).toBe("1");
  expect(await queue.receive()).toEqual([]);
  expect(await queue.settle({ extend: [{ receipt, leaseMs: 600_000 }] })).toEqual([]);
  expect(await queue.settle({ ack: [receipt] })).toEqual([]);
  expect(await queue.describe()).toMatchObject({ leased: 0, blocked: 0, ready: 1, lost: 0 });
});
