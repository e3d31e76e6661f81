/**
 * How many streams move from which node to which: a pure decision. Streams go where they weigh least, by the number of
 * streams a slot.
 *
 * - Streams go only to nodes with all listeners of the one that they leave: their clients could not follow elsewhere.
 * - A node with 0 slots gives all of its streams and takes none.
 * - Among the others a node gives nothing until one of those it can give to, or it, is off its share by more than the slack.
 *   Then streams move until no move makes the heavier of two nodes lighter than it was, so that the same streams never go back.
 *
 * Each move lowers the load of a node without raising another one's to it, so the moves come to an end whatever the
 * counts; behind them each node is within its slack, and the plan is empty.
 */
import type { ListenerKind } from "./router.ts";

/** A node with so many streams more or less than its share, or with this part of the share, is left alone. */
export const BALANCE_SLACK_STREAMS = 2;
export const BALANCE_SLACK_SHARE = 0.1;

/** A node of the cluster. Streams on their way count where they go. */
export interface BalanceNode {
  readonly nodeId: number;
  readonly slots: number;
  readonly streamCount: number;
  /** For clients. */
  readonly listeners: readonly ListenerKind[];
  /** It is there, live and heard of, and serves: it lets go of streams when it is told to. */
  readonly canGive: boolean;
  /** It serves, and can write. */
  readonly canTake: boolean;
}

export interface Move {
  readonly fromNodeId: number;
  readonly toNodeId: number;
  readonly count: number;
}

export interface BalanceBounds {
  /** Streams that may leave nodes with 0 slots. */
  readonly drainMax: number;
  /** Streams that may move for the sake of balance; 0: it is not the time. */
  readonly moveMax: number;
}

/** A node as the plan goes on. */
interface Load {
  readonly node: BalanceNode;
  count: number;
}

export function planMoves(nodes: readonly BalanceNode[], { drainMax, moveMax }: BalanceBounds): readonly Move[] {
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
  level(loads, takers, moveMax, move);
  return [...moves.values()];
}

function drain(loads: readonly Load[], takers: readonly Load[], drainMax: number, move: (from: Load, to: Load) => void): void {
  let left = drainMax;
  for (const from of loads) {
    const open = takers.filter((to) => servesClientsOf(from, to));
    if (from.node.slots > 0 || !from.node.canGive || open.length === 0) continue;
    for (; from.count > 0 && left > 0; left--) move(from, lightest(open));
  }
}

function level(loads: readonly Load[], takers: readonly Load[], moveMax: number, move: (from: Load, to: Load) => void): void {
  const isGiver = (from: Load) => from.node.canGive && from.node.slots > 0 && isOff(loads.filter((to) => servesClientsOf(from, to)));
  const givers = new Map(loads.filter(isGiver).map((from) => [from, takers.filter((to) => servesClientsOf(from, to))]));
  for (let left = moveMax; left > 0; ) {
    const from = heaviest([...givers.keys()]);
    if (from === null) return;
    const open = givers.get(from) ?? [];
    const to = open.length === 0 ? null : lightest(open);
    if (to !== null && isLighterBehindMove(from, to)) {
      move(from, to);
      left -= 1;
    } else givers.delete(from);
  }
}

function servesClientsOf(from: Load, to: Load): boolean {
  return from.node.listeners.every((listener) => to.node.listeners.includes(listener));
}

/** Whether any node has so many more or less than its share that it is worth moving streams. */
function isOff(loads: readonly Load[]): boolean {
  const members = loads.filter(({ node }) => node.slots > 0 && (node.canGive || node.canTake));
  const slots = members.reduce((sum, { node }) => sum + node.slots, 0);
  const streams = members.reduce((sum, { count }) => sum + count, 0);
  return members.some(({ node, count }) => {
    const share = (streams * node.slots) / slots;
    return Math.abs(count - share) > Math.max(BALANCE_SLACK_STREAMS, share * BALANCE_SLACK_SHARE);
  });
}

/** (to + 1) / slots < from / slots, without a division. */
function isLighterBehindMove(from: Load, to: Load): boolean {
  return (to.count + 1) * from.node.slots < from.count * to.node.slots;
}

/** The one that weighs least with one stream more; of equal ones that with the lowest id. */
function lightest(takers: readonly Load[]): Load {
  return takers.reduce((best, load) => ((load.count + 1) * best.node.slots < (best.count + 1) * load.node.slots ? load : best));
}

function heaviest(givers: readonly Load[]): Load | null {
  const [first, ...others] = givers;
  if (first === undefined) return null;
  return others.reduce((best, load) => (load.count * best.node.slots > best.count * load.node.slots ? load : best), first);
}
