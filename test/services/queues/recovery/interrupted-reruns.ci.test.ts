/** A rerun that fails, or whose node crashes, leaves either the dead job or its one replacement. */
import { expect, spyOn, test } from "bun:test";
import { unavailable } from "../../../../src/lib/errors.ts";
import { IntakeLimits } from "../../../../src/services/queues/core/intake-limits.ts";
import * as deadLetterCalls from "../../../../src/services/queues/dead-letters/wiring.ts";
import { StepCopier } from "../../../../src/services/queues/recovery/step-copier.ts";
import { RerunLinks, SETTLED_RERUNS_MAX } from "../../../../src/services/queues/state/deduplication/rerun-links.ts";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../src/wire/queue-settings.ts";
import { eventually } from "../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { countJobsWithSteps } from "../stored-steps.ts";
import { deadJob, kill, recordsOf, rerun, step } from "./dead-jobs.ts";

const SETTINGS = { leaseMs: HOUR_MS };

/** Stops the next rerun after it has copied the steps, and before its commit. */
function pauseBeforeCommit() {
  const reached = Promise.withResolvers<void>();
  const resumed = Promise.withResolvers<void>();
  const { copy } = StepCopier.prototype;
  const spy = spyOn(StepCopier.prototype, "copy").mockImplementationOnce(async function (...values) {
    await copy.apply(this, values);
    reached.resolve();
    await resumed.promise;
  });
  return { reached: reached.promise, resume: resumed.resolve, fail: resumed.reject, [Symbol.dispose]: () => spy.mockRestore() };
}

test.each([
  ["crashes", "has read"],
  ["crashes", "has not read"],
  ["fails", "has read"],
  ["fails", "has not read"],
])("a rerun that %s before its commit leaves only the dead job, if the queue %s its source meanwhile", async (fault, reading) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, { ...SETTINGS, finishedJobs: "/finished" });
  const { ref } = await deadJob(queue, [step("a"), step("b")]);
  using pause = pauseBeforeCommit();
  const response = queue.fetch("POST", `/messages/${ref}/rerun`, { from: "b" });
  await pause.reached;
  if (reading === "has read") {
    // The lease of a later job makes the queue store its cursor among the private jobs too.
    const later = await queue.post();
    expect(await queue.refsReceived()).toEqual([later]);
    expect((await queue.call("GET", "/messages")).messages).toEqual([]);
  }
  if (fault === "crashes") queue = await queue.restart();
  pause.fail(unavailable("the store is down"));
  expect((await cluster.during(response)).ok).toBe(false);
  expect(await queue.receive()).toEqual([]);
  expect(await queue.describe()).toMatchObject({ ready: 0, dead: 1, lost: 0 });
  await cluster.clock.advance(11_000);
  await eventually(async () => (await countJobsWithSteps(queue.node)) === 1);
  expect((await queue.eventsOf("/finished")).map(({ outcome }) => outcome)).toEqual(["dead"]);
  const replacement = await rerun(queue, ref, { from: "b" });
  expect([await queue.refsReceived(), await recordsOf(queue, replacement)]).toEqual([[replacement], ["step a"]]);
});

test("a replacement is delivered only after the commit, with a signal that came meanwhile", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const { ref } = await deadJob(queue, [step("a"), step("b")]);
  using pause = pauseBeforeCommit();
  const rerunning = rerun(queue, ref, { from: "b" });
  await pause.reached;
  const signalling = queue.call("POST", `/messages/${ref}/signals`, { name: "approval" });
  expect(await queue.receive()).toEqual([]);
  pause.resume();
  const [replacement] = await Promise.all([rerunning, signalling]);
  queue = await queue.restart();
  expect([await queue.refsReceived(), await recordsOf(queue, replacement)]).toEqual([[replacement], ["step a", "signal approval"]]);
});

test.each([
  ["a retry", "/messages/{ref}/retry", { ready: 1, dead: 0 }],
  ["a purge of the dead letters", "/purge", { ready: 0, dead: 0 }],
])("%s during a rerun wins", async (_, path, counts) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const { ref } = await deadJob(queue, [step("a")]);
  using pause = pauseBeforeCommit();
  const response = queue.fetch("POST", `/messages/${ref}/rerun`, {});
  await pause.reached;
  await queue.call("POST", path.replace("{ref}", ref), path === "/purge" ? { dead: true } : undefined);
  pause.resume();
  expect((await response).ok).toBe(false);
  expect(await queue.describe()).toMatchObject(counts);
  expect(await queue.refsReceived()).toEqual(counts.ready === 1 ? [ref] : []);
});

test.each(["commits", "fails"])("a rerun that %s while its key is paused", async (outcome) => {
  using _limit = spyOn(IntakeLimits.prototype, "entriesPerKeyMax").mockReturnValue(2);
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { ...SETTINGS, keyRateMax: 1000 });
  const { ref } = await deadJob(queue, [step("a")], { key: "k" });
  await queue.call("POST", "/pause-key", { key: "k", forMs: 5000 });
  await queue.sendAll(Array.from({ length: 5 }, () => ({ key: "k", body: "other" })));
  using pause = pauseBeforeCommit();
  const response = queue.fetch("POST", `/messages/${ref}/rerun`, { from: "a", body: "fixed" });
  await pause.reached;
  expect(await queue.receive()).toEqual([]);
  if (outcome === "commits") pause.resume();
  else pause.fail(unavailable("the store is down"));
  expect((await cluster.during(response)).ok).toBe(outcome === "commits");
  await cluster.clock.advance(6000);
  const bodies: string[] = [];
  await eventually(async () => {
    bodies.push(...(await queue.receive()).map(({ body }) => body));
    return (await queue.describe()).ready === 0;
  });
  expect(bodies.slice(5)).toEqual(outcome === "commits" ? ["fixed"] : []);
});

