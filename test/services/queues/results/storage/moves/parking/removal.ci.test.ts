/** How long parked records stay, and what frees them and their packs. */
import { expect, spyOn, test } from "bun:test";
import { ObjectWal } from "../../../../../../../src/engine/wal/stores/object.ts";
import { PicoError } from "../../../../../../../src/lib/errors.ts";
import { ClusterStreams } from "../../../../../../../src/services/cluster/cluster-streams.ts";
import { DeadLetterReader } from "../../../../../../../src/services/queues/dead-letters/reader.ts";
import { ParkedStreams } from "../../../../../../../src/services/queues/results/storage/packs/parked-streams.ts";
import { eventually } from "../../../../../../support/eventually.ts";
import { noted } from "../../../../../../support/noted-log.ts";
import { HOUR_MS, PayloadCluster } from "../../../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../../../job-requests.ts";
import { streamOf, UPKEEP_MS } from "../../../../service/outputs/results.ts";
import { Family } from "../../../../workflows/children/family.ts";
import {
  DEAD,
  eventsOf,
  INLINE_MS_MAX,
  LONG_MS,
  outlastTtl,
  ownStreams,
  PROGRESS,
  parked,
  pass,
  placeOf,
  RESULT,
  reject,
  report,
  running,
  SETTINGS,
  stepsOf,
  storedNames,
  storeStep,
  streamsWith,
  succeed,
  TTL_MS,
} from "./parked-jobs.ts";

const trimPointOf = (queue) => streamsWith(queue, "parked ")[0].startOffset;
const nowOf = (queue) => Math.floor(queue.node.core.metadata.databaseNowMs());
const discard = (queue, before = nowOf(queue) + 1) => queue.call("POST", "/discard-results", { before });

test.each([
  ["without", (queue) => queue],
  ["after", (queue) => queue.restart()],
])("the result of a redriven job is not packed before its acknowledgement, %s a crash", async (_when, interrupt) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  await parked(queue);
  await queue.call("POST", "/redrive");
  const job = await queue.receiveOne();
  await report(queue, job, { result: RESULT.value });
  queue = await interrupt(queue);
  await outlastTtl(queue);
  expect([await placeOf(queue, job), await eventsOf(queue, job)]).toEqual(["inline", [PROGRESS, DEAD, RESULT]]);
  await queue.settle({ ack: [job.receipt] });
  await outlastTtl(queue);
  expect(await eventsOf(queue, job)).toEqual([]);
});

/** The parent is dead, and the result of its redriven child is parked. */
async function redriveChild(family) {
  await family.children.call("PATCH", "", SETTINGS);
  const parent = await family.calling();
  await family.children.rejectAll();
  await family.untilOpen(parent, 0);
  await reject(family.parents, parent);
  await family.children.call("POST", "/redrive");
  await family.finishChild(RESULT.value);
  await pass(family.children, INLINE_MS_MAX);
  const child = { ref: parent.refs[0] };
  expect(await placeOf(family.children, child)).toBe("parked");
  return { parent, child };
}

test("the result of a redriven child outlasts its TTL until its parent has ended, and then expires", async () => {
  await using family = await Family.create();
  const { parent, child } = await redriveChild(family);
  await family.restart();
  await outlastTtl(family.children);
  expect([await eventsOf(family.children, child), ownStreams(family.children)]).toEqual([[RESULT], []]);
  await family.parents.cancel(parent.ref);
  await family.untilCleaned();
  await outlastTtl(family.children);
  expect(await eventsOf(family.children, child)).toEqual([]);
});

test("the output and the steps of a trimmed letter go, and those of the next letter stay", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const [trimmed, kept] = await parked(queue, 2);
  await queue.node.trim("/jobs/dead", 1);
  await pass(queue, TTL_MS / 10, 3);
  expect([await placeOf(queue, trimmed), await eventsOf(queue, trimmed)]).toEqual([null, [PROGRESS, DEAD]]);
  await outlastTtl(queue);
  expect([await eventsOf(queue, trimmed), await eventsOf(queue, kept)]).toEqual([[], [PROGRESS, DEAD]]);
  expect([(await storedNames(queue)).length, (await stepsOf(queue, kept)).length]).toEqual([2, 1]);
});

test("a trim frees the parked steps of a queue that no request loads", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  await parked(queue);
  // The queue clears its must-run flag meanwhile.
  await pass(queue, INLINE_MS_MAX, 3);
  queue = await queue.restart();
  expect(queue.node.core.coordinators.all()).toEqual([]);
  await queue.node.trim("/jobs/dead", 1);
  await cluster.clock.advance(4 * UPKEEP_MS);
  expect((await storedNames(queue)).filter((name) => name.startsWith("steps "))).toEqual([]);
});

