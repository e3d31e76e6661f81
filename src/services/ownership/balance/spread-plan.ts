/**
 * Decides which partitions to move so that every topic is spread (`topic-spread.ts`). Pure.
 *
 * A topic gets all of its moves in one plan, because each change of racks rebalances its Kafka groups. Where there is a choice, the
 * plan also evens out traffic and stream counts, so that the other plans have little left to do.
 */
import { type BalanceNode, servesClientsOf } from "./balance-node.ts";
import type { ClusterTraffic } from "./cluster-traffic.ts";
import { homeZones, type TopicSpread } from "./topic-spread.ts";

export interface SpreadMove {
  readonly streamId: number;
  readonly toNodeId: number;
}

/**
 * Starts no further topic once it has `movesMax` moves. Partitions go to their home zones if their topic has to move anyway, or if
 * `hasNewNodes`. At other times they stay, because they may have changed places for their traffic.
 */
export function planSpreadMoves(
  topics: Iterable<TopicSpread>,
  traffic: ClusterTraffic,
  movesMax: number,
  hasNewNodes = false,
): readonly SpreadMove[] {
  const moves: SpreadMove[] = [];
  const planned = new Map<BalanceNode, number>();
  const countOf = (node: BalanceNode): number => planned.get(node) ?? node.streamCount;
  for (const topic of topics) {
    if (moves.length >= movesMax) break;
    const byFullness = (left: BalanceNode, right: BalanceNode): number =>
      topic.excessAt(left.nodeId) - topic.excessAt(right.nodeId) ||
      topic.on(left.nodeId).size / left.slots - topic.on(right.nodeId).size / right.slots ||
      countOf(left) / left.slots - countOf(right) / right.slots;
    const ranked = (): BalanceNode[] => topic.nodes.toSorted(byFullness);
    const move = (streamId: number, { from, to }: Route): void => {
      topic.move(streamId, from?.nodeId ?? null, to.nodeId);
      if (from !== null) planned.set(from, countOf(from) - 1);
      planned.set(to, countOf(to) + 1);
      moves.push({ streamId, toNodeId: to.nodeId });
    };
    if (!hasNewNodes && nextRoute(topic, ranked()) === null) continue;
    for (const { streamId, from, home } of straysOf(topic)) {
      const to = ranked().find(({ zone }) => zone === home);
      if (to !== undefined) move(streamId, { from, to });
    }
    for (let route = nextRoute(topic, ranked()); route !== null; route = nextRoute(topic, ranked())) {
      move(choosePartition(topic, route, traffic), route);
    }
  }
  return moves;
}

interface Route {
  /** Null for a partition without an owner, such as one whose node has stopped. */
  readonly from: BalanceNode | null;
  readonly to: BalanceNode;
}

/** Returns the partitions that are outside their home zones, or none unless all of them can go there. */
function straysOf(topic: TopicSpread): { streamId: number; from: BalanceNode | null; home: string }[] {
  const { nodes, partitions } = topic;
  const homes = homeZones(nodes, partitions.length);
  if (homes === null || !nodes.every((node) => node.canGive && node.canTake && nodes.every((to) => servesClientsOf(node, to)))) return [];
  const strays = [];
  for (const [at, streamId] of partitions.entries()) {
    const from = [null, ...nodes].find((node) => topic.on(node?.nodeId ?? null).has(streamId));
    const home = homes[at];
    if (from === undefined || home === undefined) return [];
    if (from?.zone !== home) strays.push({ streamId, from, home });
  }
  return strays;
}

/** `nodes` are ordered from the emptiest to the fullest. */
function nextRoute(topic: TopicSpread, nodes: readonly BalanceNode[]): Route | null {
  const takers = nodes.filter(({ canTake }) => canTake);
  if (topic.on(null).size > 0) {
    const to =
      takers.find((taker) => nodes.every((node) => servesClientsOf(node, taker))) ??
      takers.find(({ listeners }) => listeners.includes("pico"));
    return to === undefined ? null : { from: null, to };
  }
  for (const from of nodes.toReversed()) {
    const to = from.canGive && topic.on(from.nodeId).size > 0 ? takers.find((taker) => servesClientsOf(from, taker)) : undefined;
    if (to !== undefined && topic.needs(from.nodeId, to.nodeId)) return { from, to };
  }
  return null;
}

/** Chooses the partition that brings the target's mean traffic per partition closest to the mean of both nodes. */
function choosePartition(topic: TopicSpread, { from, to }: Route, traffic: ClusterTraffic): number {
  const weightOf = (streamId: number): number => traffic.busy.get(streamId)?.weights.at(-1) ?? 0;
  const sumOf = (streamIds: readonly number[]): number => streamIds.reduce((sum, streamId) => sum + weightOf(streamId), 0);
  const [offered, held] = [[...topic.on(from?.nodeId ?? null)], [...topic.on(to.nodeId)]];
  const mean = (sumOf(offered) + sumOf(held)) / (offered.length + held.length);
  const wanted = mean * (held.length + 1) - sumOf(held);
  return offered.reduce((best, each) => (Math.abs(weightOf(each) - wanted) < Math.abs(weightOf(best) - wanted) ? each : best));
}
