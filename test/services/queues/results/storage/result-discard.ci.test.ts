/** What a discard of old results removes and keeps, in each place that an output can have. The model checks it against crashes. */
import { describe, expect, spyOn, test } from "bun:test";
import { PicoError } from "../../../../../src/lib/errors.ts";
import { ClusterStreams } from "../../../../../src/services/cluster/cluster-streams.ts";
import { Intake } from "../../../../../src/services/queues/core/intake/intake.ts";
import { JobStreams } from "../../../../../src/services/queues/results/storage/job-streams.ts";
import { PackReader } from "../../../../../src/services/queues/results/storage/packs/pack-reader.ts";
import { ChildPoller } from "../../../../../src/services/queues/workflows/children/child-poller.ts";
import { Parents } from "../../../../../src/services/queues/workflows/children/parents.ts";
import { eventually } from "../../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { Family, UPKEEP_MS } from "../../workflows/children/family.ts";

const SETTINGS = { leaseMs: HOUR_MS, outputTtlMs: 720 * HOUR_MS };
const NOTHING = { discardedBytes: 0, kept: [] };
const LARGE = "x".repeat(70_000);
const OUTAGE = new PicoError("unavailable", "node 2 is down");

const nowOf = (queue) => Math.floor(queue.node.core.metadata.databaseNowMs());
const discard = (queue, before = nowOf(queue) + 1) => queue.call("POST", "/discard-results", { before });
const errorOfDiscard = (queue) => queue.errorOf("POST", "/discard-results", { before: nowOf(queue) + 1 });
const report = (queue, { ref, receipt }, body) => queue.call("POST", `/messages/${ref}/output`, { receipt, ...body });
const outputOf = (queue, ref) => queue.call("GET", `/messages/${ref}/output?from=0`);
const endsOf = (queue, ...refs) => Promise.all(refs.map(async (ref) => (await outputOf(queue, ref)).end?.type));

async function running(queue, options = {}) {
  await queue.post({ output: true, ...options });
  return queue.receiveOne();
}

async function finished(queue, result, options = {}) {
  const job = await running(queue, options);
  await report(queue, job, { result });
  await queue.settle({ ack: [job.receipt] });
  return job.ref;
}

/** Makes a method of `ClusterStreams` fail for the streams with this prefix. */
function failFor(method, prefix) {
  const original = ClusterStreams.prototype[method];
  return spyOn(ClusterStreams.prototype, method).mockImplementation(function (name, ...rest) {
    return name.startsWith(prefix) ? Promise.reject(OUTAGE) : original.call(this, name, ...rest);
  });
}

