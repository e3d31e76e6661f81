/** One erasure of a source, and the keyed copies that its queues have made. */
import { describe, expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { ClusterStreams } from "../../../../src/services/cluster/cluster-streams.ts";
import { DeadLetterStreamOptions } from "../../../../src/services/queues/dead-letters/stream-options.ts";
import { RemainsPlan } from "../../../../src/services/queues/erasure/remains-plan.ts";
import { holdersOf } from "../../erasure/stored-bytes.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { bodiesOf } from "../queue-requests.ts";
import { Family } from "../workflows/children/family.ts";
import {
  createSibling,
  ERASED,
  erase,
  expectBytesGone,
  followErasure,
  holdRemoval,
  NO_JOBS,
  OTHER,
  postDead,
  postDone,
  startErasure,
  statusOf,
  unreachedOf,
  untilTrimmed,
  untilUnreadable,
  WITH_DEAD_LETTER_QUEUE,
  withoutOriginsInLetters,
  wordsIn,
} from "./erasing.ts";

const LATER = { ...ERASED, body: "later" };
const UNRELATED = { ...ERASED, body: "unrelated" };

describe("an erasure of a source", () => {
  test("removes the bytes of its dead letters, reruns, kept jobs and finished jobs, and says so", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { finishedJobs: "/finished" });
    const [, rerun] = await postDead(queue, OTHER, ERASED, ERASED);
    await queue.call("POST", `/messages/${rerun}/rerun`, {});
    await queue.rejectAll();
    await queue.dead();
    await postDone(queue, { ...ERASED, id: "erased" }, { ...OTHER, id: "kept" });
    await untilTrimmed(queue);
    await erase(queue);

    expect(await wordsIn(queue, "/jobs/dead")).toEqual(["other"]);
    expect(await wordsIn(queue, "/finished")).toEqual(["other", "other"]);
    expect((await statusOf(queue)).reached).toEqual(["3 dead letters", "1 finished job", "4 records in streams of finished jobs"]);
    expect(await unreachedOf(queue)).toEqual([]);
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, dead: 1 });
    await expectBytesGone(queue);
    expect(await holdersOf(cluster, queue.node.core, OTHER.body)).not.toEqual([]);
  });

  test("leaves the copies of another source, of a later send and of a fork's own jobs in shared streams", async () => {
    await using cluster = new PayloadCluster();
    const shared = { deadLetters: "/failed", finishedJobs: "/finished" };
    const queue = await JobRequests.create(cluster, { ...shared, trim: false });
    const unrelated = await createSibling(queue, "unrelated", shared);
    await postDead(queue, ERASED);
    await postDead(unrelated, UNRELATED);
    await queue.node.fork("/fork", "/jobs", 1);
    const ofFork = await createSibling(queue, "fork", { ...shared, source: "/fork" });
    const [own] = await postDead(ofFork, { ...ERASED, body: "other" });
    await ofFork.call("POST", `/messages/${own}/rerun`, {});
    {
      using _held = holdRemoval();
      await startErasure(queue);
      await postDead(queue, LATER);
    }
    await untilUnreadable(queue);

    for (const stream of ["/failed", "/finished"]) expect((await wordsIn(queue, stream)).sort()).toEqual(["later", "other", "unrelated"]);
    expect(bodiesOf(await queue.dead())).toEqual(["later"]);
    expect(bodiesOf(await unrelated.dead())).toEqual(["unrelated"]);
    expect(bodiesOf(await ofFork.receive())).toEqual(["other"]);
    await expectBytesGone(queue);
  });

  test("reaches the streams that the queue has used earlier", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/old-failed", finishedJobs: "/old-finished" });
    await postDead(queue, ERASED, OTHER);
    await queue.call("POST", "/redrive");
    await queue.ackAll();
    await cluster.during(queue.call("PATCH", "", { deadLetters: "/failed", finishedJobs: "/finished" }));
    await erase(queue);
    expect(await wordsIn(queue, "/old-failed")).toEqual(["other"]);
    expect(await wordsIn(queue, "/old-finished")).toEqual(["other", "other"]);
  });

  test("reaches what a deleted queue has left", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed", finishedJobs: "/finished" });
    await postDead(queue, ERASED, OTHER);
    await postDone(queue, { ...ERASED, id: "erased" });
    await cluster.during(queue.node.core.queues.delete(queue.name, true));
    await erase(queue);
    for (const stream of ["/failed", "/finished"]) expect(await wordsIn(queue, stream)).toEqual(["other"]);
    await expectBytesGone(queue);
  });

  test("tells its own copies from another source's in a queue on another node that has trimmed the letters which it read", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/second" });
    const unrelated = await createSibling(queue, "unrelated", { deadLetters: "/second" });
    const remote = new JobRequests(cluster, await cluster.start(2));
    await new PicoClient({ url: queue.node.url }).topic("/third").create({ partitions: 3 });
    const second = await createSibling(remote, "second", { deadLetters: "/third", finishedJobs: "/finished" });
    await postDead(queue, ERASED);
    await postDead(unrelated, UNRELATED);
    await postDead(second);
    await cluster.clock.advance(1000);
    await second.node.trim("/second", 2);
    await erase(queue);
    expect(bodiesOf(await second.dead())).toEqual(["unrelated"]);
    expect(await wordsIn(second, "/finished")).toEqual(["unrelated"]);
    await expectBytesGone(queue);
  });

  test.each([
    ["another source's dead letter", true],
    ["a job that was sent straight to it", false],
  ])("removes the result of its dead letter from a queue that has nothing else of it, but not that of %s", async (_, isShared) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
    const reader = await createSibling(queue, "failed", { keepFinishedMs: 0, trim: true });
    const succeed = async (result) => {
      const { ref, receipt } = await reader.receiveOne();
      await reader.call("POST", `/messages/${ref}/output`, { receipt, result });
      await reader.settle({ ack: [receipt] });
      return ref;
    };
    await postDead(queue, { ...ERASED, output: true });
    await succeed(ERASED.body);
    const job = { ...UNRELATED, output: true };
    await (isShared ? postDead(await createSibling(queue, "unrelated", { deadLetters: "/failed" }), job) : reader.post(job));
    const ref = await succeed(UNRELATED.body);
    await untilTrimmed(reader);
    const restarted = await queue.restart();
    await erase(restarted);
    await expectBytesGone(restarted);
    const output = await new JobRequests(cluster, restarted.node, "failed").call("GET", `/messages/${ref}/output`);
    expect(JSON.stringify(output)).toContain(UNRELATED.body);
    expect(await unreachedOf(restarted)).toEqual([]);
  });

  test("follows finished jobs into the queues that read them", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { finishedJobs: "/finished" });
    const reader = await createSibling(queue, "finished", { finishedJobs: "/twice", trim: false });
    await postDone(queue, ERASED, OTHER);
    await postDead(reader);
    await postDone(queue, ERASED, OTHER);
    await erase(queue);
    expect(await reader.describe()).toMatchObject({ ...NO_JOBS, ready: 1, dead: 1 });
    for (const stream of ["/finished/dead", "/twice"]) expect(await wordsIn(queue, stream)).toEqual(["other"]);
    await expectBytesGone(queue);
  });

  test("ends in a circle of queues, and goes on after a kill", async () => {
    await using cluster = new PayloadCluster();
    const before = await JobRequests.create(cluster, { deadLetters: "/second" });
    const second = await createSibling(before, "second", { deadLetters: "/jobs" });
    await postDead(before, ERASED, OTHER);
    for (const each of [second, before, second]) await postDead(each);
    {
      using planning = spyOn(RemainsPlan.prototype, "continueUntil").mockResolvedValue(null);
      await startErasure(before);
      await followErasure(before, () => planning.mock.calls.length > 0);
    }
    const queue = await before.restart();
    await expectBytesGone(queue);
    expect(bodiesOf(await queue.receive())).toEqual(["other"]);
  });

  test("names children and parents only if the queue has any", async () => {
    await using family = await Family.create();
    await family.waiting([OTHER]);
    await family.children.receiveOne();
    for (const [queue, place] of [
      [family.parents, "child jobs"],
      [family.children, "results in parents"],
    ]) {
      await erase(queue);
      expect(await unreachedOf(queue)).toEqual([expect.stringContaining(place)]);
    }
  });

  test("leaves the copies, and names them, while the cluster has a node of release 0.11.0", async () => {
    await using cluster = new PayloadCluster();
    const queue = new JobRequests(cluster, await cluster.start(1, 17));
    await queue.call("PUT", "", {});
    await postDead(queue, OTHER, ERASED);
    await erase(queue);
    expect(bodiesOf(await queue.dead())).toEqual(["other"]);
    expect(await wordsIn(queue, "/jobs/dead")).toEqual(["other", "secret"]);
    expect((await statusOf(queue)).reached).toEqual([]);
    expect(await unreachedOf(queue)).toContainEqual(expect.stringContaining("streams of dead letters"));
  });

  test("names a stream of copies that has been protected since the request, and schedules", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { finishedJobs: "/finished" });
    await queue.call("PUT", "/schedules/daily", { cron: "0 0 * * *" });
    await postDone(queue, ERASED);
    {
      using _held = holdRemoval();
      await startErasure(queue);
      await new PicoClient({ url: queue.node.url }).topic("/finished").updateSettings({ protected: true });
    }
    await untilUnreadable(queue);
    expect(await wordsIn(queue, "/finished")).toEqual(["secret"]);
    expect(await unreachedOf(queue)).toEqual([
      expect.stringContaining("1 protected stream"),
      expect.stringContaining("schedules of 1 queue"),
    ]);
  });

  test.each([
    ["removes them if no other source shares the stream", false],
    ["names them if another source does", true],
  ])("with letters that release 0.11.0 has made of trimmed letters %s", async (_, isShared) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/second" });
    const second = await createSibling(queue, "second");
    {
      using _old = withoutOriginsInLetters();
      await postDead(queue, ERASED);
      if (isShared) await postDead(await createSibling(queue, "unrelated", { deadLetters: "/second" }), UNRELATED);
      await postDead(second);
    }
    await queue.node.trim("/second", isShared ? 2 : 1);
    await erase(queue);
    expect(bodiesOf(await second.dead())).toEqual(isShared ? ["secret", "unrelated"] : []);
    expect(await wordsIn(queue, "/second/dead")).toEqual(isShared ? ["secret", "unrelated"] : []);
    expect(await unreachedOf(queue)).toEqual(isShared ? [expect.stringMatching(/^2 records among /)] : []);
  });
});

