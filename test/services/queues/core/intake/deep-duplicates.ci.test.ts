/** Duplicates that lie deeper in the backlog than a queue reads ahead, when the job that they repeat gives up its id or its name. */
import { describe, expect, test } from "bun:test";
import { QUEUE_LOOKAHEAD } from "../../../../../src/wire/queue-settings.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { bodiesOf, receiptsOf } from "../../queue-requests.ts";
import { deadJob, kill, rerun } from "../../recovery/dead-jobs.ts";

async function addBacklog(queue) {
  for (let count = 0; count < QUEUE_LOOKAHEAD + 2000; count += 1000) await queue.sendAll(Array(1000).fill("backlog"));
}

/** Finishes all jobs, and returns the bodies of those that are not the backlog. */
async function drain(queue) {
  const bodies = [];
  for (let messages = await queue.receive({ max: 1000 }); messages.length > 0; ) {
    bodies.push(...bodiesOf(messages).filter((body) => body !== "backlog"));
    messages = await queue.receive({ max: 1000, ack: receiptsOf(messages) });
  }
  return bodies;
}

describe.each([{ id: "a" }, { unique: "a" }])("with %j", (option) => {
  test.each(["before", "behind"])("a cancel of a job %s the backlog lets only the corrected job run", async (place) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    if (place === "behind") await addBacklog(queue);
    const first = await queue.post({ ...option, body: "first" });
    if (place === "before") await addBacklog(queue);
    const duplicate = await queue.post({ ...option, body: "duplicate" });
    expect(await queue.cancel(first)).toMatchObject({ changed: true });
    expect(await queue.job(duplicate)).toMatchObject({ outcome: "duplicate", duplicateOf: first });
    await queue.post({ ...option, body: "corrected" });
    expect(await drain(await queue.restart())).toEqual(["corrected"]);
  });
});

test("a cancel of a duplicate or of an invalid job drops no job that would run", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { deduplicationMs: 10_000 });
  await queue.post({ id: "a", body: "first" });
  await queue.ackAll();
  await addBacklog(queue);
  await cluster.clock.advance(6000);
  const duplicate = await queue.post({ id: "a", body: "duplicate" });
  await cluster.clock.advance(6000);
  await queue.post({ id: "a", body: "after the window" });
  const invalid = await queue.post({ id: "b", headers: [{ name: "pico-deliver-at", value: "soon" }] });
  await queue.cancel(duplicate);
  await queue.cancel(invalid);
  await queue.post({ id: "b", body: "corrected" });
  expect(await drain(queue)).toEqual(["after the window", "corrected"]);
});

test("a job that was sent while its original waited is a duplicate, however late it is read", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { deduplicationMs: 10_000 });
  await queue.post({ id: "a", body: "first" });
  await addBacklog(queue);
  await cluster.skip(60_000);
  await queue.post({ id: "a", body: "duplicate" });
  const first = await queue.receiveOne();
  await queue.settle({ ack: [first.receipt] });
  await cluster.skip(60_000);
  await cluster.clock.advance(25_000);
  expect([first.body, await drain(queue)]).toEqual(["first", []]);
});

test.each(["has read", "has not read"])("a cancel of a replacement that the queue %s does not let its duplicate run", async (progress) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { deduplicationMs: 1000 });
  const dead = await deadJob(queue, [], { id: "a" });
  if (progress === "has not read") await addBacklog(queue);
  await rerun(queue, dead.ref);
  if (progress === "has read") await addBacklog(queue);
  await cluster.skip(60_000);
  await queue.post({ id: "a", body: "duplicate" });
  await queue.cancel(dead.ref);
  await queue.post({ id: "a", body: "corrected" });
  expect(await drain(queue)).toEqual(["corrected"]);
});

test("a job whose redrive the queue has yet to read keeps its id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { deduplicationMs: 1000 });
  await addBacklog(queue);
  const dead = await queue.post({ id: "a", body: "redriven" });
  while ((await queue.describe()).ready > 0) await queue.rejectAll();
  await cluster.skip(60_000);
  await queue.call("POST", "/redrive");
  await queue.post({ id: "a", body: "duplicate" });
  expect(await queue.refOf("a")).toBe(dead);
  expect(await drain(queue)).toEqual(["redriven"]);
});

