/** A parent never waits for a child that has ended, and each end stays as it was stored. */

import { expect, spyOn, test } from "bun:test";
import { Engine } from "../../../../../src/engine/engine.ts";
import { listAll } from "../../../../../src/io/storage/object-store.ts";
import { unavailable } from "../../../../../src/lib/errors.ts";
import { mustRun } from "../../../../../src/services/queues/definitions/directory.ts";
import { Parents } from "../../../../../src/services/queues/workflows/children/parents.ts";
import { StepStreams } from "../../../../../src/services/queues/workflows/steps/step-streams.ts";
import { eventually } from "../../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { Family, UPKEEP_MS } from "./family.ts";

const result = (value: unknown) => ({ type: "result", value });
const removed = (text: string) => ({ type: "removed", error: expect.stringContaining(text) });

test.each([1, 2])("a parent wakes after its last child, with the children on node %d", async (nodeId) => {
  await using family = await Family.create(new PayloadCluster(), nodeId);
  const parent = await family.waiting([{}, {}, {}]);
  expect((await family.children.job(parent.refs[0])).parent).toBe(parent.ref);
  await family.finishChild(7);
  await family.children.cancel(parent.refs[1]);
  await family.untilOpen(parent, 1);
  const job = await family.parents.job(parent.ref);
  expect(job).toMatchObject({ state: "delayed", call: "work", children: { succeeded: 1, dead: 0, removed: 1, open: 1 } });
  expect(job).not.toHaveProperty("wait");
  await family.children.rejectAll();
  expect(await family.woken(parent)).toMatchObject([result(7), { outcome: "cancelled" }, { type: "dead", error: "bad" }]);
});

test.each([
  ["a purge", "purged", (children) => children.call("POST", "/purge", {})],
  ["a trim", "lost", (children) => children.node.trim(children.source, 2)],
  ["a delete of the source", "the job", (children) => children.node.delete(children.source)],
  ["a new queue of the same name", "the job", (children) => children.fetch("DELETE", "").then(() => children.call("PUT", "", {}))],
])("%s ends a ready and a delayed child", async (_, text, end) => {
  await using family = await Family.create();
  const parent = await family.waiting([{}, { delayMs: HOUR_MS }]);
  await end(family.children);
  await family.cluster.clock.advance(UPKEEP_MS);
  expect(await family.woken(parent)).toMatchObject([removed(text), removed(text)]);
});

test("an end that meets a full upload backlog is stored once there is room, without waiting for a scan", async () => {
  await using family = await Family.create();
  const parent = await family.waiting();
  const overload = unavailable("the upload backlog is full", { details: { subcode: "overloaded" } });
  using append = spyOn(StepStreams.prototype, "append").mockRejectedValueOnce(overload);
  using _ = spyOn(Engine.prototype, "waitForBacklog").mockResolvedValue();
  await family.finishChild(7);
  expect(await family.woken(parent)).toEqual([result(7)]);
  expect(append).toHaveBeenCalledTimes(2);
});

test("a result counts without its acknowledgement, and a parent that is still leased does not fall asleep", async () => {
  await using family = await Family.create();
  const parent = await family.calling();
  const { ref, receipt } = await family.children.receiveOne();
  await family.children.call("POST", `/messages/${ref}/output`, { receipt, result: 1 });
  await family.untilOpen(parent, 0);
  await family.sleep(parent);
  expect(await family.woken(parent)).toEqual([result(1)]);
});

test("a duplicate shares the end of its original", async () => {
  await using family = await Family.create();
  const parents = [await family.waiting([{ id: "a" }]), await family.waiting([{ id: "a" }])];
  await family.finishChild(1);
  for (const parent of parents) expect(await family.woken(parent)).toEqual([result(1)]);
});

test("the end of a duplicate whose original has no output names that job, and the remedy", async () => {
  await using family = await Family.create();
  const original = await family.children.post({ unique: "a" });
  const parent = await family.waiting([{ unique: "a" }]);
  const error = expect.stringMatching(new RegExp(`duplicate of ${original}, .*send every job .* with output`));
  expect(await family.woken(parent)).toEqual([{ type: "removed", outcome: "duplicate", error }]);
});

