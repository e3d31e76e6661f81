import { expect, test } from "bun:test";
import { settled } from "../../support/manual-clock.ts";
import { append, create, NodeGroup } from "../ownership/node-group.ts";
import { cleanedTo, createCompacted, NAME, put } from "../streams/cleaning/compacted-stream.ts";

test("the lag in time is the age of the oldest unread record, and finding it renews no TTL", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await create(node, "/jobs", ["a"], 100n);
  await group.clock.advance(20_000);
  await append(node, "/jobs", "b");
  await group.clock.advance(10_000);
  const lagSecondsAt = async (position: number) => {
    await settled(node.groups.commit("workers", [{ unit: "/jobs", streamId: null, position, metadata: null }], null));
    const { units } = await settled(node.groups.describe("workers", { withTimes: true }));
    return Math.round((units[0]?.lagMs ?? Number.NaN) / 1000);
  };
  expect([await lagSecondsAt(0), await lagSecondsAt(1), await lagSecondsAt(2), await lagSecondsAt(9)]).toEqual([30, 10, 0, 0]);

  await group.clock.advance(60_000);
  expect(await lagSecondsAt(1)).toBe(70);
  await group.clock.advance(40_000);
  expect((await settled(node.groups.describe("workers"))).units).toEqual([]);
});

test("a position before the trim point lags from the oldest record that is left", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await create(node, "/jobs", ["a"]);
  await settled(node.groups.commit("workers", [{ unit: "/jobs", streamId: null, position: 0, metadata: null }], null));
  await group.clock.advance(20_000);
  await append(node, "/jobs", "b");
  await settled(node.streams.trim("/jobs", 1n));
  await group.clock.advance(5000);
  const { units } = await settled(node.groups.describe("workers", { withTimes: true }));
  expect(units.map(({ lag, lagMs }) => [lag, Math.round((lagMs ?? 0) / 1000)])).toEqual([[1, 5]]);
});

test("a position in a gap lags from the next record", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await createCompacted(node);
  await put(node, "a=1 b=1");
  await group.clock.advance(20_000);
  await put(node, "b=2");
  await cleanedTo(group, node, 3);
  await settled(node.groups.commit("workers", [{ unit: NAME, streamId: null, position: 1, metadata: null }], null));
  const { units } = await settled(node.groups.describe("workers", { withTimes: true }));
  expect(units[0]?.lagMs).toBeWithin(0, 10_000);
});

test("the description of one name includes a stream that another node has just created", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  const peer = await group.start(2);
  const timeouts = { sessionTimeoutMs: 30_000, rebalanceTimeoutMs: 30_000 };
  const request = { subscription: ["/jobs"], memberId: null, instanceId: null, clientId: "test", isIncremental: true, ...timeouts };
  await settled(node.groups.join("workers", request, new AbortController().signal));
  await create(peer, "/jobs", ["a"]);
  const { units } = await settled(node.groups.describe("workers", { stream: "/jobs" }));
  expect(units.map(({ unit }) => unit)).toEqual(["/jobs"]);
});
