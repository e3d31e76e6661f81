/** Where outputs and steps are kept, and what makes them move. The model and the simulator check that no move changes what is read. */
import { expect, spyOn, test } from "bun:test";
import { PicoError } from "../../../../../../src/lib/errors.ts";
import { ClusterStreams } from "../../../../../../src/services/cluster/cluster-streams.ts";
import { InlineRoom } from "../../../../../../src/services/queues/results/storage/moves/inline-room.ts";
import { FinishedRows } from "../../../../../../src/services/queues/state/ended/finished-rows.ts";
import { advanceUntil } from "../../../../../support/manual-clock.ts";
import { PayloadCluster } from "../../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../../job-requests.ts";

const UPKEEP_MS = 11_000;
const MINUTE_MS = 60_000;
const SETTINGS = { leaseMs: 12 * 60 * MINUTE_MS, outputTtlMs: 100 * MINUTE_MS };

const DISK_FULL = new PicoError("unavailable", "the disk is full", { subcode: "overloaded", disk: "data" });

const namesOf = (queue, prefix) => queue.node.core.metadata.view.listStreams(prefix, null, 1000).map(({ name }) => name);
const outputStreams = (queue) => namesOf(queue, `${queue.source}/output/`);
const report = (queue, { ref, receipt }, body) => queue.call("POST", `/messages/${ref}/output`, { receipt, ...body });
const outputOf = (queue, ref) => queue.call("GET", `/messages/${ref}/output?from=0`);
const resultOf = async (queue, ref) => (await outputOf(queue, ref)).end?.value;
const valuesOf = (events) => events.map(({ value }) => value);

function streamOf(queue, ref) {
  const { streamId } = queue.node.core.metadata.view.streamByName(`queue ${queue.name}`);
  return `${queue.source}/output/${streamId.toString(36)}${ref.slice(ref.indexOf("-"))}`;
}

async function running(queue) {
  await queue.post({ output: true });
  return queue.receiveOne();
}

async function finished(queue, result) {
  const job = await running(queue);
  await report(queue, job, { result });
  await queue.settle({ ack: [job.receipt] });
  return job.ref;
}

/** Lets time pass as if the machine had slept, and then lets the upkeep and retention run. */
async function pass(cluster, ms) {
  cluster.clock.stall(ms);
  await cluster.clock.advance(UPKEEP_MS);
}

test("results share one hidden stream, and are found there after a crash", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const refs = [];
  for (const result of [1, 2, 3]) {
    refs.push(await finished(queue, result));
    await cluster.clock.advance(UPKEEP_MS);
  }
  queue = await queue.restart();
  expect(await Promise.all(refs.map((ref) => resultOf(queue, ref)))).toEqual([1, 2, 3]);
  expect([outputStreams(queue), namesOf(queue, "results ").length]).toEqual([[], 1]);
});

test("events keep their times in every place, and a stream's TTL starts when it is created", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const job = await running(queue);
  const minuteOf = (timeMs) => Math.round((timeMs - beganAtMs) / MINUTE_MS);
  const beganAtMs = queue.node.core.metadata.databaseNowMs();
  await report(queue, job, { seq: 0, progress: [1, 2] });
  await pass(cluster, MINUTE_MS - UPKEEP_MS);
  await report(queue, job, { seq: 1, progress: [3] });
  await pass(cluster, MINUTE_MS - UPKEEP_MS);
  await report(queue, job, { seq: 2, result: 4 });
  await queue.settle({ ack: [job.receipt] });
  await cluster.clock.advance(UPKEEP_MS);
  await pass(cluster, 90 * MINUTE_MS);
  queue = await queue.restart();
  expect(outputStreams(queue)).toEqual([]);
  const minutesOfEvents = async () => {
    const response = await fetch(`${queue.node.url}${streamOf(queue, job.ref)}?format=json`);
    expect(response.headers.get("pico-closed")).toBe("true");
    return (await response.json()).map(({ timestamp }) => minuteOf(timestamp));
  };
  expect(await minutesOfEvents()).toEqual([0, 0, 1, 2]);
  queue = await queue.restart();
  await pass(cluster, 50 * MINUTE_MS);
  expect(await minutesOfEvents()).toEqual([0, 0, 1, 2]);
});

test("reports and steps need no database", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await finished(queue, "first");
  const job = await running(queue);
  cluster.isDatabaseDown = true;
  const step = { type: "step", name: "charge", value: 7 };
  expect(await queue.call("POST", `/messages/${job.ref}/steps`, { receipt: job.receipt, from: 0, step })).toMatchObject({ stored: true });
  expect(await report(queue, job, { result: 7 })).toEqual({ status: "finished" });
});

