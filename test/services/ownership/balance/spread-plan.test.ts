import { expect, test } from "bun:test";
import type { BalanceNode } from "../../../../src/services/ownership/balance/balance-node.ts";
import { planSpreadMoves } from "../../../../src/services/ownership/balance/spread-plan.ts";
import { TopicSpread } from "../../../../src/services/ownership/balance/topic-spread.ts";
import { placeSegments } from "../../../../src/services/topics/service/placement.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

const IDLE = { nodes: new Map(), busy: new Map() };

function node(nodeId: number, changes: Partial<BalanceNode> = {}): BalanceNode {
  return { nodeId, slots: 1, streamCount: 0, listeners: ["pico"], canGive: true, canTake: true, ...changes };
}

const plan = (nodes: readonly BalanceNode[], places: readonly (number | null)[]) =>
  planSpreadMoves([new TopicSpread(nodes, places.entries(), [...places.keys()])], IDLE, 1);

test("one plan gives every zone its share, moving no partition twice, and a new topic needs no move", () => {
  const random = new SeededRandom(1);
  for (let step = 0; step < 500; step++) {
    const zones = ["a", "b", ...Array.from({ length: random.below(6) }, () => random.pick(["a", "b", "c", "d"]))];
    const nodes = zones.map((zone, nodeId) => node(nodeId, { zone, slots: 1 + random.below(4) }));
    const places = Array.from({ length: random.below(40) }, () =>
      random.below(8) === 0 ? null : random.below(1 + random.below(nodes.length)),
    );
    const moves = plan(nodes, places);
    expect(new Set(moves.map(({ streamId }) => streamId)).size).toBe(moves.length);
    for (const { streamId, toNodeId } of moves) places[streamId] = toNodeId;
    const slots = nodes.flatMap(({ zone, slots }) => Array(slots).fill(zone));
    for (const zone of zones) {
      const share = (places.length * slots.filter((each) => each === zone).length) / slots.length;
      expect(Math.abs(places.filter((nodeId) => zones[nodeId ?? -1] === zone).length - share)).toBeLessThan(1);
    }
    expect(plan(nodes, places)).toEqual([]);

    const candidates = nodes.map((each) => ({ ...each, name: { nodeId: each.nodeId, nodeEpoch: 1 }, traffic: random.below(9) }));
    expect(
      plan(
        nodes,
        placeSegments(candidates, places.length).map(({ nodeId }) => nodeId),
      ),
    ).toEqual([]);
  }
});

test.each<Partial<BalanceNode>>([{ canTake: false }, { slots: 0 }, { listeners: ["durableStreams"] }])(
  "a node with %j gets nothing, and the others share the topic",
  (changes) => {
    const moves = plan([node(1), node(2), node(3, changes)], [1, 1, 1, 1, 1, null]);
    expect(moves.map(({ toNodeId }) => toNodeId)).toEqual([2, 2, 2]);
  },
);

test("partitions go to their home zones if the topic moves anyway or the nodes have changed, and otherwise stay", () => {
  const nodes = [node(2, { zone: "b" }), node(1, { zone: "a" })];
  const after = (places: (number | null)[], hasNewNodes: boolean): (number | null)[] => {
    const topic = new TopicSpread(nodes, places.entries(), [...places.keys()]);
    for (const { streamId, toNodeId } of planSpreadMoves([topic], IDLE, 1, hasNewNodes)) places[streamId] = toNodeId;
    return places;
  };
  expect(after([2, 1, 1, null], false)).toEqual([1, 2, 1, 2]);
  expect(after([2, 1, 1, 2], true)).toEqual([1, 2, 1, 2]);
  expect(after([2, 1, 1, 2], false)).toEqual([2, 1, 1, 2]);
});
