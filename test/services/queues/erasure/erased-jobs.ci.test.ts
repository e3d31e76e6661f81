import { describe, expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import { ErasedJobs } from "../../../../src/services/queues/erasure/erased-jobs.ts";
import { QUEUE_LOOKAHEAD } from "../../../../src/wire/queue-settings.ts";
import { eventually } from "../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { bodiesOf, receiptsOf } from "../queue-requests.ts";
import { Stage } from "../service/hosting/stage.ts";
import { Family } from "../workflows/children/family.ts";
import {
  createSibling,
  ERASED,
  erase,
  followErasure,
  holdRemoval,
  listed,
  NO_JOBS,
  OTHER,
  postDead,
  startErasure,
  untilUnreadable,
  WITH_DEAD_LETTER_QUEUE,
} from "./erasing.ts";

describe("the jobs of an erased key", () => {
  test("are cancelled whether they are leased, in a backoff, ready or delayed, and stay so after a crash", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { leaseMs: HOUR_MS });
    const leased = await queue.post(ERASED);
    const backingOff = await queue.post(ERASED);
    const otherLeased = await queue.post(OTHER);
    const [first, second, third] = await queue.receive();
    await queue.settle({ retry: [{ receipt: second.receipt, delayMs: HOUR_MS }] });
    const ready = await queue.post({ ...ERASED, id: "order" });
    const delayed = await queue.post({ ...ERASED, delayMs: HOUR_MS });
    await queue.post(OTHER);
    await queue.post({ ...OTHER, delayMs: HOUR_MS });
    expect(await queue.describe()).toMatchObject({ ready: 2, leased: 2, delayed: 3 });

    await erase(queue);
    const restarted = await queue.restart();
    expect(await restarted.describe()).toMatchObject({ ready: 1, leased: 1, delayed: 1, lost: 0 });
    expect(await restarted.fates(leased, backingOff, ready, delayed)).toEqual(["cancelled", "cancelled", "cancelled", "done"]);
    for (const state of ["ready", "leased", "delayed"]) expect(await listed(restarted, state)).toEqual(["other"]);
    expect(await restarted.refOf("order")).toBeNull();
    expect(await restarted.settle({ ack: [first.receipt, third.receipt] })).toEqual([first.receipt]);
    expect(await restarted.fates(otherLeased)).toEqual(["succeeded"]);
  });

  test("no longer hold up a later job of that key in an ordered queue", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { ordered: true });
    await queue.post({ ...ERASED, delayMs: HOUR_MS });
    await queue.describe();
    await startErasure(queue);
    await queue.post({ ...ERASED, body: "later" });
    await untilUnreadable(queue);
    expect(bodiesOf(await queue.receive())).toEqual(["later"]);
  });

  test("are cancelled in a paused queue, over several pages of entries and deferred jobs", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { keyConcurrencyMax: 1 });
    for (let batch = 0; batch < 4; batch++) await queue.sendAll([...Array(900).fill(ERASED), OTHER]);
    await queue.call("PATCH", "", { paused: true });
    expect(await cluster.during(queue.describe())).toMatchObject({ ready: 3604 });
    await erase(queue);
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, ready: 4 });
  });

  test("are cancelled in each queue of a topic, on whichever node it runs, and no other queue is asked", async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start(1);
    await new PicoClient({ url: node.url }).topic("/jobs").create({ partitions: 3 });
    const queue = new JobRequests(cluster, node);
    await queue.call("PUT", "", {});
    const remote = await createSibling(new JobRequests(cluster, await cluster.start(2)), "remote", { source: "/jobs" });
    const unrelated = await createSibling(queue, "unrelated");
    for (const each of [queue, unrelated]) for (const job of [ERASED, OTHER]) await each.post({ ...job, delayMs: HOUR_MS });
    for (const each of [queue, remote]) expect(await each.describe()).toMatchObject({ delayed: 2 });
    await erase(queue);
    for (const each of [queue, remote]) expect(await each.describe()).toMatchObject({ ...NO_JOBS, delayed: 1 });
    expect(await listed(unrelated, "delayed")).toEqual(["secret", "other"]);
  });

  test("leave a drained queue empty if they were in its backlog", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await queue.sendAll([ERASED, OTHER, ERASED, ERASED]);
    await erase(queue);
    const jobs = await queue.receive();
    expect(bodiesOf(jobs)).toEqual(["other"]);
    await queue.settle({ ack: receiptsOf(jobs) });
    expect(await queue.describe()).toMatchObject(NO_JOBS);
  });

  test("are cancelled, and not delivered from memory, if a worker reaches them before the erasure does", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const ref = await queue.post(ERASED);
    await queue.post(OTHER);
    await queue.describe();
    using _held = holdRemoval();
    await startErasure(queue);
    await followErasure(queue, ({ stage, note }) => stage === "readers" && note.includes("cancelling"));
    expect(bodiesOf(await queue.receive())).toEqual(["other"]);
    expect(await queue.fates(ref)).toEqual(["cancelled"]);
  });

  test("end the outputs that clients follow, and count as succeeded if their result is stored", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { leaseMs: HOUR_MS });
    const finished = await queue.post({ ...ERASED, output: true });
    await queue.call("POST", `/messages/${finished}/output`, { receipt: (await queue.receiveOne()).receipt, result: 7 });
    const streams = [];
    for (const delayMs of [0, HOUR_MS]) streams.push(await queue.openOutput(await queue.post({ ...ERASED, output: true, delayMs })));
    await queue.describe();
    streams.push(await queue.openOutput(await queue.post({ ...ERASED, output: true })));
    await erase(queue);
    for (const stream of streams) expect(await queue.eventsOf(stream)).toMatchObject([{ type: "removed" }]);
    expect(await queue.fates(finished)).toEqual(["succeeded"]);
  });

  test("are recorded as finished without their key and body, even if they were redriven", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await postDead(queue, ERASED);
    await queue.call("POST", "/redrive");
    await queue.post(ERASED);
    await queue.call("PATCH", "", { finishedJobs: "/finished" });
    await queue.describe();
    await erase(queue);
    await cluster.clock.advance(2000);
    const records = await queue.node.records("/finished");
    expect(records.map(({ body }) => JSON.parse(body))).toMatchObject(Array(2).fill({ outcome: "cancelled", bodyOmitted: true }));
    expect(JSON.stringify(records)).not.toMatch(/"ann"|secret/);
  });

  test("are cancelled if they have died, and their dead letters cannot be stored", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    await queue.post(ERASED);
    await queue.post(OTHER);
    await queue.rejectAll();
    expect(await queue.describe()).toMatchObject({ dead: 2, stalled: expect.stringContaining("dead letters cannot be appended") });
    await erase(queue);
    await createSibling(queue, "failed");
    await cluster.clock.advance(3000);
    expect(bodiesOf(await queue.dead())).toEqual(["other"]);
  });

  test("end in the compacted part of a source, where a running job that was only replaced can still finish", async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/jobs", { "pico-compact": "true" });
    const queue = new JobRequests(cluster, node);
    await queue.call("PUT", "", { leaseMs: 12 * HOUR_MS });
    await queue.post(OTHER);
    const running = await queue.receiveOne();
    for (const job of [ERASED, OTHER]) await queue.post({ ...job, delayMs: 12 * HOUR_MS });
    await queue.describe();
    await cluster.during(node.core.engine.uploadNow());
    await eventually("the source is compacted", async () => {
      await cluster.skip(HOUR_MS / 4);
      return (await node.records("/jobs")).length === 2;
    });
    await erase(queue);
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, leased: 1, delayed: 1 });
    expect(await queue.settle({ ack: [running.receipt] })).toEqual([]);
  });

  test("are cancelled in a queue that is unloaded for lack of memory", async () => {
    await using stage = await Stage.start();
    const queue = await stage.create();
    await queue.settle({ reject: [{ receipt: (await queue.start(ERASED)).receipt, error: "bad" }] });
    await queue.snooze(await queue.start(ERASED));
    await queue.snooze(await queue.start(OTHER));
    await stage.unloadAll();
    const { erasures } = stage.node.core;
    await stage.node.finish(erasures.start("/jobs", [Buffer.from(ERASED.key)]));
    await eventually("the records are unreadable", async () => {
      await stage.node.jump(500);
      return (await stage.node.finish(erasures.status("/jobs"))).milestone !== "started";
    });
    expect(await queue.call("GET", "")).toMatchObject({ ...NO_JOBS, delayed: 1 });
  });

  test("are cancelled in the queue of a fork's fork, which keeps those that were sent to the forks", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await queue.sendAll([ERASED, ERASED]);
    await queue.node.fork("/fork", "/jobs", 2);
    await queue.sendAll([ERASED, ERASED]);
    await queue.node.appendBatch("/fork", [{ ...ERASED, body: "own" }]);
    await queue.node.fork("/nested", "/fork", 3);
    const nested = await createSibling(queue, "nested", { source: "/nested", leaseMs: HOUR_MS });
    const [inherited, , own] = await nested.receive();
    await nested.settle({ reject: [inherited, own].map(({ receipt }) => ({ receipt, error: "bad" })) });
    expect(await nested.describe()).toMatchObject({ leased: 1, dead: 2 });
    await erase(queue);
    expect(await nested.describe()).toMatchObject({ ...NO_JOBS, dead: 1 });
    expect(bodiesOf(await nested.dead())).toEqual(["own"]);
  });

  test("stay if the queue is protected, because the erasure is refused", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { protected: true });
    await queue.post(ERASED);
    await expect(startErasure(queue)).rejects.toMatchObject({ message: expect.stringContaining("protected") });
    expect(await listed(queue, "ready")).toEqual(["secret"]);
  });
});

