/** For how long a queue waits for a group or subscription, and what the wait costs. */
import { describe, expect, spyOn, test } from "bun:test";
import { Coordinator } from "../../../../src/services/queues/coordinator/coordinator.ts";
import { settled } from "../../../support/manual-clock.ts";
import { entryOf } from "../../ownership/node-group.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { QueueRequests } from "../queue-requests.ts";
import { commit, DAY_MS, finish, IDLE_MS, JOINS, passLastHour, STORE_MS, trimPoints, visit, WAKE_MS, waitDays } from "../reader-steps.ts";

describe("a reader that has timed out counts again", () => {
  test("after a consumer has joined, found nothing and left", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await commit(queue.node.core, 0);
    await finish(queue, 2);
    await waitDays(cluster, 7);
    await visit(queue.node.core);
    const restarted = await queue.restart();
    await finish(restarted, 1);
    expect(trimPoints(restarted)).toEqual([2]);
  });

  test("after a claim that has found no work", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const { subscriptions } = queue.node.core;
    await queue.node.create("/wakes", { "content-type": "application/json" });
    const name = { root: "", id: "mirror" };
    const delivery = { type: "pull-wake", wakeStream: "/wakes" } as const;
    await settled(subscriptions.create({ ...name, delivery, pattern: "jobs", streams: [], leaseTtlMs: 60_000, description: null }, null));
    await finish(queue, 2);
    await waitDays(cluster, 7);
    await finish(queue, 1);
    await expect(cluster.during(subscriptions.claim(name, "worker"))).rejects.toThrow("no linked stream has new records");
    await finish(queue, 1);
    expect(trimPoints(queue)).toEqual([3]);
  });
});

describe("the wait is bounded", () => {
  test("in a partition that a group does not read, while it makes progress in another", async () => {
    await using cluster = new PayloadCluster();
    const queue = new QueueRequests(cluster, await cluster.start());
    const { core } = queue.node;
    await settled(core.topics.create({ name: "/jobs", contentType: "text/plain", retention: undefined, shape: { partitions: 2 } }));
    await queue.call("PUT", "", { trim: true });
    await commit(core, 1, "/jobs?partition=0");
    await finish(queue, 20);
    await waitDays(cluster, 4);
    await commit(core, 2, "/jobs?partition=0");
    await cluster.clock.advance(WAKE_MS);
    expect((await queue.describe()).slowestReader?.idleMs).toBeGreaterThan(4 * DAY_MS);
    await waitDays(cluster, 4);
    // Nine of the keys belong to partition 1.
    expect(trimPoints(queue)).toEqual([2, 9]);
  });

  test("for two groups whose members never commit, and whose 7 days end at different times", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    for (const group of ["first", "second"]) {
      await settled(JOINS.http?.(queue.node.core, group));
      await finish(queue, 1);
      await waitDays(cluster, 4);
    }
    await finish(queue, 1);
    await waitDays(cluster, 4);
    expect(trimPoints(queue)).toEqual([2]);
  });

  test("and shown, if the node of an unrelated group is unreachable", async () => {
    await using cluster = new PayloadCluster();
    const other = await cluster.start(2);
    const queue = await QueueRequests.create(cluster);
    await other.create("/other");
    await commit(other.core, 0, "/other", "unrelated");
    cluster.unreachable.add(2);
    await finish(queue, 5);
    await cluster.clock.advance(STORE_MS + IDLE_MS);
    using loads = spyOn(Coordinator, "load");
    expect(await queue.describe()).toMatchObject({ slowestReader: { name: "unrelated", messages: 5, unreachable: true } });
    expect(loads).toHaveBeenCalledTimes(1);
    await waitDays(cluster, 4);
    await commit(queue.node.core, 3);
    await waitDays(cluster, 3);
    expect(trimPoints(queue)).toEqual([3]);
  });
});

test.each(["an outage", "a step of the clock"])("a group has time to commit after %s of 8 days", async (event) => {
  await using cluster = new PayloadCluster();
  let queue = await QueueRequests.create(cluster);
  await commit(queue.node.core, 0);
  await finish(queue, 5);
  await cluster.clock.advance(STORE_MS);
  cluster.clock.stepWall(8 * DAY_MS);
  if (event === "an outage") queue = await queue.restart();
  await cluster.clock.advance(IDLE_MS + WAKE_MS);
  await commit(queue.node.core, 1);
  await passLastHour(cluster);
  expect(trimPoints(queue)).toEqual([1]);
});

