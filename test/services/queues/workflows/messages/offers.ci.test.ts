/** What a job that waits for the next job of its key is offered, and when its wait may time out. */
import { expect, spyOn, test } from "bun:test";
import { Offers } from "../../../../../src/services/queues/workflows/messages/offers.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { fillSteps, NEW_WORKER } from "../steps/failing-jobs.ts";
import { HOUR_MS, LARGE_VALUE, startOf, Taker, takeOf } from "./takers.ts";

test("a job takes the later jobs of its key in order, and one that it leaves runs by itself", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const { queue } = taker;
  const refs = [await taker.send("one"), await taker.send({ two: 2 }), await taker.send(3)];
  expect([await taker.next("1"), await taker.next("2")]).toEqual(["one", { two: 2 }]);
  expect((await queue.call("GET", `/messages/${taker.ref}/steps`)).steps.slice(0, 2)).toMatchObject([
    startOf("1"),
    { ...takeOf("1", refs[0]), value: "one" },
  ]);
  expect(await queue.job(refs[0])).toEqual({
    ref: refs[0],
    state: "done",
    outcome: "taken",
    takenBy: taker.ref,
    attempts: 0,
    endedAt: expect.any(Number),
  });
  await taker.ack();
  expect(await queue.refsReceived()).toEqual([refs[2]]);
});

test("an offer takes nothing", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const ref = await taker.send("one");
  expect((await taker.wait("1")).offer).toEqual({ ref, value: "one" });
  await taker.ack();
  expect(await taker.queue.refsReceived()).toEqual([ref]);
});

test("a repeated take returns its record, and takes no second job", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const [first, second] = [await taker.send(1), await taker.send(2)];
  await taker.next("1");
  taker.from -= 1;
  const repeat = await taker.take("1", first);
  expect(repeat).toMatchObject({ stored: false, steps: [{ took: first, value: 1 }] });
  expect(repeat.offer).toBeUndefined();
  expect(await taker.take("1", second)).toMatchObject({ stored: false });
  expect(await taker.queue.fates(first, second)).toEqual(["taken", "ready"]);
});

test("the take of a job that was cancelled after its offer gets the next offer", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const [first, second] = [await taker.send(1), await taker.send(2)];
  await taker.wait("1");
  expect(await taker.take("1", second)).toMatchObject({ stored: false, offer: { ref: first } });
  await taker.queue.cancel(first);
  expect(await taker.take("1", first)).toMatchObject({ stored: false, offer: { ref: second, value: 2 } });
});

test("a worker that has lost its lease gets no offer, and takes nothing", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const ref = await taker.send(1);
  await taker.wait("1");
  await taker.queue.settle({ release: [taker.job.receipt] });
  const response = await taker.take("1", ref);
  expect([response.status, response.stored, response.offer]).toEqual(["stale", false, undefined]);
});

test("a message wakes its taker, whose first read has the offer", async () => {
  await using cluster = new PayloadCluster();
  const first = await Taker.start(cluster);
  await first.wait("1");
  await first.snooze();
  expect(await first.queue.job(first.ref)).toMatchObject({ state: "delayed", wait: { name: "1 (next)", forNext: true } });
  const ref = await first.send("one");
  const second = await Taker.receive(first.queue);
  expect(second.job.steps).toBeUndefined();
  expect((await second.exchange()).offer).toEqual({ ref, value: "one" });
});

test("a job whose worker neither takes nor declines an offer does not fall asleep", async () => {
  await using cluster = new PayloadCluster();
  const first = await Taker.start(cluster);
  const ref = await first.send(1);
  await first.wait("1");
  await first.snooze();
  expect((await (await Taker.receive(first.queue)).exchange()).offer).toMatchObject({ ref });
});

