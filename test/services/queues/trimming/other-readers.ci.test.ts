/** A queue keeps its finished jobs for the groups and subscriptions that read its source. */
import { describe, expect, spyOn, test } from "bun:test";
import { Coordinator as GroupCoordinator } from "../../../../src/services/groups/coordinator/coordinator.ts";
import type { Groups } from "../../../../src/services/groups/groups.ts";
import { Coordinator } from "../../../../src/services/queues/coordinator/coordinator.ts";
import { Trimmer } from "../../../../src/services/queues/trimming/trimmer.ts";
import { settled } from "../../../support/manual-clock.ts";
import { append, entryOf, ownerOf, startTransfer } from "../../ownership/node-group.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { QueueRequests, receiptsOf } from "../queue-requests.ts";
import {
  commit,
  DAY_MS,
  finish,
  IDLE_MS,
  JOINS,
  passLastHour,
  STORE_MS,
  TRIM_MS,
  trimPoints,
  WAKE_MS,
  waitDays,
  watchWarnings,
} from "../reader-steps.ts";

describe("a trim waits", () => {
  test.each(Object.entries(JOINS))("for a group of the %s protocol before its first commit", async (_protocol, join) => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await settled(join(queue.node.core));
    await finish(queue, 5);
    expect(trimPoints(queue)).toEqual([0]);
    const { slowestReader } = await queue.call<{ slowestReader: { bytes: number } }>("GET", "");
    expect(slowestReader).toMatchObject({ kind: "group", name: "audit", stream: "/jobs", messages: 5 });
    expect(slowestReader.bytes).toBeGreaterThan(0);
  });

  test("for the slowest group, until it is deleted, and not for a group of another stream", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const { core } = queue.node;
    await queue.node.create("/other");
    await commit(core, 0, "/other", "unrelated");
    await commit(core, 4);
    await commit(core, 2, "/jobs", "slow");
    await finish(queue, 5);
    expect(await queue.describe()).toMatchObject({ slowestReader: { name: "slow", messages: 3 } });
    await settled(core.groups.delete("slow"));
    await cluster.clock.advance(TRIM_MS);
    expect(trimPoints(queue)).toEqual([4]);
    await commit(core, 5);
    await cluster.clock.advance(TRIM_MS);
    expect(trimPoints(queue)).toEqual([5]);
    expect(await queue.describe()).not.toHaveProperty("slowestReader");
  });

  test("until a transaction has committed its offsets", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const { transactional } = queue.node.core.groups as Groups;
    // The transaction has no coordinator, so the node would abort it if it found it.
    using _ = spyOn(transactional, "listPending").mockReturnValue([]);
    const offsets = [[entryOf(queue.node.core, "/jobs").streamId, 3, null]] as const;
    const staged = { id: "transaction", producerId: "1", offsets, enlist: async () => 1 };
    await settled(transactional.stage("audit", staged, { memberId: "", instanceId: null, generation: -1 }));
    await finish(queue, 5);
    expect(trimPoints(queue)).toEqual([0]);
    await settled(transactional.end("audit", { producerId: "1", number: 1, isCommit: true }));
    await cluster.clock.advance(TRIM_MS);
    expect(trimPoints(queue)).toEqual([3]);
  });

  test("in every partition, including those without a commit", async () => {
    await using cluster = new PayloadCluster();
    const queue = new QueueRequests(cluster, await cluster.start());
    const { core } = queue.node;
    await settled(core.topics.create({ name: "/jobs", contentType: "text/plain", retention: undefined, shape: { partitions: 2 } }));
    await queue.call("PUT", "", { trim: true });
    await commit(core, 1, "/jobs?partition=1");
    await finish(queue, 20);
    expect(trimPoints(queue)).toEqual([0, 1]);
  });

  test("in the children of the only segment that a group has committed, after that is trimmed away", async () => {
    await using cluster = new PayloadCluster();
    const queue = new QueueRequests(cluster, await cluster.start());
    const { core } = queue.node;
    const shape = { minSegments: 1, maxSegments: 4 };
    await settled(core.topics.create({ name: "/jobs", contentType: "text/plain", retention: undefined, shape }));
    await queue.call("PUT", "", { trim: true });
    await commit(core, 5, "/jobs?segment=0");
    await finish(queue, 5);
    await cluster.during(core.topics.reshape("/jobs", [0]));
    await finish(queue, 20);
    await cluster.skip(2 * DAY_MS);
    await cluster.clock.advance(IDLE_MS + WAKE_MS);
    expect(trimPoints(queue)).toEqual([0, 0]);
    const restarted = await queue.restart();
    await finish(restarted, 1);
    expect(trimPoints(restarted)).toEqual([0, 0]);
  });

  test("for a subscription", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const { subscriptions } = queue.node.core;
    await queue.node.create("/wakes", { "content-type": "application/json" });
    const name = { root: "", id: "mirror" };
    const delivery = { type: "pull-wake", wakeStream: "/wakes" } as const;
    await settled(subscriptions.create({ ...name, delivery, pattern: "*", streams: [], leaseTtlMs: 60_000, description: null }, null));
    await finish(queue, 5);
    expect(await queue.describe()).toMatchObject({ slowestReader: { kind: "subscription", name: "mirror", root: "", messages: 5 } });
    const offer = await settled(subscriptions.claim(name, "worker"));
    await settled(subscriptions.acknowledge(name, offer, [{ unit: "/jobs", position: 3 }], true));
    await cluster.clock.advance(TRIM_MS);
    expect(trimPoints(queue)).toEqual([3]);
  });

  test("for a group on the dead letters after a redrive, and after their purge", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await queue.send("fails once");
    await queue.settle({ reject: [{ receipt: (await queue.receiveOne()).receipt }] });
    await queue.call("POST", "/redrive");
    await commit(queue.node.core, 0, "/jobs/dead");
    await finish(queue, 1);
    expect(await queue.describe()).toMatchObject({ slowestReader: { stream: "/jobs/dead", messages: 1 } });
    await queue.call("POST", "/purge", { dead: true });
    await cluster.clock.advance(TRIM_MS);
    expect(trimPoints(queue, "/jobs/dead")).toEqual([0]);
  });
});

