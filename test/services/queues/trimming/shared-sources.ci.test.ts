/** A queue leaves the records of its streams to those who have asked for them: a retention, a group or an export. */
import { describe, expect, test } from "bun:test";
import { COMMAND_VERSION } from "../../../../src/metadata/commands/features.ts";
import { settled } from "../../../support/manual-clock.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { QueueRequests, receiptsOf } from "../queue-requests.ts";
import { commit, DAY_MS, finish, TRIM_MS, trimPoints } from "../reader-steps.ts";

const PAYMENTS = "/shop/payments";
const WEEK_MS = 7 * DAY_MS;

async function createOn(cluster: PayloadCluster, source: string, settings: object = {}): Promise<QueueRequests> {
  const queue = new QueueRequests(cluster, await cluster.start(), "jobs", source);
  await queue.call("PUT", "", { source, ...settings });
  return queue;
}

async function setRetention({ node }: QueueRequests, name: string, retention: object): Promise<void> {
  const streamId = node.core.metadata.view.streamByName(name)?.streamId ?? 0;
  await settled(node.core.topics.changeStream(streamId, { kind: "retention", retention }));
}

async function configure({ node }: QueueRequests, name: string, change: object): Promise<void> {
  const request = { method: "PATCH", headers: { "content-type": "application/json" }, body: JSON.stringify(change) };
  const response = await fetch(`${node.url}/_streams${name}`, request);
  expect(response.status, await response.text()).toBe(200);
}

/** Returns "deleted", or the error. */
async function remove({ node, cluster }: QueueRequests, { keepsSource = false } = {}): Promise<string> {
  const deleting = node.core.queues.delete("jobs", keepsSource).then(
    () => "deleted",
    (error: Error) => error.message,
  );
  await cluster.clock.advance(1000);
  return deleting;
}

/** Creates the queue as a node of 0.11.0 stores it, and then upgrades that node. */
async function createInLastRelease(cluster: PayloadCluster, prepare: (queue: QueueRequests) => Promise<unknown>): Promise<QueueRequests> {
  const old = new QueueRequests(cluster, await cluster.start(1, COMMAND_VERSION - 1));
  await prepare(old);
  const queue = await old.restart();
  await cluster.clock.advance(TRIM_MS);
  expect(queue.node.core.metadata.view.commandVersion).toBe(COMMAND_VERSION);
  return queue;
}

async function killOne(queue: QueueRequests): Promise<void> {
  await queue.send("job");
  await queue.settle({ reject: receiptsOf(await queue.receive()).map((receipt) => ({ receipt })) });
  expect(await queue.dead()).toHaveLength(1);
}

