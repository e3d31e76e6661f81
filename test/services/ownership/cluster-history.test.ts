import { expect, test } from "bun:test";
import { append, create, NodeGroup, ownerOf, propose, startTransfer } from "./node-group.ts";

const TEST_MS = 60_000;

test(
  "every node records which node failed, which one recovered it, and when",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    const third = await group.start(3);
    await create(second, "/a", ["0"]);
    const victim = second.metadata.registration;
    second.abandon();
    await group.until("the silent node is fenced", () => first.history.failovers.length === 1);
    expect(first.history.failovers[0]).toMatchObject({ victim, streamCount: 1, endedAtMs: null, successorNodeId: null });
    await group.until("it is recovered", () => ownerOf(third, "/a") === 1);
    const [failover] = third.history.failovers;
    expect(failover).toMatchObject({ victim, successorNodeId: 1 });
    expect((failover?.endedAtMs ?? 0) - (failover?.fencedAtMs ?? 0)).toBeGreaterThanOrEqual(1500);
    expect(first.history.moves).toEqual([]);
  },
  TEST_MS,
);

test(
  "a crash and restart is recorded as a failover to the same node, and a graceful stop is not recorded",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await append(second, "/none", "x").catch(() => undefined);
    second.abandon();
    const again = await group.start(2);
    await group.until("node 1 records the recovery", () => first.history.failovers[0]?.successorNodeId === 2);
    expect(first.history.failovers).toMatchObject([{ victim: { nodeId: 2 }, fencedByNodeId: 2 }]);
    await again.stop();
    await group.clock.advance(2000);
    expect(first.history.failovers).toHaveLength(1);
  },
  TEST_MS,
);

test(
  "moves between the same two nodes are merged into one event",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    const names = ["/a", "/b", "/c"];
    for (const name of names) await create(first, name);
    for (const [at, name] of names.entries()) {
      await startTransfer(first, name, 2);
      await group.until(`${name} is on node 2`, () => ownerOf(second, name) === 2);
      expect(second.history.moves).toMatchObject([{ fromNodeId: 1, toNodeId: 2, streamCount: at + 1 }]);
    }
    // An acquire without a preceding release is not a move.
    await propose(second, { type: "acquire_stream", streamId: second.metadata.view.streamByName("/a")?.streamId ?? 0 });
    expect(second.history.moves).toHaveLength(1);
  },
  TEST_MS,
);
