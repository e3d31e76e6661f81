/** How jobs have ended: the history, the totals and a schedule's last run. */
import { describe, expect, test } from "bun:test";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { receiptsOf } from "../../queue-requests.ts";

test("each kind of end has its outcome, before and after a crash", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, { backoffMs: 0 });
  const discarded = await queue.post();
  const dead = await queue.post();
  await queue.rejectAll();
  const succeeded = await queue.post({ id: "a" });
  const duplicate = await queue.post({ id: "a" });
  await queue.settle({ retry: [{ receipt: (await queue.receiveOne()).receipt }] });
  const { receipt } = await queue.receiveOne();
  // The origin of a job is stored with its lease.
  queue = await queue.restart();
  await queue.settle({ ack: [receipt] });
  const endedAt = cluster.clock.nowMs();
  const cancelled = await queue.post({ delayMs: HOUR_MS });
  await queue.cancel(cancelled);
  await queue.cancel(discarded);
  const purged = await queue.post();
  await queue.call("POST", "/purge");

  for (let run = 0; run < 2; run++) {
    const fates = await queue.fates(succeeded, duplicate, cancelled, discarded, purged, dead);
    expect(fates).toEqual(["succeeded", "duplicate", "cancelled", "cancelled", "purged", "dead"]);
    const record = { seq: 2, timestamp: expect.any(Number), headers: [{ name: "pico-message-id", value: "a" }], body: "a" };
    const ending = { outcome: "succeeded", startedAt: expect.any(Number), endedAt, attempts: 2 };
    expect(await queue.job(succeeded)).toEqual({ ref: succeeded, state: "done", ...ending, ...record });
    expect(await queue.job(duplicate)).toMatchObject({ attempts: 0, duplicateOf: succeeded });
    expect(await queue.job(purged)).toEqual({ ref: purged, state: "done", outcome: "purged", endedAt });
    expect(await queue.history(1)).toEqual([discarded, cancelled, succeeded, duplicate]);
    expect(await queue.describe()).toMatchObject({ succeeded: 1, failed: 3, historyMax: 1000 });
    queue = await queue.restart();
  }
});

test.each([
  ["a stream", {}],
  ["a topic", { "pico-partitions": "4" }],
])("a delayed or redriven job of %s succeeds under the reference that its send returned", async (_source, headers) => {
  await using cluster = new PayloadCluster();
  let queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create("/jobs", headers);
  await queue.call("PUT", "");
  const refs = [];
  for (const key of "abcdef") refs.push(await queue.post({ key, delayMs: 5000 }));
  await cluster.clock.advance(5000);
  await queue.rejectAll();
  await queue.call("POST", `/messages/${refs[3]}/retry`);
  await queue.call("POST", "/redrive");
  const messages = await queue.receive();
  queue = await queue.restart();
  await queue.settle({ ack: receiptsOf(messages) });
  expect(await queue.fates(...refs)).toEqual(refs.map(() => "succeeded"));
  expect((await queue.history()).sort()).toEqual(refs.sort());
});

test("a cancel of a duplicate leaves its original alone, and a job that is done keeps its outcome", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const original = await queue.post({ id: "a" });
  const duplicate = await queue.post({ id: "a" });
  expect(await queue.cancel(duplicate)).toEqual({ changed: false, previousState: "done" });
  await queue.ackAll();
  await queue.cancel(original);
  await queue.call("POST", "/purge");
  expect(await queue.fates(original, duplicate)).toEqual(["succeeded", "duplicate"]);
});