test("a group times out after 7 days without progress, across restarts, and counts again once it is back", async () => {
  await using cluster = new PayloadCluster();
  const warnings = watchWarnings(cluster, "no progress");
  let queue = await QueueRequests.create(cluster);
  const restartAfter = async (days: number): Promise<number[]> => {
    await cluster.clock.advance(STORE_MS);
    await cluster.skip(days * DAY_MS);
    queue = await queue.restart();
    await cluster.clock.advance(WAKE_MS);
    await passLastHour(cluster);
    return trimPoints(queue);
  };
  await commit(queue.node.core, 0);
  await restartAfter(8);
  await finish(queue, 5);
  expect(await restartAfter(6)).toEqual([0]);
  await commit(queue.node.core, 1);
  await cluster.clock.advance(WAKE_MS);
  expect(await restartAfter(6)).toEqual([1]);
  await commit(queue.node.core, 1);
  expect(await restartAfter(1)).toEqual([5]);
  await finish(queue, 1);
  expect(trimPoints(queue)).toEqual([6]);
  expect(warnings).toMatchObject([{ queue: "jobs", group: "audit" }]);
  await settled(JOINS.http?.(queue.node.core));
  await finish(queue, 1);
  expect(trimPoints(queue)).toEqual([6]);
});

test("a waiting queue and its group leave memory and cost nothing, and the queue trims once the group has caught up", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  const { core } = queue.node;
  await commit(core, 0);
  await finish(queue, 5);
  await cluster.clock.advance(STORE_MS + IDLE_MS);
  using queueLoads = spyOn(Coordinator, "load");
  using groupLoads = spyOn(GroupCoordinator, "load");
  using proposals = spyOn(core.metadata, "propose");
  await cluster.clock.advance(IDLE_MS);
  for (const spy of [queueLoads, groupLoads, proposals]) expect(spy).toHaveBeenCalledTimes(0);
  await commit(core, 5);
  await cluster.clock.advance(WAKE_MS);
  expect(trimPoints(queue)).toEqual([5]);
  for (const spy of [queueLoads, groupLoads]) expect(spy).toHaveBeenCalledTimes(1);
});