test("the output of a letter expires once a dead-letter queue has finished it, even if an earlier letter prevents a trim", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const letters = new JobRequests(cluster, queue.node, "letters");
  await letters.call("PUT", "", { source: "/jobs/dead", trim: true, leaseMs: LONG_MS });
  const [leased, finished] = await parked(queue, 2);
  await letters.settle({ ack: [(await letters.receive())[1].receipt] });
  await outlastTtl(queue);
  expect([await eventsOf(queue, leased), await eventsOf(queue, finished)]).toEqual([[PROGRESS, DEAD], []]);
});

test("a job that is retried while its dead-letter queue is being asked about it keeps its output", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { ...SETTINGS, trim: false });
  await new JobRequests(cluster, queue.node, "letters").call("PUT", "", { source: "/jobs/dead", trim: true });
  const [job] = await parked(queue);
  const before = Math.floor(queue.node.core.metadata.databaseNowMs());
  const { statusOf } = DeadLetterReader.prototype;
  const asking = spyOn(DeadLetterReader.prototype, "statusOf").mockImplementation(async function (letter) {
    asking.mockRestore();
    await queue.call("POST", `/messages/${job.ref}/retry`);
    return statusOf.call(this, letter);
  });
  expect((await queue.call("POST", "/discard-results", { before })).kept).toEqual(["unfinished"]);
  expect(await eventsOf(queue, job)).toEqual([PROGRESS, DEAD]);
});

test.each([
  ["below", 100, ["removed", "removed", "removed", "removed"]],
  ["above", 8, ["removed", "removed", "dead", "removed"]],
])("a purge of dead letters %s its limit tells a follower, and frees all records", async (_size, queueSleepers, lastEvents) => {
  await using cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, queueSleepers };
  const queue = await JobRequests.create(cluster, SETTINGS);
  const jobs = await parked(queue, 4);
  const followed = await queue.openOutput(jobs.at(-1).ref);
  await queue.call("POST", "/purge", { dead: true });
  expect(await queue.eventsOf(followed)).toMatchObject([PROGRESS, DEAD, { type: "removed" }]);
  expect(await Promise.all(jobs.map(async (job) => (await eventsOf(queue, job)).at(-1).type))).toEqual(lastEvents);
  await outlastTtl(queue);
  expect([await storedNames(queue), ownStreams(queue), trimPointOf(queue)]).toEqual([[], [], 1]);
  for (const job of jobs) expect(await eventsOf(queue, job)).toEqual([]);
});

test("a read by name shows that a sleeping job with a parked output was purged", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const { ref, receipt } = await running(queue);
  await queue.settle({ snooze: [{ receipt, delayMs: LONG_MS }] });
  await pass(queue, INLINE_MS_MAX);
  {
    using _ = spyOn(ParkedStreams.prototype, "readPack").mockRejectedValue(new PicoError("unavailable", "the store is down"));
    await queue.call("POST", "/purge");
  }
  queue = await queue.restart();
  expect(await queue.eventsOf(streamOf(queue, ref))).toMatchObject([PROGRESS, { type: "removed" }]);
});

test("a discard removes the parked outputs of trimmed letters if their last events are old enough", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, { ...SETTINGS, outputTtlMs: 720 * HOUR_MS });
  const recent = await running(queue);
  const [old] = await parked(queue);
  const before = nowOf(queue);
  await reject(queue, recent);
  const [letter] = await parked(queue);
  await queue.node.trim("/jobs/dead", 2);
  expect([await placeOf(queue, old), await placeOf(queue, recent)]).toEqual(["parked", "parked"]);
  const eventCounts = () => Promise.all([old, recent, letter].map(async (job) => (await eventsOf(queue, job)).length));
  expect((await discard(queue, before)).discardedBytes).toBeGreaterThan(0);
  expect(await eventCounts()).toEqual([0, 2, 2]);
  expect((await discard(queue)).kept).toEqual(["unfinished"]);
  queue = await queue.restart();
  expect(await eventCounts()).toEqual([0, 0, 2]);
});

test("a discard keeps the parked result of a redriven child until its parked parent has ended", async () => {
  await using family = await Family.create();
  const { parent, child } = await redriveChild(family);
  await family.restart();
  expect(await discard(family.children)).toEqual({ discardedBytes: 0, kept: ["parents"] });
  await family.parents.cancel(parent.ref);
  await family.untilCleaned();
  expect((await discard(family.children)).kept).toEqual([]);
  expect([await eventsOf(family.children, child), ownStreams(family.children)]).toEqual([[], []]);
});