test("while the database is down, a running job may report more than the state otherwise takes", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const job = await running(queue);
  await report(queue, job, { seq: 0, progress: [1] });
  cluster.isDatabaseDown = true;
  const body = { receipt: job.receipt, seq: 1, progress: ["x".repeat(70_000)] };
  expect((await cluster.during(queue.fetch("POST", `/messages/${job.ref}/output`, body))).ok).toBe(true);
  await cluster.clock.advance(2 * UPKEEP_MS);
  expect(await report(queue, job, { seq: 2, result: 7 })).toEqual({ status: "finished" });
  cluster.isDatabaseDown = false;
  await cluster.clock.advance(3 * UPKEEP_MS);
  const events = await queue.eventsOf(`${streamOf(queue, job.ref)}?seq=2`);
  expect(events).toEqual([{ type: "result", value: 7 }]);
});

test("reports leave the reserve of the queue's state alone if the disk could not hold their snapshots", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const [early, late] = [await running(queue), await running(queue)];
  await report(queue, early, { progress: ["x".repeat(20_000)] });
  spyOn(queue.node.core.engine.space, "allowedBytes").mockReturnValue(30_000);
  await report(queue, late, { progress: [1] });
  expect(outputStreams(queue)).toEqual([streamOf(queue, late.ref)]);
});

test("while the upload backlog is full, a report is refused, and neither it nor a death leaves a stream", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const [dying, late] = [await running(queue), await running(queue)];
  await report(queue, dying, { progress: [1] });
  const { engine } = queue.node.core;
  Object.defineProperty(engine, "isBusy", { value: true, configurable: true });
  const refused = await queue.fetch("POST", `/messages/${late.ref}/output`, { receipt: late.receipt, progress: [1] });
  expect([refused.status, await refused.text()]).toEqual([503, expect.stringContaining("the upload backlog is full")]);
  await queue.settle({ reject: [{ receipt: dying.receipt, error: "down" }] });
  await cluster.clock.advance(UPKEEP_MS);
  delete engine.isBusy;
  await report(queue, late, { progress: [2] });
  await cluster.clock.advance(UPKEEP_MS);
  expect(valuesOf((await outputOf(queue, late.ref)).events)).toEqual([2]);
  expect([(await outputOf(queue, dying.ref)).end, outputStreams(queue)]).toEqual([{ type: "dead", error: "down" }, []]);
});

test("a purge of dead jobs waits for room in the budget, and gets no streams", async () => {
  await using cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, inlineBytes: 100_000 };
  const queue = await JobRequests.create(cluster, SETTINGS);
  for (let count = 0; count < 30; count++) await queue.post({ output: true });
  const value = "x".repeat(9000);
  for (const job of await queue.receive({ max: 30 })) {
    await report(queue, job, { progress: [value] });
    await queue.settle({ reject: [{ receipt: job.receipt, error: "down" }] });
  }
  await pass(cluster, 11 * MINUTE_MS);
  // Each output becomes inline again for its last event, and together they are three times the budget.
  await cluster.during(queue.call("POST", "/purge", { dead: true }));
  await cluster.clock.advance(2 * UPKEEP_MS);
  const { view } = queue.node.core.metadata;
  expect([outputStreams(queue), view.listStreams("parked ", null, 1)[0].startOffset > 0]).toEqual([[], true]);
});

test("a queue can be deleted although the disk has no room for the streams of its results", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await finished(queue, 1);
  using _ = spyOn(ClusterStreams.prototype, "ensure").mockRejectedValue(DISK_FULL);
  expect((await queue.fetch("DELETE", "?keepSource=true")).status).toBe(204);
});

test("a result whose spill a crash has interrupted does not come back after its stream has expired", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await finished(queue, 1);
  const { ensure } = ClusterStreams.prototype;
  {
    using _ = spyOn(ClusterStreams.prototype, "ensure").mockImplementation(async function (...values) {
      await ensure.apply(this, values);
      throw new PicoError("unavailable", "the node is about to crash");
    });
    expect((await fetch(queue.node.url + streamOf(queue, ref))).status).toBe(503);
  }
  queue = await queue.restart();
  expect(outputStreams(queue)).toHaveLength(1);
  await pass(cluster, 120 * MINUTE_MS);
  await cluster.clock.advance(2 * UPKEEP_MS);
  expect([outputStreams(queue), await resultOf(queue, ref)]).toEqual([[], undefined]);
});

test("a node that loses its registration during a spill responds with 503, and the result is kept", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await finished(queue, 1);
  const { metadata } = queue.node.core;
  const { ensure } = ClusterStreams.prototype;
  {
    using _ = spyOn(ClusterStreams.prototype, "ensure").mockImplementation(async function (...values) {
      const streamId = await ensure.apply(this, values);
      Object.defineProperty(metadata, "registration", { value: null, configurable: true });
      return streamId;
    });
    expect((await fetch(queue.node.url + streamOf(queue, ref))).status).toBe(503);
  }
  delete metadata.registration;
  queue = await queue.restart();
  expect(await resultOf(queue, ref)).toBe(1);
});