test("a job whose handler no longer reaches its wait is woken only once for an offer", async () => {
  await using cluster = new PayloadCluster();
  const first = await Taker.start(cluster);
  await first.send(1);
  await first.wait("removed");
  await first.snooze();
  const second = await Taker.receive(first.queue);
  await second.exchange();
  await second.snooze();
  expect(await first.queue.job(first.ref)).toMatchObject({ state: "delayed", snoozed: true });
});

test("a wait takes a message, and yields its timeout to it, although others have started later", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  await taker.wait("restored");
  await taker.wait("removed");
  await taker.exchange({ step: { type: "wait", name: "approval", ms: HOUR_MS } });
  const ref = await taker.send(1);
  expect(await taker.timeOut("restored")).toMatchObject({ stored: false, offer: { ref } });
  expect(await taker.take("restored", ref)).toMatchObject({ stored: true });
});

test("a taken message moves to another wait, and the first is open again", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const [first, second] = [await taker.send("one"), await taker.send("two")];
  await taker.next("old");
  await taker.wait("new");
  expect(await taker.take("new", first)).toMatchObject({ stored: true, offer: { ref: second } });
  expect(await taker.take("old", second)).toMatchObject({ stored: true });
  expect((await taker.exchange({ from: 3 })).steps).toMatchObject([
    { ...takeOf("new", first), value: "one" },
    { ...takeOf("old", second), value: "two" },
  ]);
});

test("a request that listens gets an offer at once, unless it declines that", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  await taker.wait("1");
  const ref = await taker.send("one");
  expect(await taker.listen()).toMatchObject({ offer: { ref, value: "one" } });
  expect(await cluster.during(taker.listen({ declined: ref }))).toEqual({ status: "open" });
});

test("a large offer is left to a request of its own", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  await taker.wait("1");
  await taker.send(LARGE_VALUE);
  expect(await taker.listen()).toEqual({ status: "running", stored: false, steps: [], next: 1, more: true, nowMs: expect.any(Number) });
  expect((await taker.exchange()).offer.value).toBe(LARGE_VALUE);
});

test("a wait does not time out before a message that came in time, but does before a later one", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  await taker.wait("1", 1000);
  const ref = await taker.queue.post({ key: "a", body: "1" });
  await cluster.clock.advance(2000);
  expect(await cluster.during(taker.timeOut("1"))).toMatchObject({ stored: false, offer: { ref } });
  await taker.take("1", ref);
  await taker.wait("2", 1000);
  await cluster.clock.advance(2000);
  await taker.send(2);
  expect(await taker.timeOut("2")).toMatchObject({ stored: true });
  expect(await taker.next("3")).toBe(2);
});

test("a declined job lets the wait time out, says why it waits, and is offered to the next delivery", async () => {
  await using cluster = new PayloadCluster();
  const first = await Taker.start(cluster);
  const ref = await first.send(1);
  await first.wait("1");
  expect((await first.exchange({ declined: ref })).offer).toBeUndefined();
  await first.snooze();
  expect(await first.queue.job(ref)).toMatchObject({ blockedBy: first.ref, notTaken: expect.stringContaining("has declined it") });
  await first.queue.call("POST", `/messages/${first.ref}/retry`);
  const second = await Taker.receive(first.queue);
  expect((await second.exchange()).offer).toMatchObject({ ref });
  expect(await second.timeOut("1", { declined: ref })).toMatchObject({ stored: true });
});