test.each(["cancel", "purge"])("a %s of a dead letter does not let its duplicate run", async (action) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const first = await queue.post({ id: "a", body: "first" });
  const running = await queue.receiveOne();
  await addBacklog(queue);
  await queue.post({ id: "a", body: "duplicate" });
  await cluster.clock.advance(10);
  await kill(queue, running);
  await (action === "cancel" ? queue.cancel(first) : queue.call("POST", "/purge", { dead: true }));
  await queue.post({ id: "a", body: "corrected" });
  expect(await drain(queue)).toEqual(["corrected"]);
});

test("a cancel drops the duplicates by the times of their creation, and none that follows another original with the id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { deduplicationMs: 10_000 });
  const post = (body, createdAtMs) => {
    const headers = [
      { name: "pico-message-id", value: "a" },
      { name: "pico-created-at", value: String(createdAtMs) },
    ];
    return queue.post({ headers, body });
  };
  const sentAtMs = cluster.clock.nowMs();
  const first = await post("first", sentAtMs);
  await queue.ackAll();
  await addBacklog(queue);
  await cluster.clock.advance(21_000);
  const duplicate = await post("duplicate", sentAtMs + 9000);
  const second = await post("after the window", sentAtMs + 20_000);
  const late = await post("out of order", sentAtMs + 1000);
  await queue.cancel(first);
  expect(await drain(queue)).toEqual(["after the window"]);
  expect([await queue.job(duplicate), await queue.job(late)]).toMatchObject([{ duplicateOf: first }, { duplicateOf: second }]);
});

describe.each(["retry", "move", "rerun"])("a %s of a dead job", (action) => {
  test("is rejected while an unread job has taken the id over, and runs once that has ended", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster, { deduplicationMs: 10_000, leaseMs: 3_600_000 });
    if (action === "move") await new JobRequests(cluster, queue.node, "letters").call("PUT", "", { source: "/jobs/dead", trim: true });
    const dead = await deadJob(queue, [], { id: "a", body: "old" });
    await cluster.skip(20_000);
    await addBacklog(queue);
    const successor = await queue.post({ id: "a", body: "new" });
    await queue.post({ id: "a", body: "repeat of new" });
    await cluster.skip(1000);
    const bringBack = () => (action === "rerun" ? rerun(queue, dead.ref) : queue.call("POST", `/messages/${dead.ref}/retry`));
    await expect(bringBack()).rejects.toThrow(`the unfinished job ${successor} has its id`);
    queue = await queue.restart();
    expect([await queue.refOf("a"), await drain(queue)]).toEqual([successor, ["new"]]);
    await bringBack();
    expect(await drain(queue)).toEqual(["old"]);
  });
});

test.each(["read", "unread"])("a cancel of a job that is %s also drops an unread duplicate in another partition", async (stage) => {
  await using cluster = new PayloadCluster();
  const queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create("/jobs", { "pico-partitions": "2" });
  await queue.call("PUT", "", {});
  const append = async (partition, records) =>
    expect((await queue.node.appendBatch(`/jobs?partition=${partition}`, records)).ok).toBe(true);
  const headers = [{ name: "pico-message-id", value: "a" }];
  const addBacklogTo = async (partition) => {
    for (let count = 0; count < QUEUE_LOOKAHEAD + 2000; count += 1000) await append(partition, Array(1000).fill({ body: "backlog" }));
  };
  if (stage === "unread") await addBacklogTo(0);
  await append(0, [{ body: "first", headers }]);
  await queue.describe();
  const first = await queue.refOf("a");
  await addBacklogTo(1);
  await append(1, [{ body: "duplicate", headers }]);
  await queue.cancel(first);
  await append(1, [{ body: "corrected", headers }]);
  expect(await drain(queue)).toEqual(["corrected"]);
});

test("a cancel of a job that has succeeded drops its unread duplicate before it frees the id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const first = await queue.post({ id: "a", body: "first" });
  await queue.ackAll();
  await addBacklog(queue);
  await queue.post({ id: "a", body: "duplicate" });
  await queue.cancel(first);
  await queue.post({ id: "a", body: "next" });
  expect(await drain(await queue.restart())).toEqual(["next"]);
});