test("an output that outgrows the state keeps its offsets, and still knows a repeated report", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const job = await running(queue);
  const large = "x".repeat(40_000);
  await report(queue, job, { seq: 0, progress: [1, large] });
  expect(outputStreams(queue)).toEqual([]);
  await report(queue, job, { seq: 0, progress: [1, large] });
  await report(queue, job, { seq: 1, progress: [2] });
  expect(valuesOf(await queue.eventsOf(outputStreams(queue)[0]))).toEqual([1, large, 2]);
});

test("a wait keeps its deadline when its steps are parked after ten minutes", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const { ref, receipt } = await running(queue);
  await queue.call("POST", `/messages/${ref}/steps`, { receipt, from: 0, step: { type: "sleep", name: "rest", ms: 60 * MINUTE_MS } });
  await queue.settle({ snooze: [{ receipt, delayMs: 60 * MINUTE_MS }] });
  const before = await queue.call("GET", `/messages/${ref}/steps`);
  await pass(cluster, MINUTE_MS);
  expect(namesOf(queue, "parked ")).toEqual([]);
  // No request loads the queue after this crash.
  queue = await queue.restart();
  await pass(cluster, 10 * MINUTE_MS);
  expect([namesOf(queue, "parked ").length, namesOf(queue, "steps ")]).toEqual([1, []]);
  expect(await queue.call("GET", `/messages/${ref}/steps`)).toEqual(before);
});

test("a message comes with its job's steps, unless they are large", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  let job = await running(queue);
  const storeAndReceive = async (from, value) => {
    await queue.call("POST", `/messages/${job.ref}/steps`, { receipt: job.receipt, from, step: { type: "step", name: `s${from}`, value } });
    await queue.settle({ snooze: [{ receipt: job.receipt, delayMs: 0 }] });
    job = await queue.receiveOne();
  };
  await storeAndReceive(0, 7);
  const { steps } = await queue.call("POST", `/messages/${job.ref}/steps`, { receipt: job.receipt, from: 0 });
  expect(job.steps).toEqual({ steps, nowMs: expect.any(Number) });
  expect((await running(queue)).steps.steps).toEqual([]);
  await storeAndReceive(1, "x".repeat(5000));
  expect(job.steps).toBeUndefined();
});

test.each([0, UPKEEP_MS])("a result whose stream is deleted after %d ms does not come back", async (ageMs) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const [deleted, kept] = [await finished(queue, "secret"), await finished(queue, "kept")];
  await cluster.clock.advance(ageMs);
  await queue.node.delete(streamOf(queue, deleted));
  for (let round = 0; round < 2; round++) {
    expect([await resultOf(queue, deleted), await resultOf(queue, kept)]).toEqual([undefined, "kept"]);
    expect((await fetch(queue.node.url + streamOf(queue, deleted))).status).toBe(404);
    await cluster.clock.advance(UPKEEP_MS);
    queue = await queue.restart();
  }
});

test("a result expires without its queue in memory, a read renews it, and each keeps the TTL with which it began", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const [unread, read] = [await finished(queue, "unread"), await finished(queue, "read")];
  await queue.call("PATCH", "", { outputTtlMs: 20 * MINUTE_MS });
  const short = await finished(queue, "short");
  await cluster.clock.advance(UPKEEP_MS);
  await pass(cluster, 95 * MINUTE_MS);
  expect([await resultOf(queue, read), await resultOf(queue, short)]).toEqual(["read", undefined]);
  await cluster.clock.advance(UPKEEP_MS);
  queue = await queue.restart();
  const startOffsets = () => queue.node.core.metadata.view.listStreams("results ", null, 10).map(({ startOffset }) => startOffset);
  await pass(cluster, 95 * MINUTE_MS);
  expect(startOffsets()).toEqual([1, 1]);
  expect([await resultOf(queue, unread), await resultOf(queue, read)]).toEqual([undefined, "read"]);
});

test("a read renews a result once there is room for that again", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await finished(queue, 7);
  await cluster.clock.advance(UPKEEP_MS);
  await pass(cluster, 80 * MINUTE_MS);
  {
    using _ = spyOn(queue.node.core.engine.space, "allowedBytes").mockReturnValue(0);
    expect(await resultOf(queue, ref)).toBe(7);
    await cluster.clock.advance(8 * UPKEEP_MS);
  }
  await cluster.clock.advance(3 * UPKEEP_MS);
  await pass(cluster, 80 * MINUTE_MS);
  expect(await resultOf(queue, ref)).toBe(7);
});

