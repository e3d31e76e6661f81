import { describe, expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { ErasedJobs } from "../../../../src/services/queues/erasure/erased-jobs.ts";
import { OffsetOverrides } from "../../../../src/services/queues/state/entries/offset-overrides.ts";
import { eventually } from "../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { bodiesOf } from "../queue-requests.ts";
import {
  createSibling,
  ERASED,
  erase,
  holdRemoval,
  NO_JOBS,
  OTHER,
  postDead,
  startErasure,
  untilTrimmed,
  untilUnreadable,
} from "./erasing.ts";

const LATER = { ...ERASED, body: "later" };

/** Each queue reads the dead letters of the one before it, and trims them. */
async function createChain(cluster: PayloadCluster): Promise<JobRequests[]> {
  const first = await JobRequests.create(cluster, { deadLetters: "/second" });
  const second = await createSibling(first, "second", { deadLetters: "/third" });
  return [first, second, await createSibling(first, "third")];
}

describe("the queues that read the dead letters of an erased key", () => {
  test("all lose them, whether they are leased, in a backoff, ready or unread", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
    await postDead(queue, ERASED, ERASED, ERASED, OTHER);
    const readers = [];
    for (const name of ["first", "second"]) {
      const settings = { source: "/failed", deadLetters: `/${name}`, leaseMs: HOUR_MS, finishedJobs: `/finished/${name}` };
      const reader = await createSibling(queue, name, settings);
      const [, backingOff] = await reader.receive({ max: 2 });
      await reader.settle({ retry: [{ receipt: backingOff.receipt, delayMs: HOUR_MS }] });
      readers.push(reader);
    }
    await postDead(queue, ERASED);
    await erase(queue);
    await cluster.clock.advance(2000);
    for (const reader of readers) {
      expect(await reader.describe()).toMatchObject({ ...NO_JOBS, ready: 1 });
      expect(bodiesOf(await reader.receive())).toEqual(["other"]);
      const finished = await queue.node.records(`/finished/${reader.name}`);
      expect(finished).toHaveLength(4);
      expect(JSON.stringify(finished)).not.toMatch(/"ann"|secret/);
    }
  });

  test.each([
    ["are still stored", false],
    ["have been trimmed", true],
  ])("lose their own dead letters of them, if the earlier ones %s", async (_, isTrimmed) => {
    await using cluster = new PayloadCluster();
    const [first, second, third] = await createChain(cluster);
    await postDead(first, ERASED, OTHER);
    await postDead(second);
    await postDead(third);
    if (isTrimmed) for (const queue of [second, third]) await untilTrimmed(queue);
    await erase(first);
    expect(await third.describe()).toMatchObject({ ...NO_JOBS, dead: 1 });
    expect(bodiesOf(await third.dead())).toEqual(["other"]);
    await third.call("POST", "/redrive");
    expect(bodiesOf(await third.receive())).toEqual(["other"]);
  });

  test("tell an erased job from a later one, if both die twice during a long erasure", async () => {
    await using cluster = new PayloadCluster();
    const [first, second, third] = await createChain(cluster);
    await first.post(ERASED);
    {
      using _held = holdRemoval("records");
      await startErasure(first);
      await cluster.clock.advance(1000);
      await postDead(first, LATER);
      await postDead(second);
      for (let round = 0; round < 4; round++) await cluster.clock.advance(10_000);
      expect(bodiesOf(await first.node.records("/second"))).toEqual(["secret", "later"]);
    }
    await untilUnreadable(first);
    expect(bodiesOf(await second.dead())).toEqual(["later"]);
    expect(bodiesOf(await third.receive())).toEqual(["later"]);
    await untilTrimmed(second);
  });

  test("keep the jobs of that key that have come from another source, or were sent to them", async () => {
    await using cluster = new PayloadCluster();
    const [first, second] = await createChain(cluster);
    const unrelated = await createSibling(first, "unrelated", { deadLetters: "/second" });
    await postDead(unrelated, { ...ERASED, body: "unrelated" });
    await untilTrimmed(unrelated);
    await postDead(first, ERASED);
    await postDead(second, { ...ERASED, body: "sent" });
    await erase(first);
    expect(bodiesOf(await second.dead())).toEqual(["unrelated", "sent"]);
  });

  test("read up to them if they have no room to note more jobs of the backlog", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
    const reader = await createSibling(queue, "failed");
    await postDead(queue, ERASED, OTHER);
    using _full = spyOn(OffsetOverrides.prototype, "isFull").mockReturnValue(true);
    await erase(queue);
    expect(bodiesOf(await reader.receive())).toEqual(["other"]);
  });

  test("lose the copies that their redrives have made", async () => {
    await using cluster = new PayloadCluster();
    const [first, second] = await createChain(cluster);
    await postDead(first, ERASED, OTHER);
    await postDead(second);
    await second.call("POST", "/redrive");
    expect(await first.node.records("/second")).toHaveLength(4);
    await erase(first);
    expect(bodiesOf(await second.receive())).toEqual(["other"]);
  });

  test("lose them in a topic, and in a fork", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
    await new PicoClient({ url: queue.node.url }).topic("/topic").create({ partitions: 3 });
    const reader = await createSibling(queue, "reader", { source: "/failed", deadLetters: "/topic" });
    const ofTopic = await createSibling(queue, "topic");
    await postDead(queue, ERASED, OTHER);
    await queue.node.fork("/fork", "/failed", 2);
    const ofFork = await createSibling(queue, "fork");
    await postDead(reader);
    await postDead(ofTopic);
    await erase(queue);
    expect(bodiesOf(await ofTopic.dead())).toEqual(["other"]);
    expect(bodiesOf(await ofFork.receive())).toEqual(["other"]);
  });

  test("lose one that moves behind the search, in a cycle of queues", async () => {
    await using cluster = new PayloadCluster();
    const first = await JobRequests.create(cluster, { deadLetters: "/second" });
    const second = await createSibling(first, "second", { deadLetters: "/third" });
    const third = await createSibling(first, "third", { deadLetters: "/jobs" });
    await postDead(first, ERASED, OTHER);
    await postDead(second);
    const { step } = ErasedJobs.prototype;
    const paused = Promise.withResolvers<void>();
    let isPaused = false;
    using _pausing = spyOn(ErasedJobs.prototype, "step").mockImplementation(async function (search, progress) {
      if (search.kind === "copies" && this.context.queue === "third") {
        isPaused = true;
        await paused.promise;
      }
      return step.call(this, search, progress);
    });
    await startErasure(first);
    await eventually("the search has reached the third queue", async () => {
      await cluster.clock.advance(250);
      return isPaused;
    });
    for (const queue of [third, first]) await postDead(queue);
    paused.resolve();
    await untilUnreadable(first);
    expect(bodiesOf(await second.receive())).toEqual(["other"]);
    for (const queue of [first, second, third]) expect(bodiesOf(await queue.dead())).not.toContain("secret");
  });
});
