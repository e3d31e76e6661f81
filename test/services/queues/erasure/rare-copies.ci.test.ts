/** The copies that an erasure cannot find by a queue's present settings, or by the latest records of a stream. */
import { describe, expect, test } from "bun:test";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { Family } from "../workflows/children/family.ts";
import { ERASED, erase, expectBytesGone, NO_JOBS, OTHER, postDead, unreachedOf, wordsIn } from "./erasing.ts";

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