test("a read waits for room to renew a result, so a restart does not lose the renewal", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await finished(queue, 7);
  await cluster.clock.advance(UPKEEP_MS);
  await pass(cluster, 80 * MINUTE_MS);
  {
    using hasRoom = spyOn(InlineRoom.prototype, "has").mockReturnValue(false);
    using _ = spyOn(InlineRoom.prototype, "wait").mockImplementation(async () => {
      hasRoom.mockReturnValue(true);
    });
    expect(await resultOf(queue, ref)).toBe(7);
    queue = await queue.restart();
  }
  await pass(cluster, 80 * MINUTE_MS);
  expect(await resultOf(queue, ref)).toBe(7);
});

test("no result expires while the stream of finished jobs is behind", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { ...SETTINGS, finishedJobs: "/finished" });
  await finished(queue, 7);
  const startOffset = () => queue.node.core.metadata.view.listStreams("results ", null, 1)[0].startOffset;
  {
    using _ = spyOn(FinishedRows.prototype, "isBehind").mockReturnValue(true);
    await cluster.clock.advance(2 * UPKEEP_MS);
    await pass(cluster, 200 * MINUTE_MS);
    expect(startOffset()).toBe(0);
  }
  await advanceUntil(cluster.clock, () => startOffset() === 1, { stepMs: UPKEEP_MS });
});

test("results expire although the jobs that the queue keeps are behind", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await finished(queue, 7);
  using _ = spyOn(FinishedRows.prototype, "isBehind").mockReturnValue(true);
  await cluster.clock.advance(2 * UPKEEP_MS);
  await pass(cluster, 200 * MINUTE_MS);
  await advanceUntil(cluster.clock, () => queue.node.core.metadata.view.listStreams("results ", null, 1)[0].startOffset === 1, {
    stepMs: UPKEEP_MS,
  });
  expect(await resultOf(queue, ref)).toBeUndefined();
});

test("a stream whose create takes effect long after it has timed out gets the whole output", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const job = await running(queue);
  await report(queue, job, { seq: 0, progress: [1] });
  const { ensure } = ClusterStreams.prototype;
  let lateCreate = null;
  {
    using _ = spyOn(ClusterStreams.prototype, "ensure").mockImplementation(async function (name, ...values) {
      if (!name.startsWith("/")) return ensure.call(this, name, ...values);
      lateCreate ??= () => ensure.call(this, name, ...values);
      throw new PicoError("unknown_outcome", "the database has not responded");
    });
    expect((await queue.fetch("PUT", `/messages/${job.ref}/output`)).ok).toBe(false);
    await report(queue, job, { seq: 1, result: 2 });
    await queue.settle({ ack: [job.receipt] });
    await cluster.clock.advance(2 * UPKEEP_MS);
  }
  await lateCreate();
  expect(await resultOf(queue, job.ref)).toBe(2);
  await cluster.clock.advance(UPKEEP_MS);
  expect(valuesOf(await queue.eventsOf(outputStreams(queue)[0]))).toEqual([1, 2]);
});

test("the queues of a node share one budget, and the oldest records leave first", async () => {
  await using cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, inlineBytes: 100_000 };
  const first = await JobRequests.create(cluster, SETTINGS);
  const second = new JobRequests(cluster, first.node, "second");
  await second.call("PUT", "", SETTINGS);
  const value = "x".repeat(9000);
  const jobs = [];
  for (const queue of [first, first, second, second, second, second]) {
    const job = await running(queue);
    await report(queue, job, { progress: [value] });
    jobs.push({ queue, ...job });
  }
  await cluster.clock.advance(UPKEEP_MS);
  expect(outputStreams(first)).toEqual([]);
  expect(outputStreams(second)).toContain(streamOf(second, jobs[2].ref));
  expect(outputStreams(second)).not.toContain(streamOf(second, jobs[5].ref));
  for (const { queue, ref } of jobs) expect(valuesOf((await outputOf(queue, ref)).events)).toEqual([value]);
});

test.each([
  ["with its source", "", 0],
  ["without its source", "?keepSource=true", 2],
])("a queue that is deleted %s leaves no packs, even after a crash", async (_, query, streamCount) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  await finished(queue, "packed");
  await cluster.clock.advance(UPKEEP_MS);
  await finished(queue, "inline");
  expect((await queue.fetch("DELETE", query)).status).toBe(204);
  queue = await queue.restart();
  expect(namesOf(queue, "results ")).toEqual([]);
  const events = await Promise.all(outputStreams(queue).map((name) => queue.eventsOf(name)));
  expect(valuesOf(events.flat())).toEqual(["packed", "inline"].slice(0, streamCount));
});