test.each([
  ["is not JSON", { body: "hello" }, "its body is not JSON"],
  ["is null", { body: " null " }, "its body is null"],
  ["is too deep", { body: "[".repeat(257) + "]".repeat(257) }, "more than 256 levels"],
  ["is too large", { body: JSON.stringify("x".repeat(1024 * 1024)) }, "its body has 1048578 bytes"],
  ["is a child", { headers: [{ name: "pico-parent", value: "abc-0-0-1577836800000" }] }, "it is a child job"],
  ["has another key with the same hash", { key: "ecd0s1sn" }, "it has another key"],
])("a job that %s is not offered, and the jobs of its key say so", async (_name, members, reason) => {
  await using cluster = new PayloadCluster();
  const key = "idoev95e";
  const taker = await Taker.start(cluster, {}, { key });
  const [first, second] = [await taker.send(1, { key, ...members }), await taker.send(2, { key })];
  expect((await taker.wait("1")).offer).toBeUndefined();
  expect(await taker.take("1", first)).toMatchObject({ stored: false });
  expect(await taker.queue.job(first)).toMatchObject({ blockedBy: taker.ref, notTaken: expect.stringContaining(reason) });
  expect((await taker.queue.job(second)).notTaken).toContain(`the job ${first}, which comes before this one, cannot be taken`);
  expect(await taker.timeOut("1")).toMatchObject({ stored: true });
});

test("a job that has been sent a signal, or has been redriven, is not offered", async () => {
  await using cluster = new PayloadCluster();
  const dead = await Taker.start(cluster);
  const { queue } = dead;
  await dead.die();
  await dead.send(1);
  const taker = await Taker.receive(queue);
  await queue.call("POST", "/redrive", {});
  const signalled = await taker.send(2);
  await queue.call("POST", `/messages/${signalled}/signals`, { name: "approval" });
  expect((await taker.wait("1")).offer).toBeUndefined();
  expect((await queue.job(dead.ref)).notTaken).toContain("it has run before");
  await queue.cancel(dead.ref);
  expect((await queue.job(signalled)).notTaken).toContain("it has been sent a signal");
});

test.each([
  [
    "key",
    (queue) => queue.call("POST", "/pause-key", { key: "a", forMs: 2 * HOUR_MS }),
    (queue) => queue.call("POST", "/pause-key", { key: "a", forMs: 0 }),
  ],
  ["queue", (queue) => queue.call("PATCH", "", { paused: true }), (queue) => queue.call("PATCH", "", { paused: false })],
])("a paused %s holds back both the message and the timeout, and the taker runs once it is resumed", async (_name, pause, resume) => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const { queue } = taker;
  const ref = await taker.send(1);
  await pause(queue);
  expect((await taker.wait("1")).offer).toBeUndefined();
  expect(await taker.timeOut("1")).toMatchObject({ stored: false });
  expect(await cluster.during(taker.listen())).toEqual({ status: "open" });
  expect((await queue.job(ref)).notTaken).toContain("paused");
  await taker.snooze();
  await resume(queue);
  expect((await (await Taker.receive(queue)).exchange()).offer).toMatchObject({ ref });
});

test("a user's timeout finds the wait by its plain name, and yields to a message", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const timeOut = (name) => cluster.during(taker.queue.call("POST", `/messages/${taker.ref}/timeouts`, { name }));
  await taker.wait("1");
  expect(await timeOut("1")).toEqual({ timedOut: true });
  await taker.exchange();
  await taker.wait("2");
  await taker.send(1);
  expect(await timeOut("2")).toEqual({ timedOut: false });
});

test("a wait that only has the suffix takes nothing, times out, and suits an older worker", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const ref = await taker.send(1);
  expect((await taker.exchange({ step: { type: "wait", name: "1 (next)", ms: 1000 } })).offer).toBeUndefined();
  expect(await taker.take("1", ref)).toMatchObject({ stored: false });
  expect(await taker.timeOut("1")).toMatchObject({ stored: true });
  expect(await taker.queue.receive({ release: [taker.job.receipt], stepsVersion: 2 })).toMatchObject([{ ref: taker.ref }]);
});

test("a worker of version 2 gets no job that has waited for a message", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  await taker.wait("1");
  expect(await taker.queue.receive({ release: [taker.job.receipt], stepsVersion: 2 })).toEqual([]);
  expect((await taker.queue.job(taker.ref)).error).toContain("without stepsVersion 3 cannot replay its waits for messages");
  await cluster.clock.advance(1000);
  expect(await taker.queue.receive(NEW_WORKER)).toHaveLength(1);
});

