import { expect, test } from "bun:test";
import type { BalanceNode } from "../../../../src/services/ownership/balance/balance-node.ts";
import {
  BALANCE_SLACK_SHARE,
  BALANCE_SLACK_STREAMS,
  type Move,
  planCountMoves,
} from "../../../../src/services/ownership/balance/count-plan.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

const BOUNDS = { drainMax: 2048, moveMax: 256 };

const BOTH: BalanceNode["listeners"] = ["pico", "durableStreams"];

function node(nodeId: number, streamCount: number, slots = 1, changes: Partial<BalanceNode> = {}): BalanceNode {
  return { nodeId, slots, streamCount, listeners: BOTH, canGive: true, canTake: true, ...changes };
}

function carryOut(nodes: readonly BalanceNode[], moves: readonly Move[]): BalanceNode[] {
  return nodes.map((each) => {
    const gone = moves.filter(({ fromNodeId }) => fromNodeId === each.nodeId).reduce((sum, { count }) => sum + count, 0);
    const come = moves.filter(({ toNodeId }) => toNodeId === each.nodeId).reduce((sum, { count }) => sum + count, 0);
    return { ...each, streamCount: each.streamCount - gone + come };
  });
}

test("a new node gets its share, and then nothing moves", () => {
  const nodes = [node(1, 300), node(2, 300), node(3, 0)];
  const moves = planCountMoves(nodes, BOUNDS);
  expect(carryOut(nodes, moves).map(({ streamCount }) => streamCount)).toEqual([200, 200, 200]);
  expect(planCountMoves(carryOut(nodes, moves), BOUNDS)).toEqual([]);
});

test("shares are proportional to slots", () => {
  const nodes = [node(1, 120, 1), node(2, 0, 3)];
  expect(planCountMoves(nodes, BOUNDS)).toEqual([{ fromNodeId: 1, toNodeId: 2, count: 90 }]);
});

test("an imbalance within the slack moves nothing", () => {
  expect(planCountMoves([node(1, 105), node(2, 95)], BOUNDS)).toEqual([]);
  expect(planCountMoves([node(1, 2), node(2, 0)], BOUNDS)).toEqual([]);
  expect(planCountMoves([node(1, 5), node(2, 0)], BOUNDS)).toEqual([{ fromNodeId: 1, toNodeId: 2, count: 2 }]);
});

test("a node with 0 slots is drained even while balancing is paused, if any node can take its streams", () => {
  expect(planCountMoves([node(1, 3, 0), node(2, 100), node(3, 100)], { ...BOUNDS, moveMax: 0 })).toEqual([
    { fromNodeId: 1, toNodeId: 2, count: 2 },
    { fromNodeId: 1, toNodeId: 3, count: 1 },
  ]);
  expect(planCountMoves([node(1, 3, 0)], BOUNDS)).toEqual([]);
  expect(planCountMoves([node(1, 3, 0), node(2, 0, 0)], BOUNDS)).toEqual([]);
});

test("no streams move from a node that cannot release them or to one that cannot accept them", () => {
  expect(planCountMoves([node(1, 100, 0, { canGive: false }), node(2, 0)], BOUNDS)).toEqual([]);
  expect(planCountMoves([node(1, 100, 1, { canGive: false }), node(2, 0)], BOUNDS)).toEqual([]);
  expect(planCountMoves([node(1, 100), node(2, 0, 1, { canTake: false })], BOUNDS)).toEqual([]);
});

test("streams move only to nodes with all of the source's listeners, and compatible nodes are still balanced", () => {
  const pico = { listeners: ["pico"] } as const;
  expect(planCountMoves([node(1, 100), node(2, 0, 1, pico)], BOUNDS)).toEqual([]);
  expect(planCountMoves([node(1, 100, 0), node(2, 0, 1, pico)], BOUNDS)).toEqual([]);
  expect(planCountMoves([node(1, 0), node(2, 100, 1, pico)], BOUNDS)).toEqual([{ fromNodeId: 2, toNodeId: 1, count: 50 }]);
  expect(planCountMoves([node(1, 100), node(2, 0, 1, pico), node(3, 0)], BOUNDS)).toEqual([{ fromNodeId: 1, toNodeId: 3, count: 50 }]);
  // The most loaded node has no eligible target.
  expect(planCountMoves([node(1, 100), node(2, 0, 1, pico), node(3, 50, 1, pico)], BOUNDS)).toEqual([
    { fromNodeId: 3, toNodeId: 2, count: 25 },
  ]);
  // Nodes 1 and 3 are within their slack; the node that they cannot move streams to does not count.
  expect(planCountMoves([node(1, 105), node(2, 0, 1, pico), node(3, 95)], BOUNDS)).toEqual([]);
});