test("a group whose 7 days end while its node is unreachable has time to commit afterwards", async () => {
  await using cluster = new PayloadCluster();
  const other = await cluster.start(2);
  const queue = await QueueRequests.create(cluster);
  await commit(other.core, 1);
  await finish(queue, 5);
  await waitDays(cluster, 6);
  cluster.unreachable.add(2);
  await finish(queue, 1);
  await waitDays(cluster, 2);
  cluster.unreachable.clear();
  await cluster.clock.advance(WAKE_MS);
  expect(trimPoints(queue)).toEqual([1]);
  await passLastHour(cluster);
  expect(trimPoints(queue)).toEqual([6]);
});

describe("a group whose consumer has left without a commit", () => {
  test("holds the trim back for 7 days, and then expires", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await visit(queue.node.core, "classic");
    await finish(queue, 5);
    await cluster.clock.advance(STORE_MS);
    await waitDays(cluster, 6);
    await cluster.clock.advance(IDLE_MS + WAKE_MS);
    expect(trimPoints(queue)).toEqual([0]);
    await waitDays(cluster, 1);
    expect(trimPoints(queue)).toEqual([5]);
    await waitDays(cluster, 1);
    expect(await settled(queue.node.core.groups.classic.summary("audit"))).toBeNull();
  });

  test.each(Object.keys(JOINS))("no longer counts once its offsets are deleted, with the %s protocol", async (protocol) => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const { core } = queue.node;
    await visit(core, protocol);
    await finish(queue, 5);
    expect(trimPoints(queue)).toEqual([0]);
    await settled(core.groups.classic.deleteOffsets("audit", [entryOf(core, "/jobs").streamId]));
    const restarted = await queue.restart();
    await finish(restarted, 1);
    expect(trimPoints(restarted)).toEqual([6]);
  });

  test("does not count for a new source of the same name", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await visit(queue.node.core);
    await finish(queue, 5);
    await cluster.during(queue.fetch("DELETE", "?keepSource=true"));
    await queue.node.delete("/jobs");
    await queue.call("PUT", "", {});
    await finish(queue, 2);
    expect(trimPoints(queue)).toEqual([2]);
  });
});

test("a group that is always a little behind costs no commands", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  const { core } = queue.node;
  using proposals = spyOn(core.metadata, "propose");
  for (let position = 0; position <= 15; position++) {
    await commit(core, position);
    await finish(queue, 1);
  }
  expect(trimPoints(queue)).toEqual([15]);
  expect(proposals.mock.calls.filter(([{ type }]) => type === "set_options")).toHaveLength(0);
});

test.each(["not JSON", '{"version":2}'])("a stored lag that is %s is ignored, and the queue waits again", async (value) => {
  await using cluster = new PayloadCluster();
  let queue = await QueueRequests.create(cluster);
  const { core } = queue.node;
  await commit(core, 1);
  await finish(queue, 5);
  await cluster.clock.advance(STORE_MS);
  const { streamId: scopeId, settings } = entryOf(core, "queue jobs");
  const names = Object.keys(settings.options ?? {}).filter((name) => name.startsWith("hold:"));
  expect(names).toHaveLength(1);
  await settled(core.metadata.propose({ type: "set_options", scopeId, options: { [String(names[0])]: value }, retention: {} }));
  queue = await queue.restart();
  await finish(queue, 1);
  expect(await queue.describe()).toMatchObject({ slowestReader: { name: "audit", messages: 5 } });
});

describe("a group that has left the source without a commit, and has a member on another stream,", () => {
  async function moveOn(queue: QueueRequests, protocol = "http"): Promise<void> {
    const { core } = queue.node;
    await queue.describe();
    await visit(core, protocol);
    const member = { memberId: null, instanceId: null, clientId: "client", sessionTimeoutMs: 20 * DAY_MS, rebalanceTimeoutMs: 10_000 };
    await settled(core.groups.join("audit", { ...member, subscription: ["/other"], isIncremental: true }, new AbortController().signal));
  }

  test.each(Object.keys(JOINS))("counts across restarts until its offsets are deleted (%s)", async (protocol) => {
    await using cluster = new PayloadCluster();
    let queue = await QueueRequests.create(cluster);
    await moveOn(queue, protocol);
    await finish(queue, 1);
    queue = await queue.restart();
    await finish(queue, 1);
    expect(trimPoints(queue)).toEqual([0]);
    const { core } = queue.node;
    expect((await settled(core.groups.describe("audit"))).units).toEqual([]);
    await settled(core.groups.classic.deleteOffsets("audit", [entryOf(core, "/jobs").streamId]));
    queue = await queue.restart();
    await finish(queue, 1);
    expect(trimPoints(queue)).toEqual([3]);
  });

  test("is waited for only once", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await moveOn(queue);
    await finish(queue, 1);
    expect(trimPoints(queue)).toEqual([0]);
    await waitDays(cluster, 7);
    await finish(queue, 1);
    expect(trimPoints(queue)).toEqual([2]);
  });
});