async function withDeadLetterQueue(cluster: PayloadCluster) {
  const failed = new JobRequests(cluster, await cluster.start(), "failed");
  await failed.call("PUT", "", SETTINGS);
  const queue = new JobRequests(cluster, failed.node);
  await queue.call("PUT", "", { ...SETTINGS, deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } });
  return { queue, failed };
}

test("the next coordinator withdraws a dead letter that a rerun has left in the dead-letter queue", async () => {
  await using cluster = new PayloadCluster();
  let { queue, failed } = await withDeadLetterQueue(cluster);
  const { ref } = await deadJob(queue);
  const withdrawal = spyOn(deadLetterCalls, "discardLetters").mockRejectedValue(unavailable("the queue is moving"));
  const replacement = await rerun(queue, ref).finally(() => withdrawal.mockRestore());
  expect(await failed.describe()).toMatchObject({ ready: 1 });
  queue = await queue.restart();
  failed = new JobRequests(cluster, queue.node, "failed");
  expect(await queue.refsReceived()).toEqual([replacement]);
  await eventually(async () => (await failed.describe()).ready === 0);
});

test("both references of a job that a redrive has moved lead to its replacement", async () => {
  await using cluster = new PayloadCluster();
  const { queue, failed } = await withDeadLetterQueue(cluster);
  const first = await deadJob(queue, [step("a"), step("b")]);
  await queue.call("POST", `/messages/${first.ref}/retry`);
  const moved = await queue.receiveOne();
  await kill(queue, moved);
  const replacement = await rerun(queue, first.ref, { from: "b" });
  expect(await rerun(queue, moved.ref, { from: "b" })).toBe(replacement);
  for (const { ref } of [first, moved]) expect(await queue.job(ref)).toMatchObject({ outcome: "cancelled", duplicateOf: replacement });
  expect([await recordsOf(queue, replacement), await failed.receive()]).toEqual([["step a"], []]);
});

test("a replacement keeps the sender's id when a redrive moves it out of a dead-letter queue", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await withDeadLetterQueue(cluster);
  const ref = await rerun(queue, (await deadJob(queue, [], { id: "order-1" })).ref);
  await kill(queue, await queue.receiveOne());
  await queue.call("POST", `/messages/${ref}/retry`);
  expect((await queue.receiveOne()).headers).toContainEqual({ name: "pico-first-message-id", value: "order-1" });
});

test("a job that has died of an invalid header is rerun, and does not die of it again", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await queue.sendAll([{ body: "a", headers: [{ name: "pico-attempts-max", value: "many" }] }]);
  expect(await queue.receive()).toEqual([]);
  const [{ ref }] = await queue.dead();
  using pause = pauseBeforeCommit();
  const response = rerun(queue, ref);
  await pause.reached;
  expect(await queue.receive()).toEqual([]);
  pause.resume();
  const replacement = await response;
  expect([await queue.refsReceived(), await queue.dead()]).toEqual([[replacement], []]);
});

function withGetter(prototype: object, name: string, value: number): Disposable {
  const original = Object.getOwnPropertyDescriptor(prototype, name);
  Object.defineProperty(prototype, name, { ...original, get: () => value });
  return { [Symbol.dispose]: () => Object.defineProperty(prototype, name, original) };
}

test("at its limit of waiting replacements a queue refuses a rerun, until one of them ends", async () => {
  await using cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, queueSleepers: 1 };
  const queue = await JobRequests.create(cluster, SETTINGS);
  const [first, second] = [await deadJob(queue), await deadJob(queue)];
  const waiting = await rerun(queue, first.ref);
  // The real limit takes over 100,000 reruns.
  using _linkCount = withGetter(RerunLinks.prototype, "size", 1 + 2 * SETTLED_RERUNS_MAX);
  const error = await queue.errorOf("POST", `/messages/${second.ref}/rerun`, {});
  expect(error).toStartWith("409 the queue has its limit of 1 reruns that have not ended");
  expect([await rerun(queue, first.ref), await queue.fates(second.ref)]).toEqual([waiting, ["dead"]]);
  await queue.ackAll();
  expect(await queue.fates(await rerun(queue, second.ref))).toEqual(["ready"]);
});

test("no link is forgotten while its replacement is in the source, and the others are limited", () => {
  const waitingCount = SETTLED_RERUNS_MAX + 1;
  const links = new RerunLinks(({ offset }) => offset >= waitingCount);
  const jobAt = (segmentId: number, offset: number) => ({ segmentId, offset, timestampMs: 5 });
  for (let offset = 0; offset < 2.5 * waitingCount; offset++) {
    links.set({ replaced: [jobAt(0, offset)], replacement: jobAt(1, offset), digest: "", letter: { streamId: 1, offset } });
  }
  expect(links.all().reduce((count, { replacement }) => count + Number(replacement.offset < waitingCount), 0)).toBe(waitingCount);
  expect(links.size).toBeLessThanOrEqual(1.2 * (waitingCount + SETTLED_RERUNS_MAX));
  expect(links.find(jobAt(0, waitingCount))).toBeUndefined();
});
