import { expect, test } from "bun:test";
import { describeNodes, statusLookupOf } from "../../../src/node/admin/service/nodes.ts";
import { requestTransfer } from "../../../src/node/admin/service/operations.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { Handovers } from "../../../src/services/ownership/handovers.ts";
import type { RoutingMode } from "../../../src/services/ownership/router.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { settled } from "../../support/manual-clock.ts";
import { startCore } from "../../support/memory-core.ts";
import { bodies, create, NodeGroup, nameOf, ownerOf, propose } from "./node-group.ts";

const NAMES = Array.from({ length: 60 }, (_, at) => `/${at}`);
/** Long enough for the failures to be reported, and for the balancer to act. */
const SETTLE_MS = 20_000;

/** No node reaches node 1, which starts with the lease, and would be the first to take over from another. Node 2 has the streams. */
async function startThree(group: NodeGroup, routing: RoutingMode = "proxy"): Promise<[NodeCore, NodeCore, NodeCore]> {
  group.isBlocked = (_, toNodeId) => toNodeId === 1;
  const first = await group.startReachable(1, { routing });
  const second = await group.startReachable(2, { routing });
  const third = await group.startReachable(3, { routing });
  await Promise.all(NAMES.map((name) => create(second, name, ["0"])));
  return [first, second, third];
}

function ownersOf(node: NodeCore): (number | null)[] {
  return [...new Set(NAMES.map((name) => ownerOf(node, name)))].sort();
}

function listUnreachableFrom({ clock }: NodeGroup, node: NodeCore): number[][] {
  return describeNodes(node.metadata, nameOf(node).nodeId, statusLookupOf(node, clock)).nodes.map((each) => each.unreachableFrom);
}

test("the balancer leaves out a node until it is reached, and every node reports that", async () => {
  using group = new NodeGroup();
  const [first, second, third] = await startThree(group);
  await group.clock.advance(SETTLE_MS);
  expect(ownersOf(second)).toEqual([2, 3]);
  for (const node of group.nodes) expect(listUnreachableFrom(group, node)).toEqual([[2, 3], [], []]);
  expect(group.nodes.map((node) => node.reachability.failedCount)).toEqual([0, 1, 1]);

  group.isBlocked = () => false;
  await group.until("node 1 has streams", () => ownersOf(third).includes(1));
  await group.clock.advance(3000);
  expect(listUnreachableFrom(group, first)).toEqual([[], [], []]);
  expect(second.load.contacts).toEqual({ isReachable: true, reached: [], failed: [] });
});

test("with redirects, a node needs no contact with its peers", async () => {
  using group = new NodeGroup();
  const [, second] = await startThree(group, "redirect");
  await group.clock.advance(SETTLE_MS);
  expect(ownersOf(second)).toEqual([1, 2, 3]);
});

test("a node that is cut off in both directions does not keep the others from balancing", async () => {
  using group = new NodeGroup();
  const [, second] = await startThree(group);
  group.isBlocked = (fromNodeId, toNodeId) => fromNodeId === 1 || toNodeId === 1;
  await group.until("streams have moved", () => ownersOf(second).includes(3));
  await group.clock.advance(5000);
  expect(ownersOf(second)).toEqual([2, 3]);
  expect(listUnreachableFrom(group, second)).toEqual([[2, 3], [1], [1]]);
});

test("a drain and an operator move nothing to an unreachable node", async () => {
  using group = new NodeGroup();
  const [, second] = await startThree(group);
  await propose(second, { type: "resize", nodeId: 2, slots: 0 });
  await group.clock.advance(2 * SETTLE_MS);
  expect(ownersOf(second)).toEqual([3]);
  await expect(settled(requestTransfer(second, group.clock, { stream: "/0", toNode: 1 }))).rejects.toThrow("no other node can reach it");
});

test("a stream that is created on an unreachable node moves to another", async () => {
  using group = new NodeGroup();
  const [first, second] = await startThree(group);
  await group.clock.advance(SETTLE_MS);
  await create(first, "/new", ["0"]);
  await group.until("the stream has moved", () => (ownerOf(second, "/new") ?? 1) !== 1);
});

test("an unreachable node forwards the requests for the streams of a stopped one", async () => {
  using group = new NodeGroup();
  const [first, second] = await startThree(group);
  await group.clock.advance(SETTLE_MS);
  await create(second, "/left");
  await settled(second.stop());
  await group.clock.advance(1000);
  expect(await settled(first.router.route("/left", "pico"))).toMatchObject({ kind: "elsewhere", node: { nodeId: 3 } });
});

test("an unreachable node takes over only if no other is left", async () => {
  using group = new NodeGroup();
  const [first, second, third] = await startThree(group);
  await group.clock.advance(SETTLE_MS);
  second.abandon();
  await group.until("node 2 is recovered", () => !ownersOf(first).includes(2));
  expect(ownersOf(first)).toEqual([3]);
  third.abandon();
  await group.until("node 3 is recovered", () => !ownersOf(first).includes(3));
  expect(await bodies(first, "/0")).toEqual(["0"]);
  expect(first.load.takesStreams).toBe(true);
});

test("two nodes with the same address keep their own streams", async () => {
  using group = new NodeGroup();
  const first = await group.startReachable(1, { routing: "proxy" });
  const second = await group.open(2, { routing: "proxy" });
  await startCore(group.clock, second, { ...NO_ADDRESSES, pico: "http://node-1" });
  await Promise.all(NAMES.map((name) => create(second, name)));
  await group.clock.advance(SETTLE_MS);
  expect(ownersOf(first)).toEqual([2]);
  expect(listUnreachableFrom(group, first)).toEqual([[2], [1]]);
});

test.each([
  ["in both directions", () => true],
  ["when it connects", (fromNodeId: number) => fromNodeId === 2],
])("a node that has run alone goes on taking streams if a new peer is cut off %s", async (_, isBlocked) => {
  using group = new NodeGroup();
  group.isBlocked = isBlocked;
  const first = await group.startReachable(1, { routing: "proxy" });
  await group.clock.advance(1000);
  await group.startReachable(2, { routing: "proxy" });
  await group.clock.advance(SETTLE_MS);
  expect(first.reachability.unreachableFrom(nameOf(first))).toEqual([2]);
  expect(first.load.takesStreams).toBe(true);
});

test("a stopping node relays nothing to a peer that it has failed to reach", async () => {
  using group = new NodeGroup();
  const [, { metadata, liveness, reachability }] = await startThree(group);
  await group.clock.advance(SETTLE_MS);
  const handovers = new Handovers({ clock: group.clock, metadata, liveness, reachability, stopping: AbortSignal.abort() });
  const addresses = handovers.substitutes("pico", new Set()).map(({ address }) => address);
  expect(addresses).toEqual(["http://node-3"]);
  expect(handovers.substitutes("pico", new Set(addresses))).toEqual([]);
});
