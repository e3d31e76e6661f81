/** The copies that an erasure cannot find by a queue's present settings, or by the latest records of a stream. */
import { describe, expect, spyOn, test } from "bun:test";
import { ClusterStreams } from "../../../../src/services/cluster/cluster-streams.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { Family } from "../workflows/children/family.ts";
import { Taker } from "../workflows/messages/takers.ts";
import {
  createSibling,
  ERASED,
  erase,
  expectBytesGone,
  NO_JOBS,
  OTHER,
  postDead,
  postDone,
  unreachedOf,
  withoutOriginsInLetters,
  wordsIn,
} from "./erasing.ts";

/** Until the result is disposed of, finished jobs are written as in release 0.11.0. */
function withoutOrigins() {
  const { append } = ClusterStreams.prototype;
  return spyOn(ClusterStreams.prototype, "append").mockImplementation(function (name, records, ...others) {
    const old = records.map((record) => ({ ...record, headers: record.headers.filter((header) => header.name !== "pico-origins") }));
    return append.call(this, name, name === "/finished" ? old : records, ...others);
  });
}

describe("an erasure of a stream of finished jobs", () => {
  test.each(["created", "changed"])("includes the first job of a queue that was %s to append there, and names its source", async (how) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { finishedJobs: how === "created" ? "/finished" : "/earlier" });
    if (how === "changed") await cluster.during(queue.call("PATCH", "", { finishedJobs: "/finished" }));
    await queue.sendAll([ERASED, OTHER]);
    await queue.ackAll();
    const finished = new JobRequests(cluster, queue.node, "jobs", "/finished");
    await erase(finished);
    await cluster.clock.advance(1000);
    expect(await wordsIn(queue, "/finished")).toEqual(["other"]);
    expect(await unreachedOf(finished)).toEqual([expect.stringContaining("the sources of the queues (1)")]);
  });
});

describe("an erasure of a source removes", () => {
  test.each(["purged", "trimmed"])("the %s dead letters in a stream that the queue has used earlier", async (how) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/earlier" });
    await postDead(queue, ERASED);
    await (how === "purged" ? cluster.during(queue.call("POST", "/purge", { dead: true })) : queue.node.trim("/earlier", 1));
    await cluster.clock.advance(20_000);
    expect(await queue.describe()).toMatchObject(NO_JOBS);
    await cluster.during(queue.call("PATCH", "", { deadLetters: "/failed" }));
    await erase(queue);
    await expectBytesGone(queue);
  });

  test("the error of a job that was lost before it ended", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { finishedJobs: "/finished" });
    await queue.post(ERASED);
    await queue.settle({ retry: [{ receipt: (await queue.receiveOne()).receipt, error: ERASED.body, delayMs: 100_000 }] });
    await queue.node.trim("/jobs", 1);
    await cluster.clock.advance(20_000);
    await erase(queue);
    expect(await queue.eventsOf("/finished")).toMatchObject([{ outcome: "lost" }]);
    expect(await unreachedOf(queue)).toEqual([]);
    await expectBytesGone(queue);
  });

  test("a parent and its children with the same key and source", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { finishedJobs: "/finished" });
    const family = new Family(cluster, queue, queue);
    await queue.post(ERASED);
    const parent = await queue.receiveOne();
    const refs = [await family.sendChild(parent, ERASED), await family.sendChild(parent, ERASED)];
    await family.store(parent, family.callOf(refs));
    await family.sleep(parent);
    await family.finishChild(ERASED.body, await queue.receiveOne({ max: 1 }));
    await cluster.clock.advance(1000);
    await erase(queue);
    expect(await queue.describe()).toMatchObject(NO_JOBS);
    await expectBytesGone(queue);
  });
});

describe("an erasure of a source names", () => {
  test("a result that may be of a deleted queue's dead letter from release 0.11.0, and leaves it", async () => {
    using _ = withoutOriginsInLetters();
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
    const unrelated = await createSibling(queue, "unrelated", { deadLetters: "/failed" });
    const reader = await createSibling(queue, "failed", { keepFinishedMs: 0 });
    await postDead(queue, OTHER);
    await reader.ackAll();
    await postDead(unrelated, { ...ERASED, body: "unrelated", output: true });
    const { ref, receipt } = await reader.receiveOne();
    const output = await reader.openOutput(ref);
    await reader.call("POST", `/messages/${ref}/output`, { receipt, result: "unrelated" });
    await reader.settle({ ack: [receipt] });
    await cluster.clock.advance(10_000);
    await cluster.during(queue.node.core.queues.delete(unrelated.name, true));
    await queue.node.trim("/failed", 2);
    await erase(queue);
    expect(await wordsIn(queue, output)).toEqual(["unrelated"]);
    expect(await unreachedOf(queue)).toEqual([expect.stringContaining("cannot trace to a key and source")]);
  });

  test("the finished jobs that release 0.11.0 has written for a queue that is deleted since", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { finishedJobs: "/finished" });
    {
      using _old = withoutOrigins();
      await postDone(queue, ERASED, OTHER);
    }
    await cluster.during(queue.node.core.queues.delete(queue.name, true));
    await erase(queue);
    expect(await wordsIn(queue, "/finished")).toEqual(["secret", "other"]);
    expect(await unreachedOf(queue)).toEqual([expect.stringMatching(/^1 record among /)]);
  });

  test("the finished jobs that release 0.11.0 has written with an error but without their key", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { finishedJobs: "/finished" });
    const ref = await queue.post(OTHER);
    const lost = { queue: queue.name, ref, outcome: "lost", attempts: 1 };
    const withError = { ...lost, error: ERASED.body };
    const others = [lost, { ...withError, queue: "unrelated" }, { ...withError, outcome: "dead", body: "never had a key" }];
    await queue.node.appendBatch(
      "/finished",
      [withError, ...others].map((job) => ({ body: JSON.stringify(job) })),
    );
    await erase(queue);
    expect(await unreachedOf(queue)).toEqual([expect.stringContaining("1 finished job whose key was lost")]);
  });

  test("a kept job of another source that has taken an erased message, until its stream is erased too", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
    await postDead(await createSibling(queue, "sibling", { deadLetters: "/failed" }), { ...ERASED, body: "0" });
    const taker = await Taker.receive(await createSibling(queue, "failed", { ordered: true }));
    await postDead(queue, { ...ERASED, body: JSON.stringify(ERASED.body) });
    await taker.queue.describe();
    expect(await taker.next("first")).toBe(ERASED.body);
    await taker.ack();
    await cluster.clock.advance(5000);
    await erase(queue);
    expect(await unreachedOf(queue)).toEqual([expect.stringMatching(/^1 record among /)]);
    await erase(taker.queue);
    await expectBytesGone(taker.queue);
  });

  test("the plain files of a stream of copies", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await queue.node.create("/finished", { "pico-files": "jsonl", "content-type": "application/json" });
    await queue.call("PATCH", "", { finishedJobs: "/finished" });
    await postDone(queue, ERASED);
    await erase(queue);
    expect(await unreachedOf(queue)).toEqual([expect.stringContaining("files of 1 stream")]);
  });
});