test("random clusters converge in a bounded number of rounds and fully drain nodes with 0 slots", () => {
  for (let seed = 1; seed <= 200; seed++) {
    const random = new SeededRandom(seed);
    const isMixed = random.below(3) === 0;
    let nodes = Array.from({ length: 1 + random.below(8) }, (_, at) => {
      const streams = random.below(random.pick([3, 50, 1000]));
      return node(at + 1, streams, random.below(4) === 0 ? 0 : 1 + random.below(random.pick([2, 20])), {
        canGive: random.below(8) > 0,
        canTake: random.below(8) > 0,
        listeners: isMixed ? random.pick([BOTH, ["pico"], ["durableStreams"]]) : BOTH,
      });
    });
    const bounds = { drainMax: 1 + random.below(500), moveMax: 1 + random.below(100) };
    const total = nodes.reduce((sum, { streamCount }) => sum + streamCount, 0);
    const roundsMax = 2 + Math.ceil(total / bounds.drainMax) + Math.ceil(total / bounds.moveMax);
    let rounds = 0;
    for (let moves = planCountMoves(nodes, bounds); moves.length > 0; moves = planCountMoves(nodes, bounds)) {
      const byId = new Map(nodes.map((each) => [each.nodeId, each]));
      let moved = 0;
      for (const { fromNodeId, toNodeId, count } of moves) {
        const [from, to] = [byId.get(fromNodeId), byId.get(toNodeId)];
        if (from?.canGive !== true || to?.canTake !== true || to.slots === 0) throw new Error(`seed ${seed}: ${fromNodeId} to ${toNodeId}`);
        if (!fits(from, to)) throw new Error(`seed ${seed}: ${toNodeId} lacks a listener of ${fromNodeId}`);
        moved += count;
      }
      nodes = carryOut(nodes, moves);
      if (moved > bounds.drainMax + bounds.moveMax) throw new Error(`seed ${seed} moves ${moved} at once`);
      if (nodes.some(({ streamCount }) => streamCount < 0)) throw new Error(`seed ${seed} moves more streams than a node has`);
      rounds += 1;
      if (rounds > roundsMax) throw new Error(`seed ${seed} does not settle`);
    }
    const hasTaker = (from: BalanceNode) => nodes.some((to) => to.canTake && to.slots > 0 && fits(from, to));
    expect(nodes.filter((each) => each.slots === 0 && each.canGive && each.streamCount > 0 && hasTaker(each))).toEqual([]);
    if (!isMixed && nodes.some(hasTaker)) expectLevel(seed, nodes);
  }
});

function fits(from: BalanceNode, to: BalanceNode): boolean {
  return from.listeners.every((listener) => to.listeners.includes(listener));
}

/** If every node can give and take streams, checks that each has its share, within the slack and rounding. */
function expectLevel(seed: number, nodes: readonly BalanceNode[]): void {
  const members = nodes.filter(({ slots }) => slots > 0);
  if (nodes.some(({ canGive, canTake }) => !canGive || !canTake)) return;
  const slots = members.reduce((sum, each) => sum + each.slots, 0);
  const streams = members.reduce((sum, each) => sum + each.streamCount, 0);
  for (const each of members) {
    const share = (streams * each.slots) / slots;
    const slack = Math.max(BALANCE_SLACK_STREAMS, share * BALANCE_SLACK_SHARE, members.length);
    if (Math.abs(each.streamCount - share) > slack)
      throw new Error(`seed ${seed}: node ${each.nodeId} has ${each.streamCount} of ${share}`);
  }
}