test("references that a restore has left beyond the tail or with another job end, as does a job without output", async () => {
  await using family = await Family.create();
  const parent = await family.startParent();
  const delayed = await family.sendChild(parent, { delayMs: HOUR_MS });
  const refs = [delayed.replace("-0-0-", "-0-9-"), `${delayed}0`, await family.children.post()];
  await family.store(parent, family.callOf(refs));
  await family.sleep(parent);
  expect(await family.woken(parent)).toEqual([removed("no job with this"), removed("no job with this"), removed("has no output")]);
});

test("neither a signal nor a retry ends a call", async () => {
  await using family = await Family.create();
  const parent = await family.waiting();
  await family.parents.call("POST", `/messages/${parent.ref}/signals`, { name: "work" });
  expect(await family.parents.fates(parent.ref)).toEqual(["delayed"]);
  await family.parents.call("POST", `/messages/${parent.ref}/retry`, {});
  await family.sleep(await family.parents.receiveOne());
  expect(await family.parents.job(parent.ref)).toMatchObject({ call: "work", children: { open: 1 } });
  await family.finishChild(1);
  expect(await family.woken(parent)).toEqual([result(1)]);
});

test("a child is counted once, through partial calls and a later round", async () => {
  await using family = await Family.create();
  const parent = await family.startParent();
  const refs = [await family.sendChild(parent), await family.sendChild(parent)];
  await family.store(parent, family.callOf(refs.slice(0, 1), "work (partial 1)"));
  await family.store(parent, family.callOf(refs));
  await family.sleep(parent);
  expect(await family.parents.job(parent.ref)).toMatchObject({ call: "work", children: { open: 2 } });
  await family.children.rejectAll();
  await family.woken(parent);
  await family.children.call("POST", `/messages/${refs[0]}/retry`, {});
  const again = await family.parents.receiveOne();
  await family.store(again, family.callOf(refs.slice(0, 1), "work (redriven 1)"));
  await family.sleep(again);
  expect(await family.parents.job(parent.ref)).toMatchObject({ call: "work", children: { dead: 1, open: 1 } });
  await family.finishChild(1);
  await family.woken(parent);
  expect((await family.parents.job(parent.ref)).children).toEqual({ succeeded: 1, dead: 1, removed: 0, open: 0 });
});

test("after a crash, a dead parent still gets its results", async () => {
  await using family = await Family.create();
  const parent = await family.calling();
  const child = await family.children.receiveOne();
  await family.parents.settle({ reject: [{ receipt: parent.receipt }] });
  await family.parents.dead();
  await family.restart();
  await family.finishChild(1, child);
  await family.untilOpen(parent, 0);
  expect(await family.endsOf(parent)).toEqual([result(1)]);
});

test("a new coordinator of the children is told of them again", async () => {
  await using family = await Family.create(new PayloadCluster(), 2);
  const parent = await family.waiting();
  family.children = new JobRequests(family.cluster, await family.cluster.start(2), "children");
  await family.finishChild(1);
  await family.cluster.clock.advance(UPKEEP_MS);
  expect(await family.woken(parent)).toEqual([result(1)]);
});

test("a crash between the end of one of two calls and the wake does not lose the wake", async () => {
  await using family = await Family.create();
  const parent = await family.calling();
  await family.store(parent, family.callOf([await family.sendChild(parent)], "other"));
  await family.sleep(parent);
  {
    using noteCalls = spyOn(Parents.prototype, "noteCalls").mockResolvedValue();
    await family.finishChild(1);
    await eventually(() => noteCalls.mock.calls.length > 0);
  }
  await family.restart();
  expect(await family.woken(parent)).toEqual([result(1)]);
});

test("an end that could not be stored is fetched again", async () => {
  await using family = await Family.create();
  const parent = await family.waiting();
  {
    using append = spyOn(StepStreams.prototype, "append").mockImplementation(() => Promise.reject(unavailable("the store is down")));
    await family.finishChild(1);
    await eventually(() => append.mock.calls.length > 0);
  }
  await family.cluster.clock.advance(UPKEEP_MS);
  expect(await family.woken(parent)).toEqual([result(1)]);
});