describe("the history", () => {
  const sendBatch = async (queue, count) => {
    await queue.sendAll(Array.from({ length: count }, () => "a"));
    const messages = await queue.receive({ max: count });
    await queue.settle({ ack: receiptsOf(messages) });
    return messages.map(({ ref }) => ref);
  };

  test("has exactly the latest historyMax ends, and guesses nothing about the others", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster, { historyMax: 7 });
    const refs = [...(await sendBatch(queue, 5)), ...(await sendBatch(queue, 5))];
    await queue.call("POST", "/purge");
    for (let run = 0; run < 2; run++) {
      expect(await queue.history(3)).toEqual(refs.slice(3).reverse());
      expect(await queue.fates(refs[2], refs[3])).toEqual(["done", "succeeded"]);
      queue = await queue.restart();
    }
    await queue.call("PATCH", "", { historyMax: 0 });
    const [unremembered] = await sendBatch(queue, 1);
    expect([await queue.history(), await queue.fates(refs[9], unremembered)]).toEqual([[], ["done", "done"]]);
  });

  test("does not answer for a reference with another time", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster);
    const old = [await queue.post(), await queue.post()];
    await queue.fetch("DELETE", "");
    await cluster.clock.advance(5000);
    queue = await JobRequests.create(cluster);
    await sendBatch(queue, 1);
    await queue.post();
    await queue.call("POST", "/purge");
    expect(await queue.fates(...old)).toEqual(["done", "done"]);
  });

  test("does not call a job purged that was sent before or after those at its position, as happens after a restore", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await cluster.clock.advance(10_000);
    const ref = await queue.post();
    await queue.call("POST", "/purge");
    const sentAt = (byMs) => ref.replace(/\d+$/, (timestampMs) => String(Number(timestampMs) + byMs));
    expect(await queue.fates(sentAt(-5000), ref, sentAt(5000))).toEqual(["done", "purged", "done"]);
  });

  test("does not call a job purged that had ended before the purge, even once that end is forgotten", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { historyMax: 1 });
    const leased = await queue.post();
    await queue.receive();
    const [succeeded] = await sendBatch(queue, 2);
    const delayed = await queue.post({ delayMs: HOUR_MS });
    // The queue does not read ahead of this many.
    for (let batch = 0; batch < 3; batch++) await queue.sendAll(Array.from({ length: 4000 }, () => "a"));
    const untaken = [await queue.post(), await queue.post(), await queue.post(), await queue.post()];
    await queue.cancel(untaken[1]);
    await queue.cancel(untaken[2]);
    await queue.call("POST", "/purge");
    const fates = await queue.fates(leased, succeeded, delayed, ...untaken);
    expect(fates).toEqual(["purged", "done", "purged", "purged", "done", "cancelled", "purged"]);
  });

  test("spares a lookup the read of the dead letters", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await queue.post();
    await queue.rejectAll();
    const [ref] = await sendBatch(queue, 1);
    const { streams } = queue.node.core;
    const read = streams.read.bind(streams);
    const names = new Set();
    streams.read = (request) => {
      names.add(request.name);
      return read(request);
    };
    expect(await queue.fates(ref)).toEqual(["succeeded"]);
    expect(names).not.toContain("/jobs/dead");
    await queue.fates(ref.replace(/\d+$/, "5"));
    expect(names).toContain("/jobs/dead");
  });

  test("refuses a cursor of another list, and a historyMax beyond the limit", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    expect(await queue.errorOf("GET", "/messages?state=done&cursor=1-2")).toMatch(/^400 .*cursor/);
    expect(await queue.errorOf("PATCH", "", { historyMax: 100_001 })).toMatch(/^400 .*100000/);
  });
});

describe("a schedule's last run", () => {
  const put = (queue, body = "tick") => queue.call("PUT", "/schedules/nightly", { everyMs: 60_000, body });
  const lastRun = async (queue) => (await queue.call("GET", "/schedules/nightly")).lastRun;

  test("is the tick that last succeeded or died, and outlasts the history, a PUT and a crash", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster, { historyMax: 0 });
    expect((await put(queue)).lastRun).toBeNull();
    await cluster.clock.advance(60_000);
    const { ref, receipt } = await queue.receiveOne();
    queue = await queue.restart();
    await queue.settle({ reject: [{ receipt }] });
    const death = { ref, outcome: "dead", endedAt: cluster.clock.nowMs() };
    queue = await queue.restart();
    expect((await put(queue, "changed")).lastRun).toEqual(death);
    await queue.call("POST", "/redrive");
    await queue.ackAll();
    await cluster.clock.advance(60_000);
    await queue.cancel((await queue.receiveOne()).ref);
    expect((await queue.call("GET", "/schedules")).schedules[0].lastRun).toMatchObject({ ref, outcome: "succeeded" });
    await queue.fetch("DELETE", "/schedules/nightly");
    await put(queue);
    expect(await lastRun(await queue.restart())).toBeNull();
  });

  test("does not break a program that sends a schedule back without the members that it knows to be read-only", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const { name: _name, nextTimesMs: _next, lastAtMs: _last, ...schedule } = await put(queue);
    expect(await queue.call("PUT", "/schedules/nightly", { ...schedule, body: "changed" })).toMatchObject({ body: "changed" });
  });

  test("ignores the tick of another queue's schedule of the same name", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const other = new JobRequests(cluster, queue.node, "other", "/jobs");
    await other.call("PUT", "", { source: "/jobs" });
    await queue.call("PUT", "/schedules/nightly", { everyMs: 1000 * HOUR_MS, body: "tick" });
    await put(other);
    await cluster.clock.advance(60_000);
    for (const each of [queue, other]) await each.ackAll();
    expect([await lastRun(queue), (await lastRun(other)).outcome]).toEqual([null, "succeeded"]);
  });
});

describe("the id of a dead job is free again", () => {
  test.each([
    ["a cancel", {}, (queue, ref) => queue.cancel(ref)],
    ["a cancel after a redrive", {}, (queue, ref) => queue.call("POST", "/redrive").then(() => queue.cancel(ref))],
    ["a purge of the dead letters", {}, (queue) => queue.call("POST", "/purge", { dead: true })],
    ["a cancel in a dead-letter queue", { deadLetters: "/failed" }, (queue, ref) => queue.cancel(ref)],
    ["a purge in a dead-letter queue", { deadLetters: "/failed" }, (queue) => queue.call("POST", "/purge", { dead: true })],
  ])("after %s", async (_how, settings, remove) => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster, settings);
    await new JobRequests(cluster, queue.node, "failed").call("PUT", "");
    await queue.post({ id: "done" });
    await queue.ackAll();
    const ref = await queue.post({ id: "a" });
    await queue.rejectAll();
    await remove(queue, ref);
    queue = await queue.restart();
    const again = await queue.post({ id: "a" });
    await queue.post({ id: "done" });
    expect(await queue.refsReceived()).toEqual([again]);
  });
});