test("a pack is trimmed once it and all earlier ones are unused", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const [first] = await parked(queue);
  const [second] = await parked(queue);
  const [third] = await parked(queue);
  const trimPoints = [];
  for (const job of [second, first, third]) {
    await queue.cancel(job.ref);
    await pass(queue, 0, 3);
    trimPoints.push(trimPointOf(queue));
  }
  expect(trimPoints).toEqual([0, 2, 3]);
});

test("no pack is trimmed before the state that has left it is durable", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const [job] = await parked(queue);
  await queue.call("POST", "/redrive");
  const again = await queue.receiveOne();
  await storeStep(queue, again, 1);
  using stalled = spyOn(ObjectWal.prototype, "create").mockImplementation(() => new Promise(() => {}));
  using trim = spyOn(ClusterStreams.prototype, "trim");
  void Promise.allSettled([report(queue, again, { progress: [1] })]);
  await eventually(async () => stalled.mock.calls.length > 0);
  await cluster.clock.advance(UPKEEP_MS);
  expect(trim.mock.calls.map(([streamId]) => streamId)).not.toContain(streamsWith(queue, "parked ")[0].streamId);
  stalled.mockRestore();
  expect(await eventsOf(await queue.restart(), job)).toEqual([PROGRESS, DEAD]);
});

test("an old letter is parked again, so that it does not keep the unused packs after it", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const [old, cancelled] = await parked(queue, 2);
  const steps = await stepsOf(queue, old);
  const later = [];
  while (later.length < 20) {
    const job = await running(queue);
    await report(queue, job, { progress: ["fills a pack".repeat(3000)] });
    await reject(queue, job);
    later.push(job);
  }
  await pass(queue, INLINE_MS_MAX);
  for (const { ref } of [cancelled, ...later]) await queue.cancel(ref);
  await pass(queue, 0, 4);
  expect(trimPointOf(queue)).toBeGreaterThan(later.length);
  queue = await queue.restart();
  expect([await placeOf(queue, old), await eventsOf(queue, old), await stepsOf(queue, old)]).toEqual(["parked", [PROGRESS, DEAD], steps]);
  expect(await storedNames(queue)).toHaveLength(2);
});

test("a job whose pack is lost runs without its records, and the log says so", async () => {
  await using cluster = new PayloadCluster();
  const { log, lines } = noted();
  cluster.log = log;
  const queue = await JobRequests.create(cluster, SETTINGS);
  const [job] = await parked(queue);
  await queue.node.core.cluster.trim(streamsWith(queue, "parked ")[0].streamId, 1);
  const restarted = await queue.restart();
  await restarted.call("POST", "/redrive");
  const again = await restarted.receiveOne();
  await storeStep(restarted, again, 0);
  await succeed(restarted, again);
  expect(await eventsOf(restarted, job)).toEqual([RESULT]);
  expect(lines.filter(({ text }) => text.includes("its steps run again"))).toHaveLength(1);
});

test.each([
  ["with its source", "", []],
  [
    "without its source",
    "?keepSource=true",
    [
      [PROGRESS, { type: "removed" }],
      [PROGRESS, { type: "dead" }],
    ],
  ],
])("a queue that is deleted %s leaves no parked records, even after a crash", async (_how, query, outputs) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  await queue.settle({ snooze: [{ receipt: (await running(queue)).receipt, delayMs: LONG_MS }] });
  await parked(queue);
  expect((await queue.fetch("DELETE", query)).status).toBe(204);
  queue = await queue.restart();
  expect([streamsWith(queue, "parked "), streamsWith(queue, "steps ")]).toEqual([[], []]);
  expect(await Promise.all(ownStreams(queue).map((name) => queue.eventsOf(name)))).toMatchObject(outputs);
});

test.each([
  ["the delete of its queue", (parents) => parents.fetch("DELETE", "")],
  ["a purge", (parents) => parents.call("POST", "/purge")],
  ["a trim of its record", (parents) => parents.node.trim("/jobs", 1)],
])("the child of a parked parent is cancelled after %s", async (_cause, end) => {
  await using family = await Family.create();
  const { refs } = await family.waiting();
  await pass(family.parents, INLINE_MS_MAX);
  expect([streamsWith(family.parents, "parked ").length, ownStreams(family.parents)]).toEqual([1, []]);
  await family.restart();
  await end(family.parents);
  await pass(family.children, 0, 3);
  expect(await family.children.fates(...refs)).toEqual(["cancelled"]);
  expect([await storedNames(family.children), ownStreams(family.parents)]).toEqual([[], []]);
});
