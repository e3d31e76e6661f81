import { describe, expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { ClusterStreams } from "../../../../src/services/cluster/cluster-streams.ts";
import * as historyBreaks from "../../../../src/services/coordination/history-break.ts";
import { ObjectSearch } from "../../../../src/services/erasure/object-search.ts";
import { Queues } from "../../../../src/services/queues/service/queues.ts";
import { OffsetOverrides } from "../../../../src/services/queues/state/entries/offset-overrides.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { bodiesOf } from "../queue-requests.ts";
import { Family } from "../workflows/children/family.ts";
import {
  createSibling,
  ERASED,
  erase,
  followErasure,
  holdRemoval,
  NO_JOBS,
  OTHER,
  postDead,
  startErasure,
  untilTrimmed,
  untilUnreadable,
  WITH_DEAD_LETTER_QUEUE,
} from "./erasing.ts";

/** Stands for the queue's stream of dead letters in the functions that erase a source. */
function lettersOf({ cluster, node, name, source }: JobRequests, stream = `${source}/dead`): JobRequests {
  return new JobRequests(cluster, node, name, stream);
}

/** Appends to the stream succeed, but report an unknown outcome, until the result is disposed of. */
function loseResponsesOf(name: string) {
  const { appendCopies } = ClusterStreams.prototype;
  return spyOn(ClusterStreams.prototype, "appendCopies").mockImplementation(async function (target, ...others) {
    const result = await appendCopies.call(this, target, ...others);
    if (target === name) throw new PicoError("unknown_outcome", "the response was lost");
    return result;
  });
}

describe("an erasure of a stream of dead letters", () => {
  test("finds nothing left after an erasure of the source", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await postDead(queue, OTHER, ERASED, OTHER);
    await erase(queue);
    expect(bodiesOf(await queue.node.records("/jobs/dead"))).toEqual(["other", "other"]);
    await erase(lettersOf(queue));
    expect(bodiesOf(await queue.node.records("/jobs/dead"))).toEqual(["other", "other"]);
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, dead: 2 });
    expect(await queue.call("POST", "/redrive")).toMatchObject({ redriven: 2 });
    expect(bodiesOf(await queue.receive())).toEqual(["other", "other"]);
  });

  test.each(["stream", "topic"])("cancels the dead jobs in a %s, and keeps later ones", async (kind) => {
    await using cluster = new PayloadCluster();
    const before = await JobRequests.create(cluster, { deadLetters: "/failed" });
    if (kind === "topic") await new PicoClient({ url: before.node.url }).topic("/failed").create({ partitions: 3 });
    const [, cancelled, erased] = await postDead(before, OTHER, ERASED, { ...ERASED, id: "order", output: true }, OTHER, ERASED);
    const output = await before.openOutput(erased);
    await before.cancel(cancelled);
    await startErasure(lettersOf(before, "/failed"));
    await postDead(before, { ...ERASED, body: "later" });
    await untilUnreadable(lettersOf(before, "/failed"));

    const queue = await before.restart();
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, dead: 3 });
    expect(bodiesOf(await queue.dead()).sort()).toEqual(["later", "other", "other"]);
    expect(bodiesOf((await queue.call("GET", "/dead?order=newest")).messages).sort()).toEqual(["later", "other", "other"]);
    expect(await queue.fates(cancelled, erased)).toEqual(["cancelled", "cancelled"]);
    expect(await queue.refOf("order")).toBeNull();
    expect((await queue.eventsOf(output)).at(-1)).toMatchObject({ type: "removed" });
    expect(await cluster.during(queue.node.core.queues.purge(queue.name, "dead"))).toBe(3);
    expect((await queue.node.core.erasures.status("/failed")).unreached).toContainEqual(expect.stringContaining("erase the sources too"));
  });

  test("cancels the jobs before the first gap appears, and goes on after a crash", async () => {
    await using cluster = new PayloadCluster();
    const before = await JobRequests.create(cluster);
    const [, erased] = await postDead(before, OTHER, ERASED);
    {
      using rewrite = spyOn(ObjectSearch.prototype, "step").mockImplementation(() => Promise.reject(new Error("the store is down")));
      await startErasure(lettersOf(before));
      await followErasure(lettersOf(before), () => rewrite.mock.calls.length > 0);
      expect(await before.node.records("/jobs/dead")).toHaveLength(2);
      expect(await before.fates(erased)).toEqual(["cancelled"]);
    }
    const queue = await before.restart();
    await untilUnreadable(lettersOf(queue));
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, dead: 1 });
    expect(bodiesOf(await queue.node.records("/jobs/dead"))).toEqual(["other"]);
  });

  test("cancels the redriven jobs, read or not, and lets the stream be trimmed", async () => {
    await using cluster = new PayloadCluster();
    cluster.budgets = { ...cluster.budgets, queueEntries: 100 };
    const queue = await JobRequests.create(cluster, { leaseMs: HOUR_MS });
    for (let batch = 0; batch < 3; batch++) {
      await queue.sendAll([ERASED, OTHER, ...Array(498).fill(ERASED)]);
      while ((await queue.describe()).ready > 0) await queue.rejectAll();
    }
    await cluster.during(queue.call("POST", "/redrive"));
    await queue.receiveOne();
    await erase(lettersOf(queue));
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, ready: 3 });
    await queue.ackAll();
    expect(await queue.describe()).toMatchObject(NO_JOBS);
    await untilTrimmed(lettersOf(queue));
  });

  test("reaches each queue that shares the stream, and the jobs that were sent straight to the dead-letter queue", async () => {
    await using cluster = new PayloadCluster();
    const first = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    const second = await createSibling(first, "second", WITH_DEAD_LETTER_QUEUE);
    const failed = await createSibling(first, "failed");
    for (const queue of [first, second]) await postDead(queue, OTHER, ERASED);
    await failed.post(ERASED);
    await erase(failed);
    expect(await failed.describe()).toMatchObject({ ...NO_JOBS, ready: 2 });
    for (const queue of [first, second]) {
      expect(await queue.describe()).toMatchObject({ ...NO_JOBS, dead: 1 });
      expect(await queue.call("POST", "/redrive")).toMatchObject({ redriven: 1 });
      expect(bodiesOf(await queue.receive())).toEqual(["other"]);
    }
    expect(await failed.describe()).toMatchObject(NO_JOBS);
  });

  test("waits for a batch of letters that is being appended", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const [earlier] = await postDead(queue, OTHER);
    await queue.cancel(earlier);
    const erased = await queue.post(ERASED);
    await queue.post(OTHER);
    {
      using _lost = loseResponsesOf("/jobs/dead");
      await queue.rejectAll();
      await queue.dead();
      // The batch begins between the request's wait for letters and its read of the tail.
      using _prepared = spyOn(Queues.prototype, "prepareErasure").mockResolvedValue([]);
      await startErasure(lettersOf(queue));
      await followErasure(lettersOf(queue), ({ stage, note }) => stage === "records" && note.includes("dead letters cannot be appended"));
    }
    await untilUnreadable(lettersOf(queue));
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, dead: 1 });
    expect(await queue.fates(erased)).toEqual(["cancelled"]);
    expect(bodiesOf(await queue.node.records("/jobs/dead"))).not.toContain("secret");
  });

  test("waits for a move that has begun", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    const failed = await createSibling(queue, "failed");
    await postDead(queue, OTHER, ERASED);
    {
      using _lost = loseResponsesOf("/jobs");
      expect((await queue.fetch("POST", "/redrive")).ok).toBe(false);
      await startErasure(failed);
      await followErasure(failed, ({ stage, note }) => stage === "records" && note.includes("an earlier move"));
    }
    await untilUnreadable(failed);
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, ready: 2 });
    expect(await failed.describe()).toMatchObject(NO_JOBS);
  });

  test("keeps a retry, a redrive and a rerun from copying its letters to the source", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    const failed = await createSibling(queue, "failed");
    const [retried, rerun] = await postDead(queue, ERASED, ERASED, OTHER);
    {
      using _held = holdRemoval("records");
      await startErasure(failed);
      await queue.call("POST", `/messages/${retried}/retry`);
      expect(await queue.errorOf("POST", `/messages/${rerun}/rerun`, {})).toContain("the job is being erased");
      await queue.call("POST", "/redrive");
    }
    await untilUnreadable(failed);
    expect(bodiesOf(await queue.receive())).toEqual(["other"]);
  });

  test("leaves gaps that a restore does not take for lost letters", async () => {
    await using cluster = new PayloadCluster();
    const before = await JobRequests.create(cluster, { trim: false });
    await postDead(before, OTHER, ERASED, OTHER);
    await erase(lettersOf(before));
    using _restored = spyOn(historyBreaks, "breakSince").mockReturnValue("restore");
    const queue = await before.restart();
    expect(bodiesOf(await cluster.during(queue.dead()))).toEqual(["other", "other"]);
  });

  test("shows a parent the same as a cancel of its dead child does", async () => {
    const endsAfter = async (remove: (children: JobRequests, ref: string) => Promise<unknown>): Promise<unknown[]> => {
      await using family = await Family.create();
      const parent = await family.waiting([ERASED]);
      await postDead(family.children);
      await remove(family.children, parent.refs[0]);
      const ends = await family.woken(parent);
      return [ends.map(({ type }) => type), await family.children.fates(...parent.refs)];
    };
    const afterCancel = await endsAfter((children, ref) => children.cancel(ref));
    expect(afterCancel).toEqual([[expect.any(String)], ["cancelled"]]);
    expect(await endsAfter((children) => erase(lettersOf(children)))).toEqual(afterCancel);
  });

  test("cancels the children of a dead job", async () => {
    await using family = await Family.create();
    await family.parents.post(ERASED);
    const parent = await family.parents.receiveOne();
    const child = await family.sendChild(parent);
    await family.store(parent, family.callOf([child]));
    await family.parents.settle({ reject: [{ receipt: parent.receipt, error: "bad" }] });
    await family.parents.dead();
    await erase(lettersOf(family.parents));
    await family.untilCleaned();
    expect(await family.children.fates(child)).toEqual(["cancelled"]);
  });
});

test("an erasure cancels more dead letters than can be changed singly, behind an older one of another key", async () => {
  await using cluster = new PayloadCluster();
  const before = await JobRequests.create(cluster);
  await postDead(before, OTHER, ERASED, ERASED, OTHER, ERASED);
  {
    using _full = spyOn(OffsetOverrides.prototype, "isFull").mockReturnValue(true);
    await erase(lettersOf(before));
  }
  const queue = await before.restart();
  expect(await queue.describe()).toMatchObject({ ...NO_JOBS, dead: 2 });
  expect(await queue.call("POST", "/redrive")).toMatchObject({ redriven: 2 });
  expect(bodiesOf(await queue.receive())).toEqual(["other", "other"]);
});