describe("a retention on a source that the queue has created", () => {
  test.each([
    [{ retentionMs: WEEK_MS }, { retentionMs: null }],
    [{ retentionBytes: 1 << 30 }, { retentionBytes: null }],
    [{ retentionMs: null }, {}],
  ])("of %j, and then %j, stops the trim until that is stated", async (first, second) => {
    await using cluster = new PayloadCluster();
    let queue = await createOn(cluster, PAYMENTS);
    await finish(queue, 1);
    await configure(queue, PAYMENTS, first);
    await finish(queue, 2);
    await configure(queue, PAYMENTS, second);
    queue = await queue.restart();
    await queue.call("PUT", "", { source: PAYMENTS });
    await finish(queue, 1);
    expect([trimPoints(queue), (await queue.describe()).trim]).toEqual([[1], false]);

    await queue.call("PATCH", "", { trim: true });
    await finish(queue, 1);
    expect([trimPoints(queue), (await queue.describe()).trim]).toEqual([[5], true]);
  });

  test("is not given by removing a limit by size that the source does not have", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createOn(cluster, PAYMENTS);
    await configure(queue, PAYMENTS, { retentionBytes: null });
    await finish(queue, 1);
    expect(trimPoints(queue)).toEqual([1]);
  });

  test("keeps the dead letters, if theirs is none", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await killOne(queue);
    await configure(queue, "/jobs/dead", { retentionMs: null });
    await queue.call("POST", "/purge", { dead: true });
    await cluster.clock.advance(TRIM_MS);
    expect(trimPoints(queue, "/jobs/dead")).toEqual([0]);
  });

  test.each(["its create", "a later create", "a change"])("does not stop a trim that %s has stated", async (request) => {
    await using cluster = new PayloadCluster();
    let queue = await createOn(cluster, PAYMENTS, request === "its create" ? { trim: true } : {});
    if (request !== "its create") await queue.call(request === "a change" ? "PATCH" : "PUT", "", { trim: true });
    await setRetention(queue, PAYMENTS, { ms: WEEK_MS });
    queue = await queue.restart();
    await finish(queue, 2);
    expect(trimPoints(queue)).toEqual([2]);
  });

  test("is overridden only by a request that may change the queue", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createOn(cluster, PAYMENTS);
    await setRetention(queue, PAYMENTS, { ms: WEEK_MS });
    expect(await queue.errorOf("PUT", "", { trim: true })).toStartWith('409 queue "jobs" already exists with trim false');
    expect(await queue.call("PUT", "?update=true", { trim: true })).toMatchObject({ trim: true });
  });

  test("keeps a named source when the queue is deleted", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createOn(cluster, PAYMENTS);
    await setRetention(queue, PAYMENTS, { ms: WEEK_MS });
    await finish(queue, 1);
    expect([await remove(queue), trimPoints(queue)]).toEqual(["deleted", [0]]);
  });

  test.each(["keepSource", "trim"])("refuses the queue's delete without %s, if the source has the queue's name", async (remedy) => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await setRetention(queue, "/jobs", { ms: WEEK_MS });
    await finish(queue, 1);
    expect([await remove(queue), trimPoints(queue)]).toEqual([expect.stringContaining("/jobs keeps its records"), [0]]);
    const keepsSource = remedy === "keepSource";
    if (!keepsSource) await queue.call("PATCH", "", { trim: true });
    expect([await remove(queue, { keepsSource }), trimPoints(queue)]).toEqual(["deleted", keepsSource ? [0] : []]);
  });

  test("lets a source of the queue's name go with the queue, if it keeps no record", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await finish(queue, 1);
    await setRetention(queue, "/jobs", { ms: WEEK_MS });
    expect([await remove(queue), trimPoints(queue)]).toEqual(["deleted", []]);
  });

  test("leaves the dead letters to be trimmed, unless they have a retention too", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await setRetention(queue, "/jobs", { ms: WEEK_MS });
    for (const hasRetention of [false, true]) {
      await killOne(queue);
      if (hasRetention) await setRetention(queue, "/jobs/dead", { ms: WEEK_MS });
      await queue.call("POST", "/purge", { dead: true });
      await cluster.clock.advance(TRIM_MS);
      expect(trimPoints(queue, "/jobs/dead")).toEqual([1]);
    }
  });

  test("leaves a dead-letter queue its role, so a letter that it has finished is not redriven", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const letters = new QueueRequests(cluster, queue.node, "letters", "/jobs/dead");
    await letters.call("PUT", "", { source: letters.source });
    await setRetention(queue, letters.source, { ms: WEEK_MS });
    await killOne(queue);
    await letters.settle({ ack: receiptsOf(await letters.receive()) });
    expect(await queue.call("POST", "/redrive", {})).toMatchObject({ redriven: 0 });
  });
});

describe.each(["compact", "protected"])("the setting %s on a source that the queue has created", (setting) => {
  async function finishWithKey(queue: QueueRequests): Promise<void> {
    const response = await fetch(queue.node.url + PAYMENTS, { method: "POST", headers: { "pico-key": "ann" }, body: "job" });
    expect(response.status, await response.text()).toBe(200);
    await queue.settle({ ack: receiptsOf(await queue.receive()) });
    await queue.cluster.clock.advance(TRIM_MS);
  }

  test("keeps the records, even once it is off again and the queue is deleted", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createOn(cluster, PAYMENTS);
    await configure(queue, PAYMENTS, { [setting]: true });
    await finishWithKey(queue);
    expect([trimPoints(queue), (await queue.describe()).trim]).toEqual([[0], false]);
    await configure(queue, PAYMENTS, { [setting]: false });
    await finishWithKey(queue);
    expect([await remove(queue), trimPoints(queue)]).toEqual(["deleted", [0]]);
  });

  test("does not stop a trim that was stated", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createOn(cluster, PAYMENTS, { trim: true });
    await configure(queue, PAYMENTS, { [setting]: true });
    await finishWithKey(queue);
    expect(trimPoints(queue)).toEqual([1]);
  });
});