test("a group whose state is corrupt is named, and holds the trim back for only 7 days", async () => {
  await using cluster = new PayloadCluster();
  let queue = await QueueRequests.create(cluster);
  await commit(queue.node.core, 1);
  await append(queue.node.core, "group audit", "not JSON");
  queue = await queue.restart();
  await finish(queue, 2);
  expect(await queue.describe()).toMatchObject({ slowestReader: { name: "audit", messages: 2 } });
  await waitDays(cluster, 7);
  expect(trimPoints(queue)).toEqual([2]);
});

test("a node keeps the offsets of an idle group only once a queue has needed them", async () => {
  await using cluster = new PayloadCluster();
  const first = await QueueRequests.create(cluster);
  await first.node.create("/later");
  await commit(first.node.core, 1, "/later");
  await finish(first, 1);
  await cluster.clock.advance(IDLE_MS);
  using loads = spyOn(GroupCoordinator, "load");
  await finish(first, 1);
  expect(trimPoints(first)).toEqual([2]);
  expect(loads).toHaveBeenCalledTimes(0);

  const later = new QueueRequests(cluster, first.node, "later");
  await later.call("PUT", "", { trim: true });
  for (let round = 0; round < 2; round++) {
    await finish(later, 2);
    await cluster.clock.advance(IDLE_MS);
    expect(trimPoints(later)).toEqual([1]);
    expect(loads).toHaveBeenCalledTimes(1);
  }
});

describe("in a cluster", () => {
  test("not even purged jobs are trimmed while a group's node is unreachable", async () => {
    await using cluster = new PayloadCluster();
    const warnings = watchWarnings(cluster, "failed to ask");
    const other = await cluster.start(2);
    const queue = await QueueRequests.create(cluster);
    await commit(other.core, 4);
    cluster.unreachable.add(2);
    await finish(queue, 2);
    expect(trimPoints(queue)).toEqual([0]);
    await queue.call("POST", "/purge", {});
    await finish(queue, 3);
    await cluster.clock.advance(IDLE_MS);
    expect(trimPoints(queue)).toEqual([0]);
    expect(warnings).toHaveLength(1);
    cluster.unreachable.clear();
    await cluster.start(2);
    await cluster.clock.advance(WAKE_MS);
    expect(trimPoints(queue)).toEqual([4]);
  });

  test("a queue does not remember each of the groups that it cannot reach", async () => {
    await using cluster = new PayloadCluster();
    const other = await cluster.start(2);
    using trims = spyOn(Trimmer.prototype, "trim");
    const queue = await QueueRequests.create(cluster);
    for (const group of ["a", "b", "c"]) await commit(other.core, 0, "/jobs", group);
    cluster.unreachable.add(2);
    await finish(queue, 2);
    const { lags, unreachableIds } = (trims.mock.contexts.at(-1) as Trimmer).progress;
    expect(lags).toMatchObject([{ isUnreachable: true }]);
    expect(unreachableIds.size).toBe(1);
  });

  test("a node forgets the offsets of an idle group that another node has owned since", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const { core } = queue.node;
    const other = await cluster.start(2);
    const moveGroup = async (nodeId: number): Promise<void> => {
      await startTransfer(core, "group audit", nodeId);
      await cluster.clock.advance(5000);
      expect(ownerOf(core, "group audit")).toBe(nodeId);
    };
    await commit(core, 5);
    await finish(queue, 1);
    await cluster.clock.advance(IDLE_MS);
    await moveGroup(2);
    await commit(other.core, 2);
    await moveGroup(1);
    await finish(queue, 4);
    expect(trimPoints(queue)).toEqual([2]);
  });

  test("queues share their question to another node", async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    const other = await cluster.start(2);
    const queues = Array.from({ length: 10 }, (_, at) => new QueueRequests(cluster, node, `jobs-${at}`));
    for (const queue of queues) {
      await queue.call("PUT", "", {});
      // With two groups for each queue, both nodes own as many streams, and the balancer moves none.
      for (const position of [1, 2]) await commit(other.core, position, queue.source, `${queue.name} at ${position}`);
      await queue.sendAll(["read", "unread"]);
      await queue.settle({ ack: receiptsOf(await queue.receive()) });
    }
    using messages = spyOn(other.core.peers, "serve");
    await cluster.clock.advance(TRIM_MS);
    expect(queues.flatMap((queue) => trimPoints(queue))).toEqual(queues.map(() => 1));
    expect(messages.mock.calls.length).toBeLessThanOrEqual(2);
  });
});