test("the queue must run from its first call until a while after its last", async () => {
  await using family = await Family.create();
  const isFlagged = () => mustRun(family.parents.node.core.metadata.view.streamByName("queue jobs"));
  const parent = await family.waiting();
  expect(isFlagged()).toBe(true);
  await family.cluster.clock.advance(8 * UPKEEP_MS);
  expect(isFlagged()).toBe(true);
  await family.finishChild(1);
  await family.woken(parent);
  await family.parents.ackAll();
  await family.cluster.clock.advance(8 * UPKEEP_MS);
  expect(isFlagged()).toBe(false);
});

test("at the limit of followed children, a small parent is followed at once, and a large one is reported and gets its turn", async () => {
  const cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, queueSleepers: 5 };
  await using family = await Family.create(cluster);
  await family.waiting(Array(5).fill({ delayMs: HOUR_MS }));
  const large = await family.waiting(Array(5).fill({}));
  expect((await family.parents.describe()).stalled).toContain("limit of 5 open children");
  await family.children.rejectAll();
  const small = await family.waiting();
  await family.finishChild(1);
  expect(await family.woken(small)).toEqual([result(1)]);
  await cluster.clock.advance(UPKEEP_MS);
  expect(await family.endsOf(large)).toEqual([]);
  await cluster.clock.advance(300_000 + UPKEEP_MS);
  expect(await family.woken(large)).toHaveLength(5);
  await cluster.clock.advance(UPKEEP_MS);
  await eventually(async () => (await family.parents.describe()).stalled === null);
});

test("a new coordinator finds a small parent behind large ones that exceed its limit", async () => {
  const cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, queueSleepers: 5 };
  await using family = await Family.create(cluster);
  for (let count = 0; count < 2; count++) await family.waiting(Array(5).fill({ delayMs: HOUR_MS }));
  const small = await family.waiting();
  await family.restart();
  await family.finishChild(1);
  expect(await family.woken(small)).toEqual([result(1)]);
});

test("ends wait for a worker whose record they have kept out twice", async () => {
  await using family = await Family.create();
  const parent = await family.calling([{}, {}, {}]);
  const step = { type: "step", name: "other" };
  for (const from of [1, 2]) {
    await family.finishChild(from);
    await family.untilOpen(parent, 3 - from);
    expect((await family.exchange(parent, from, step)).stored).toBe(false);
  }
  await family.finishChild(3);
  expect((await family.exchange(parent, 3, step)).stored).toBe(true);
  await family.untilOpen(parent, 0);
});

test("if the children's node is restored to an earlier time, a stored end stays and a forgotten child ends", async () => {
  await using family = await Family.create(new PayloadCluster(), 2);
  const { cluster } = family;
  const walKeys = async () =>
    (await Array.fromAsync(listAll(cluster.store, ""))).map(({ key }) => key).filter((key) => key.includes("/wal/2/"));
  const parent = await family.startParent();
  const first = await family.sendChild(parent);
  const copied = await walKeys();
  await family.store(parent, family.callOf([first, await family.sendChild(parent)]));
  await family.sleep(parent);
  await family.children.settle({ reject: [{ receipt: (await family.children.receiveOne()).receipt, error: "bad" }] });
  await family.untilOpen(parent, 1);
  family.children.node.core.abandon();
  await cluster.store.delete((await walKeys()).filter((key) => !copied.includes(key)));
  family.children = new JobRequests(cluster, await cluster.start(2), "children");
  await family.finishChild(1);
  await cluster.clock.advance(UPKEEP_MS);
  expect(await family.woken(parent)).toEqual([{ type: "dead", error: "bad" }, removed("no job with this")]);
});

test("a parent sleeps until shortly before the retention of its source ends, and dies only then", async () => {
  await using family = await Family.create();
  const { parents, cluster } = family;
  await fetch(`${parents.node.url}/_streams/jobs`, { method: "PATCH", body: JSON.stringify({ retentionMs: 100_000 }) });
  const fast = await family.waiting();
  const slow = await family.waiting();
  await cluster.clock.advance(80_000);
  expect(await parents.fates(fast.ref, slow.ref)).toEqual(["delayed", "delayed"]);
  await family.finishChild(1);
  expect(await family.woken(fast)).toEqual([result(1)]);
  await parents.ackAll();
  await cluster.clock.advance(UPKEEP_MS);
  await family.sleep(await parents.receiveOne());
  expect(await parents.job(slow.ref)).toMatchObject({ state: "dead", error: expect.stringMatching(/retention.*its call "work"/) });
});