test("a queue that was protected as a queue goes on trimming, even if a change of its source repeats the setting", async () => {
  await using cluster = new PayloadCluster();
  const queue = await createOn(cluster, PAYMENTS);
  await queue.call("PATCH", "", { protected: true });
  await configure(queue, PAYMENTS, { protected: true });
  await finish(queue, 1);
  expect(trimPoints(queue)).toEqual([1]);
});

test("a queue does not trim a stream that has replaced the source which it has named", async () => {
  await using cluster = new PayloadCluster();
  const queue = await createOn(cluster, PAYMENTS);
  await fetch(queue.node.url + PAYMENTS, { method: "DELETE" });
  await queue.node.create(PAYMENTS);
  await finish(queue, 2);
  expect(trimPoints(queue)).toEqual([0]);
});

describe("a queue that 0.11.0 has stored", () => {
  test("yields to a retention, until a create states trim", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createInLastRelease(cluster, async (old) => {
      await old.call("PUT", "", { trim: true });
      await setRetention(old, "/jobs", { ms: WEEK_MS });
    });
    await finish(queue, 1);
    expect([await remove(queue), trimPoints(queue)]).toEqual([expect.stringContaining("/jobs keeps its records"), [0]]);
    expect(await queue.call("PUT", "", { trim: true })).toMatchObject({ trim: true });
    await finish(queue, 1);
    expect(trimPoints(queue)).toEqual([2]);
  });

  test("yields to compaction", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createInLastRelease(cluster, async (old) => {
      await old.call("PUT", "", {});
      await settled(old.node.core.topics.setOptions("/jobs", { options: { compact: true }, retention: {} }));
    });
    expect((await queue.describe()).trim).toBe(false);
  });

  test("goes on trimming a source that it has not created", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createInLastRelease(cluster, async (old) => {
      await old.node.create("/jobs");
      await setRetention(old, "/jobs", { ms: WEEK_MS });
      await old.call("PUT", "", { trim: true });
    });
    await finish(queue, 1);
    expect(trimPoints(queue)).toEqual([1]);
  });

  test("goes on trimming under the retention of SQS", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createInLastRelease(cluster, async (old) => {
      await old.call("PUT", "", { labels: { "sqs:MessageRetentionPeriod": "345600" } });
      await setRetention(old, "/jobs", { ms: 4 * DAY_MS });
    });
    await finish(queue, 1);
    expect(trimPoints(queue)).toEqual([1]);
  });
});

test("a purge keeps the records until a group has read them", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  await commit(queue.node.core, 0);
  await finish(queue, 1);
  await queue.send("job");
  expect(await queue.call("POST", "/purge", {})).toEqual({ purged: 1 });
  await cluster.clock.advance(TRIM_MS);
  expect(trimPoints(queue)).toEqual([0]);
  await commit(queue.node.core, 2);
  await cluster.clock.advance(TRIM_MS);
  expect(trimPoints(queue)).toEqual([2]);
});

describe("the delete of a queue", () => {
  test("keeps a named source that a group reads", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createOn(cluster, PAYMENTS);
    await commit(queue.node.core, 0, PAYMENTS);
    expect([await remove(queue), trimPoints(queue)]).toEqual(["deleted", [0]]);
  });

  test("keeps a named source that is exported", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createOn(cluster, PAYMENTS);
    await settled(queue.node.core.files.configure(PAYMENTS, { format: "jsonl" }));
    expect([await remove(queue), trimPoints(queue)]).toEqual(["deleted", [0]]);
  });

  test("takes a named source that nothing else reads", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createOn(cluster, PAYMENTS);
    expect([await remove(queue), trimPoints(queue)]).toEqual(["deleted", []]);
  });

  test("keeps dead letters that a group reads", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await killOne(queue);
    await commit(queue.node.core, 0, "/jobs/dead");
    expect([await remove(queue), trimPoints(queue), trimPoints(queue, "/jobs/dead")]).toEqual(["deleted", [], [0]]);
  });

  test("is refused while a group has unread records in the stream of the queue's name", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await commit(queue.node.core, 0);
    await finish(queue, 1);
    expect(await remove(queue)).toStartWith("a group has not read all records of /jobs");
    await commit(queue.node.core, 1);
    expect([await remove(queue), trimPoints(queue)]).toEqual(["deleted", []]);
  });
});
