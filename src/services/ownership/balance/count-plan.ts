/**
 * Decides how many streams to move between which nodes. Pure. A node's load is its number of streams per slot, and streams go
 * to the least loaded node.
 *
 * - The target must have every listener that the source has, or the stream's clients could not follow it.
 * - A node with 0 slots gives up all of its streams and receives none.
 * - Any other node gives up streams only if it, or one of its possible targets, deviates from its share by more than the slack.
 *   Streams then move only while a move lowers the higher load of the two nodes, so they never move back.
 * - Traffic comes first: except in a drain, the plan stays within the `CountLimits`.
 *
 * Each move lowers one node's load without raising another's to that level, so the process always terminates. Afterwards every
 * node is within its slack, as far as the limits allow, and the plan is empty.
 */
import { type BalanceNode, servesClientsOf } from "./balance-node.ts";

/** The slack: a node is left alone if it is within this many streams of its share, or within this fraction of it. */
export const BALANCE_SLACK_STREAMS = 2;
export const BALANCE_SLACK_SHARE = 0.1;

export interface Move {
  readonly fromNodeId: number;
  readonly toNodeId: number;
  readonly count: number;
}

export interface BalanceBounds {
  /** Maximum number of streams to move off nodes with 0 slots. */
  readonly drainMax: number;
  /** Maximum number of streams to move for balance. 0 pauses balancing. */
  readonly moveMax: number;
}

export interface CountLimits {
  /** How many of the node's streams must stay on it. */
  pinnedCount(nodeId: number): number;
  /** Whether streams may move between the two nodes. */
  allows(fromNodeId: number, toNodeId: number): boolean;
}

const NO_LIMITS: CountLimits = { pinnedCount: () => 0, allows: () => true };

/** A node and its stream count after the moves planned so far. */
interface Load {
  readonly node: BalanceNode;
  count: number;
}

export function planCountMoves(nodes: readonly BalanceNode[], { drainMax, moveMax }: BalanceBounds, limits = NO_LIMITS): readonly Move[] {
  const loads = nodes.map((node) => ({ node, count: node.streamCount })).sort((left, right) => left.node.nodeId - right.node.nodeId);
  const takers = loads.filter(({ node }) => node.canTake && node.slots > 0);
  if (takers.length === 0) return [];
  const moves = new Map<string, Move>();
  const move = (from: Load, to: Load) => {
    from.count -= 1;
    to.count += 1;
    const key = `${from.node.nodeId} ${to.node.nodeId}`;
    const count = (moves.get(key)?.count ?? 0) + 1;
    moves.set(key, { fromNodeId: from.node.nodeId, toNodeId: to.node.nodeId, count });
  };
  drain(loads, takers, drainMax, move);
  level(loads, takers, moveMax, limits, move);
  return [...moves.values()];
}

function drain(loads: readonly Load[], takers: readonly Load[], drainMax: number, move: (from: Load, to: Load) => void): void {
  let left = drainMax;
  for (const from of loads) {
    const eligible = takers.filter((to) => servesClientsOf(from.node, to.node));
    if (from.node.slots > 0 || !from.node.canGive || eligible.length === 0) continue;
    for (; from.count > 0 && left > 0; left--) move(from, lightest(eligible));
  }
}

function level(
  loads: readonly Load[],
  takers: readonly Load[],
  moveMax: number,
  limits: CountLimits,
  move: (from: Load, to: Load) => void,
): void {
  const isGiver = (from: Load) =>
    from.node.canGive && from.node.slots > 0 && isImbalanced(loads.filter((to) => servesClientsOf(from.node, to.node)));
  const isTarget = (from: BalanceNode, to: BalanceNode) => servesClientsOf(from, to) && limits.allows(from.nodeId, to.nodeId);
  const givers = new Map(loads.filter(isGiver).map((from) => [from, takers.filter((to) => isTarget(from.node, to.node))]));
  for (let left = moveMax; left > 0; ) {
    const from = heaviest([...givers.keys()]);
    if (from === null) return;
    const eligible = givers.get(from) ?? [];
    const to = eligible.length === 0 ? null : lightest(eligible);
    if (to !== null && from.count > limits.pinnedCount(from.node.nodeId) && improvesBalance(from, to)) {
      move(from, to);
      left -= 1;
    } else givers.delete(from);
  }
}

/** Whether any node deviates from its share by more than the slack. */
function isImbalanced(loads: readonly Load[]): boolean {
  const members = loads.filter(({ node }) => node.slots > 0 && (node.canGive || node.canTake));
  const slots = members.reduce((sum, { node }) => sum + node.slots, 0);
  const streams = members.reduce((sum, { count }) => sum + count, 0);
  return members.some(({ node, count }) => {
    const share = (streams * node.slots) / slots;
    return Math.abs(count - share) > Math.max(BALANCE_SLACK_STREAMS, share * BALANCE_SLACK_SHARE);
  });
}

/** (to + 1) / slots < from / slots, without a division. */
function improvesBalance(from: Load, to: Load): boolean {
  return (to.count + 1) * from.node.slots < from.count * to.node.slots;
}

/** Returns the node with the lowest load after adding one stream. Ties go to the lowest node id. */
function lightest(takers: readonly Load[]): Load {
  return takers.reduce((best, load) => ((load.count + 1) * best.node.slots < (best.count + 1) * load.node.slots ? load : best));
}

function heaviest(givers: readonly Load[]): Load | null {
  const [first, ...others] = givers;
  if (first === undefined) return null;
  return others.reduce((best, load) => (load.count * best.node.slots > best.count * load.node.slots ? load : best), first);
}