describe("a request for an erasure", () => {
  const request = ({ cluster, node }: JobRequests, ...allowed: string[]) =>
    cluster.during(node.core.erasures.start("/jobs", [Buffer.from(ERASED.key)], (name) => allowed.includes(name)));

  test("needs no more than its source for the default dead letters, but all other streams that it would go on to", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await postDead(queue, ERASED);
    await request(queue, "/jobs");
    await queue.call("PATCH", "", { finishedJobs: "/finished" });
    await createSibling(queue, "reader", { source: "/finished", deadLetters: "/failed" });
    for (const allowed of [[], ["/finished"], ["/failed"]]) {
      await expect(request(queue, "/jobs", ...allowed)).rejects.toMatchObject({ code: "permission_denied" });
    }
    expect(await request(queue, "/jobs", "/finished", "/failed")).toMatchObject({ requestId: 2 });
  });

  test("is refused before anything starts if a stream of a further queue is protected", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    await queue.node.create("/archive", { "pico-protected": "true" });
    await createSibling(queue, "failed", { finishedJobs: "/archive" });
    await queue.post(ERASED);
    await expect(startErasure(queue)).rejects.toMatchObject({ code: "protected", message: expect.stringContaining("/archive") });
    await expect(statusOf(queue)).rejects.toMatchObject({ code: "not_found" });
  });

  test.each([
    ["is among its options", false],
    ["has only just created it", true],
  ])("of a stream of dead letters includes those that are on their way from a queue that %s", async (_, isNew) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const letters = new JobRequests(cluster, await cluster.start(2), "jobs", "/jobs/dead");
    using options = spyOn(DeadLetterStreamOptions.prototype, "setInBackground");
    if (isNew) options.mockImplementation(() => {});
    await postDead(queue, OTHER);
    await queue.sendAll([ERASED, ERASED, OTHER]);

    const { appendCopies } = ClusterStreams.prototype;
    const released = Promise.withResolvers<void>();
    using _slow = spyOn(ClusterStreams.prototype, "appendCopies").mockImplementation(async function (...values) {
      await released.promise;
      return appendCopies.apply(this, values);
    });
    await queue.rejectAll();
    const starting = startErasure(letters);
    cluster.clock.schedule(1000, released.resolve);
    await starting;
    options.mockRestore();
    await cluster.clock.advance(1000);
    await untilUnreadable(letters);
    expect(await wordsIn(queue, "/jobs/dead")).toEqual(["other", "other"]);
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, dead: 2 });
  });

  test("of a stream of dead letters fails if letters cannot reach it", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await postDead(queue, OTHER);
    using _failing = spyOn(ClusterStreams.prototype, "appendCopies").mockRejectedValue(new PicoError("unavailable", "the node is down"));
    await postDead(queue, ERASED);
    const letters = new JobRequests(cluster, queue.node, "jobs", "/jobs/dead");
    await expect(startErasure(letters)).rejects.toThrow("nothing was erased, because dead letters are still on their way");
  });

  test("of a stream of finished jobs includes the jobs that have just ended", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { finishedJobs: "/finished" });
    await postDone(queue, OTHER);
    await queue.post(ERASED);
    await queue.ackAll();
    await erase(new JobRequests(cluster, queue.node, "jobs", "/finished"));
    await cluster.clock.advance(1000);
    expect(await wordsIn(queue, "/finished")).toEqual(["other"]);
  });
});