test.each([
  ["its queue is not ordered", { ordered: false }, {}, /^409 .*use a queue that is ordered/],
  ["it has no key", {}, { key: undefined }, /^409 .*it has no key/],
])("a job cannot wait for a message if %s", async (_name, settings, job, error) => {
  await using cluster = new PayloadCluster();
  expect(await (await Taker.start(cluster, settings, job)).errorOf(startOf("1"))).toMatch(error);
});

test("a job cannot wait for a message in a compacted source, where that would replace it", async () => {
  await using cluster = new PayloadCluster();
  const queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create("/jobs", { "pico-compact": "true" });
  await queue.call("PUT", "", { ordered: true, source: "/jobs" });
  await queue.post({ key: "a" });
  expect(await (await Taker.receive(queue)).errorOf(startOf("1"))).toMatch(/^409 .*the source is compacted/);
});

test("a job takes messages from a topic", async () => {
  await using cluster = new PayloadCluster();
  const queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create("/jobs", { "pico-partitions": "4" });
  await queue.call("PUT", "", { ordered: true, source: "/jobs" });
  await queue.post({ key: "a" });
  const taker = await Taker.receive(queue);
  const ref = await taker.send(1);
  expect(await taker.next("1")).toBe(1);
  expect(await queue.job(ref)).toMatchObject({ takenBy: taker.ref });
});

test("a job of a fair queue takes its messages in the order of their sends, whatever their priorities", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster, { fair: true });
  await taker.send(1, { priority: -5 });
  await taker.send(2, { priority: 5 });
  expect([await taker.next("1"), await taker.next("2")]).toEqual([1, 2]);
});

test("near its limit of records a job can begin no wait, and the message starts a new job", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  await fillSteps(taker.queue, taker.job, 0, 9900);
  taker.from = 9900;
  await taker.send(1);
  const ref = await taker.send(2);
  expect(await taker.next("1")).toBe(1);
  expect(await taker.errorOf(startOf("2"))).toMatch(/^409 the job has 9902 of at most 10000 records/);
  await taker.die();
  expect(await taker.queue.refsReceived()).toEqual([ref]);
});

test("a job cannot wait for a message until all nodes are upgraded", async () => {
  await using cluster = new PayloadCluster();
  await cluster.start(2, 17);
  const taker = await Taker.start(cluster);
  expect(await taker.errorOf(startOf("1"))).toMatch(/^503 a wait for the next job of a key cannot be used yet: node 2/);
});

test("the node that gets the request refuses that wait too, because an older coordinator would store it", async () => {
  await using cluster = new PayloadCluster();
  await cluster.start(2, 17);
  const taker = await Taker.start(cluster);
  using _olderCoordinator = spyOn(Offers.prototype, "beginWait").mockImplementation(() => {});
  expect(await taker.errorOf(startOf("1"))).toStartWith("503");
  const request = { ref: taker.ref, receipt: taker.job.receipt, from: taker.from, step: startOf("1") };
  expect(await taker.queue.call("POST", "/steps", { requests: [request] })).toEqual({ responses: [{ status: "alone" }] });
  expect((await taker.exchange()).steps).toEqual([]);
});

test.each([
  [{ type: "sleep", name: "a (next)", ms: 1, forNext: true }, "only the type wait has that"],
  [{ type: "wait", name: "a", ms: 1, forNext: true }, 'end its name with " (next)"'],
  [{ type: "step", name: "a", took: "r" }, "only the type signal has that"],
  [{ type: "signal", name: "a" }, "has no took"],
  [{ type: "signal", name: "a", took: "r", value: 1 }, "has a value"],
])("the record %j is rejected", async (step, problem) => {
  await using cluster = new PayloadCluster();
  expect(await (await Taker.start(cluster)).errorOf(step)).toSatisfy((error) => error.startsWith("400") && error.includes(problem));
});