describe.each([
  ["inline", "small", 10],
  ["in a pack", "small", 2 * UPKEEP_MS],
  ["in its own stream", LARGE, 10],
])("a result %s", (_place, value, pauseMs) => {
  /** Returns once the result is in its place. */
  async function stored(queue, options = {}) {
    const ref = await finished(queue, value, options);
    await queue.cluster.clock.advance(pauseMs);
    return ref;
  }

  test("is discarded permanently if it is old enough, and a repeat finds nothing", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster, SETTINGS);
    const old = await stored(queue);
    const before = nowOf(queue);
    const recent = await stored(queue);
    const { discardedBytes, kept } = await discard(queue, before);
    expect(kept).toEqual([]);
    expect(discardedBytes).toBeWithin(value.length, value.length + 1000);
    expect(await discard(queue, before)).toEqual(NOTHING);
    expect((await outputOf(queue, old)).end).toMatchObject({ outcome: "succeeded", error: expect.stringContaining("been discarded") });
    queue = await queue.restart();
    await cluster.clock.advance(UPKEEP_MS);
    expect(await endsOf(queue, old, recent)).toEqual(["removed", "result"]);
  });

  test("stays if the queue is protected, and after a purge", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    const ref = await stored(queue);
    await queue.call("POST", "/purge");
    await queue.call("PATCH", "", { protected: true });
    expect(await errorOfDiscard(queue)).toStartWith('409 queue "jobs" is protected, so it cannot have its results discarded');
    expect(await endsOf(queue, ref)).toEqual(["result"]);
  });

  test("stays while a repeated send would ask for it", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { ...SETTINGS, deduplicationMs: 60_000 });
    const plain = await stored(queue);
    const original = await stored(queue, { id: "a" });
    expect((await discard(queue)).kept).toEqual(["duplicates"]);
    expect(await endsOf(queue, plain, await queue.post({ output: true, id: "a" }))).toEqual(["removed", "result"]);
    await cluster.clock.advance(61_000);
    expect((await discard(queue)).kept).toEqual([]);
    expect(await endsOf(queue, original)).toEqual(["removed"]);
  });

  test("stays until the stream of finished jobs has it", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    const earlier = await stored(queue);
    await queue.call("PATCH", "", { finishedJobs: "/finished" });
    using failure = failFor("append", "/finished");
    const waiting = await stored(queue);
    expect((await discard(queue)).kept).toEqual(["finished_jobs"]);
    expect(await endsOf(queue, earlier, waiting)).toEqual(["removed", "result"]);
    failure.mockRestore();
    await cluster.clock.advance(3 * UPKEEP_MS);
    expect((await discard(queue)).kept).toEqual([]);
    expect(await endsOf(queue, waiting)).toEqual(["removed"]);
  });

  test("stays until its parent has copied it, although the parent's queue has never asked for it", async () => {
    await using family = await Family.create();
    const earlier = await stored(family.children);
    using silence = spyOn(ChildPoller.prototype, "poll").mockImplementation(() => {});
    const parent = await family.waiting();
    await family.finishChild(value);
    await family.cluster.clock.advance(pauseMs);
    await family.restart();
    expect((await discard(family.children)).kept).toEqual(["parents"]);
    expect(await endsOf(family.children, earlier)).toEqual(["removed"]);
    silence.mockRestore();
    await family.cluster.clock.advance(UPKEEP_MS);
    expect(await family.woken(parent)).toEqual([{ type: "result", value }]);
    expect((await discard(family.children)).kept).toEqual([]);
    expect(await endsOf(family.children, ...parent.refs)).toEqual(["removed"]);
  });

  test("stays until its job is acknowledged, as do the reports of jobs that can run or be redriven", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    const [unacknowledged, leased, dead] = [await running(queue), await running(queue), await running(queue)];
    await report(queue, unacknowledged, { result: value });
    for (const job of [leased, dead]) await report(queue, job, { progress: [value] });
    await queue.settle({ reject: [{ receipt: dead.receipt }] });
    await cluster.clock.advance(pauseMs);
    const haveValue = () =>
      Promise.all([unacknowledged, leased, dead].map(async ({ ref }) => (await outputOf(queue, ref)).events[0]?.value === value));
    expect(await discard(queue)).toEqual({ discardedBytes: 0, kept: ["unfinished"] });
    expect(await haveValue()).toEqual([true, true, true]);
    await queue.call("POST", "/purge", { dead: true });
    await discard(queue);
    expect(await haveValue()).toEqual([true, true, false]);
  });
});

test("a result stays for a parent whose child is its duplicate, although that lies deep in the backlog", async () => {
  await using family = await Family.create();
  const { children, cluster } = family;
  await children.call("PATCH", "", { deduplicationMs: 60_000 });
  const original = await finished(children, 7, { id: "a" });
  using _backlog = spyOn(Intake.prototype, "lookAhead").mockResolvedValue(undefined);
  using _silence = spyOn(ChildPoller.prototype, "poll").mockImplementation(() => {});
  await family.waiting([{ id: "a" }]);
  await cluster.clock.advance(61_000);
  expect((await discard(children)).kept).toEqual(["parents"]);
  expect(await endsOf(children, original)).toEqual(["result"]);
});

test("a discard succeeds even if a job becomes a dead letter meanwhile", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const job = await running(queue);
  await report(queue, job, { progress: [1] });
  const before = nowOf(queue) - HOUR_MS;
  const stored = Promise.withResolvers();
  const { append } = JobStreams.prototype;
  using _ = spyOn(JobStreams.prototype, "append").mockImplementation(async function (...values) {
    await stored.promise;
    return append.apply(this, values);
  });
  await queue.settle({ reject: [{ receipt: job.receipt }] });
  expect(await discard(queue, before)).toEqual(NOTHING);
  stored.resolve();
});

test("a discard reaches the packs of an earlier TTL, and no other queue's", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const other = new JobRequests(cluster, queue.node, "other");
  await other.call("PUT", "", SETTINGS);
  const first = await finished(queue, 1);
  await queue.call("PATCH", "", { outputTtlMs: HOUR_MS });
  const second = await finished(queue, 2);
  const foreign = await finished(other, 3);
  await cluster.clock.advance(UPKEEP_MS);
  await discard(queue);
  const later = await finished(queue, 4);
  await cluster.clock.advance(UPKEEP_MS);
  expect([await endsOf(queue, first, second, later), await endsOf(other, foreign)]).toEqual([["removed", "removed", "result"], ["result"]]);
});

test("an output whose stream is discarded does not come back from a pack that stays", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await finished(queue, 1);
  const before = nowOf(queue) + 1;
  await cluster.clock.advance(UPKEEP_MS);
  await queue.openOutput(ref);
  await discard(queue, before);
  queue = await queue.restart();
  await cluster.clock.advance(UPKEEP_MS);
  expect(await endsOf(queue, ref)).toEqual(["removed"]);
});