describe("an erased job of a workflow", () => {
  test("has its steps deleted, and its children cancelled", async () => {
    await using family = await Family.create();
    await family.parents.post(ERASED);
    const parent = await family.parents.receiveOne();
    const child = await family.sendChild(parent);
    await family.store(parent, family.callOf([child]));
    await family.sleep(parent);
    await erase(family.parents);
    await family.untilCleaned();
    expect(await family.children.fates(child)).toEqual(["cancelled"]);
  });

  test.each([
    ["that its queue has read", 0],
    ["deep in the backlog", QUEUE_LOOKAHEAD + 2000],
  ])("wakes its parent if it is a child %s", async (_, earlierCount) => {
    await using family = await Family.create();
    for (let count = 0; count < earlierCount; count += 1000) await family.children.sendAll(Array(1000).fill("a"));
    const parent = await family.waiting([ERASED]);
    await erase(family.children);
    expect(await family.woken(parent)).toMatchObject([{ type: "removed" }]);
  });
});

describe("the dead letters of an erased key", () => {
  test("are cancelled, apart from those of later jobs", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const [, erased] = await postDead(queue, OTHER, { ...ERASED, id: "order" });
    {
      using _held = holdRemoval();
      await startErasure(queue);
      await postDead(queue, { ...ERASED, body: "later" });
    }
    await untilUnreadable(queue);
    expect(bodiesOf(await queue.dead())).toEqual(["other", "later"]);
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, dead: 2 });
    expect(await queue.fates(erased)).toEqual(["cancelled"]);
    expect(await queue.refOf("order")).toBeNull();
    await queue.call("POST", "/redrive");
    expect(bodiesOf(await queue.receive())).toEqual(["other", "later"]);
  });

  test("are cancelled if they have been redriven, whether or not the queue has read them again", async () => {
    await using cluster = new PayloadCluster();
    cluster.budgets = { ...cluster.budgets, queueEntries: 100 };
    const queue = await JobRequests.create(cluster, { leaseMs: HOUR_MS });
    for (let batch = 0; batch < 3; batch++) {
      await queue.sendAll([...Array(499).fill(ERASED), OTHER]);
      while ((await queue.describe()).ready > 0) await queue.rejectAll();
    }
    await cluster.during(queue.call("POST", "/redrive"));
    await queue.receiveOne();
    await erase(queue);
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, ready: 3 });
    expect(bodiesOf(await queue.receive())).toEqual(["other", "other", "other"]);
  });

  test("are cancelled in a stream that the queue has used earlier", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/first" });
    await postDead(queue, OTHER, ERASED);
    await queue.call("PATCH", "", { deadLetters: "/second" });
    await erase(queue);
    await queue.call("PATCH", "", { deadLetters: "/first" });
    expect(bodiesOf(await queue.dead())).toEqual(["other"]);
  });

  test("are cancelled if their source has been deleted and created again", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await postDead(queue, OTHER, ERASED);
    await queue.node.delete("/jobs");
    await cluster.clock.advance(1000);
    await queue.node.create("/jobs");
    await erase(queue);
    expect(bodiesOf(await queue.dead())).toEqual(["other"]);
  });

  test("are cancelled in a fork if another fork is erased together with their deleted source", async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/deleted");
    await node.appendBatch("/deleted", [OTHER, ERASED]);
    for (const name of ["/erased", "/sibling"]) await node.fork(name, "/deleted", 2);
    await node.delete("/deleted");
    const erased = new JobRequests(cluster, node, "erased");
    const sibling = await createSibling(erased, "sibling", { source: "/sibling" });
    await postDead(sibling);
    await erase(erased);
    expect(bodiesOf(await sibling.dead())).toEqual(["other"]);
    expect((await node.core.erasures.status("/erased")).reached).toEqual(["1 dead letter"]);
  });

  test("are cancelled in a dead-letter queue", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    const failed = await createSibling(queue, "failed");
    await postDead(queue, OTHER, ERASED);
    await erase(queue);
    expect(bodiesOf(await failed.receive())).toEqual(["other"]);
  });

  test("keep the erasure from becoming unreadable while the dead-letter queue cannot cancel them", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    const failed = await createSibling(queue, "failed");
    await postDead(queue, ERASED);
    {
      const { step } = ErasedJobs.prototype;
      using _failing = spyOn(ErasedJobs.prototype, "step").mockImplementation(function (search, progress) {
        return search.kind === "copies" ? Promise.reject(unavailable("its node is down")) : step.call(this, search, progress);
      });
      await startErasure(queue);
      await followErasure(queue, ({ stage, note }) => stage === "readers" && note.includes("its node is down"));
    }
    await untilUnreadable(queue);
    expect(await failed.receive()).toEqual([]);
  });

  test("are not copied to the source by a retry, a redrive or a rerun during the erasure", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    await createSibling(queue, "failed");
    const [retried, rerun] = await postDead(queue, ERASED, ERASED, OTHER);
    {
      using _held = holdRemoval();
      await startErasure(queue);
      await queue.call("POST", `/messages/${retried}/retry`);
      expect(await queue.errorOf("POST", `/messages/${rerun}/rerun`, {})).toContain("the job is being erased");
      await queue.call("POST", "/redrive");
    }
    await untilUnreadable(queue);
    expect(bodiesOf(await queue.node.records("/jobs"))).not.toContain("secret");
    expect(bodiesOf(await queue.receive())).toEqual(["other"]);
  });
});

test("a queue whose source is being erased is not deleted, and goes on delivering", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, {});
  await postDead(queue, OTHER);
  await queue.post(ERASED);
  await queue.post(OTHER);
  await erase(queue);
  await expect(cluster.during(queue.node.core.queues.delete(queue.name))).rejects.toThrow("until its erasure");
  expect(await queue.describe()).toMatchObject({ dead: 1 });
  expect(bodiesOf(await queue.receive())).toEqual(["other"]);
});