test("a slow read that renews a packed output does not bring it back", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { ...SETTINGS, outputTtlMs: HOUR_MS });
  const ref = await finished(queue, 1);
  await cluster.clock.advance(UPKEEP_MS);
  cluster.clock.stall(HOUR_MS / 2);
  await cluster.clock.advance(UPKEEP_MS);
  const isTrimmed = async () => queue.node.core.metadata.view.listStreams("results ", null, 1)[0].startOffset > 0;
  const renewing = Promise.withResolvers();
  const { find } = PackReader.prototype;
  // The first lookup is that of the read, and the second that of its renewal.
  using lookup = spyOn(PackReader.prototype, "find").mockImplementation(async function (origin) {
    const copy = await find.call(this, origin);
    if (lookup.mock.calls.length !== 2) return copy;
    renewing.resolve();
    await eventually(isTrimmed);
    return copy;
  });
  const reading = outputOf(queue, ref);
  await renewing.promise;
  await Promise.all([discard(queue), reading]);
  expect(await endsOf(queue, ref)).toEqual(["removed"]);
});

test("the result of a redriven child stays until its parent has ended", async () => {
  await using family = await Family.create();
  const { children, parents, cluster } = family;
  const parent = await family.waiting();
  await children.rejectAll();
  await family.woken(parent);
  await children.call("POST", "/redrive");
  await family.finishChild(7);
  await cluster.clock.advance(2 * UPKEEP_MS);
  expect((await discard(children)).kept).toEqual(["parents"]);
  expect(await endsOf(children, ...parent.refs)).toEqual(["result"]);
  await parents.cancel(parent.ref);
  await family.untilCleaned();
  await discard(children);
  expect(await endsOf(children, ...parent.refs)).toEqual(["removed"]);
});

test("the results of a partial call stay while its parent sleeps, because the whole call copies them again", async () => {
  await using family = await Family.create();
  const parent = await family.startParent();
  const child = await family.sendChild(parent);
  await family.store(parent, family.callOf([child], "work (partial 1)"));
  await family.finishChild(7);
  await family.untilOpen(parent, 0);
  await family.sleep(parent);
  family.cluster.clock.stall(HOUR_MS);
  await family.cluster.clock.advance(4 * UPKEEP_MS);
  await family.restart();
  expect(await discard(family.children)).toEqual({ discardedBytes: 0, kept: ["parents"] });
});

test("nothing is discarded while a queue of parents cannot be asked", async () => {
  await using family = await Family.create(new PayloadCluster(), 2);
  const ref = await finished(family.children, 1);
  await family.waiting();
  using failure = spyOn(Parents.prototype, "listAwaited").mockRejectedValue(OUTAGE);
  expect(await errorOfDiscard(family.children)).toMatch(/^503 nothing was discarded, because a queue .*: node 2 is down$/);
  expect(await endsOf(family.children, ref)).toEqual(["result"]);
  failure.mockRestore();
  await discard(new JobRequests(family.cluster, family.parents.node, "children"));
  expect(await endsOf(family.children, ref)).toEqual(["removed"]);
});

test("an output that has failed to get its stream is reported as kept", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await finished(queue, 1);
  using failure = failFor("ensure", "/jobs/output/");
  await expect(queue.openOutput(ref)).rejects.toThrow(OUTAGE.message);
  expect(await discard(queue)).toEqual({ discardedBytes: 0, kept: ["unavailable"] });
  failure.mockRestore();
  expect((await discard(queue)).kept).toEqual([]);
  expect(await endsOf(queue, ref)).toEqual(["removed"]);
});

test("a discard that fails halfway does not claim to have done nothing", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const refs = [await finished(queue, 1), await finished(queue, LARGE)];
  using failure = spyOn(ClusterStreams.prototype, "deleteById").mockRejectedValue(OUTAGE);
  expect(await errorOfDiscard(queue)).toStartWith("504 ");
  failure.mockRestore();
  await discard(queue);
  expect(await endsOf(queue, ...refs)).toEqual(["removed", "removed"]);
});

test("a time that is missing, malformed or in the future discards nothing", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await finished(queue, 1);
  const bodies = [undefined, null, "7d", -1, 1e300, nowOf(queue) + HOUR_MS].map((before) => ({ before }));
  for (const body of [undefined, ...bodies, { before: nowOf(queue) + 1, dryRun: true }]) {
    expect(await queue.errorOf("POST", "/discard-results", body)).toStartWith("400 ");
  }
  expect(await endsOf(queue, ref)).toEqual(["result"]);
});
