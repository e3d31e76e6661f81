/**
 * Decides which busy streams to move so that traffic per slot is even. Pure.
 *
 * Every condition must hold in every sample, by a margin that grows with the noise, so a burst moves nothing. A move must leave both
 * nodes clearly below the source's old load, so a steady load settles, and a stream that dominates its node stays there.
 * A node whose traffic is unknown neither gives nor receives streams. A partition whose move would crowd its topic into a zone
 * can only change places with a quieter one.
 */
import { TRAFFIC_STREAMS_MAX } from "../../../metadata/membership/heartbeat-traffic.ts";
import { type BalanceNode, servesClientsOf } from "./balance-node.ts";
import { addWeights, BUSY_STREAM_WEIGHT, type ClusterTraffic, type Weights } from "./cluster-traffic.ts";
import type { CountLimits } from "./count-plan.ts";
import type { TopicSpread } from "./topic-spread.ts";

/** A node starts to give up streams when it has this many times the traffic per slot of a possible target. */
export const TRAFFIC_START_RATIO = 1.3;
/** It then continues down to this ratio. The gap between the two keeps a node near the threshold from moving streams often. */
const TRAFFIC_STOP_RATIO = 1.1;
/** A difference between two nodes below this weight, in records per second, is not worth a move. */
const TRAFFIC_GAP_MIN = 30;
/** A move must lower the higher load of the two nodes by this fraction of the stream's own traffic. */
const STREAM_GAIN_MIN = 0.4;
/** A partition changes places only with one that has at least this fraction less traffic. */
const SWAP_GAIN_MIN = 0.25;
/** Traffic below this fraction of a node's own is negligible for that node. */
const NEGLIGIBLE_SHARE = 0.05;
/** A plan ends once it has this many moves. */
export const TRAFFIC_MOVES_MAX = 32;

export interface StreamMove {
  readonly streamId: number;
  readonly fromNodeId: number;
  readonly toNodeId: number;
}

/** A node and its traffic after the moves planned so far. */
interface Load {
  readonly node: BalanceNode;
  total: Weights;
}

interface Candidate {
  readonly streamId: number;
  readonly weights: Weights;
}

/** A way to move a stream: alone, or in exchange for another partition of its topic. */
interface Trade {
  readonly partnerId: number | null;
  /** The traffic that the target gains. */
  readonly weights: Weights;
}

/** Returns null if the stream cannot go to that node. */
type TradeFinder = (stream: Candidate, from: Load, to: Load) => Trade | null;

/** Returns null for a stream that is not a partition or an active segment. */
export type SpreadLookup = (streamId: number) => TopicSpread | null;

interface Giver {
  readonly from: Load;
  readonly targets: readonly Load[];
  readonly candidates: Set<Candidate>;
}

/** Moves the streams that help most first, and each at most once. Streams for which `mayMove` is false stay. */
export function planTrafficMoves(
  nodes: readonly BalanceNode[],
  traffic: ClusterTraffic,
  mayMove: (streamId: number) => boolean,
  spreadOf: SpreadLookup = () => null,
): readonly StreamMove[] {
  const moved = new Set<number>();
  const tradeOf = tradeFinder(traffic, (streamId) => !moved.has(streamId) && mayMove(streamId), spreadOf);
  const loads = [...loadsOf(nodes, traffic).values()];
  const givers = new Set(loads.flatMap((from) => toGiver(from, loads, traffic, tradeOf) ?? []));
  const moves: StreamMove[] = [];
  const move = (streamId: number, { node: from }: Load, { node: to }: Load): void => {
    moved.add(streamId);
    spreadOf(streamId)?.move(streamId, from.nodeId, to.nodeId);
    moves.push({ streamId, fromNodeId: from.nodeId, toNodeId: to.nodeId });
  };
  while (givers.size > 0 && moves.length < TRAFFIC_MOVES_MAX) {
    const giver = [...givers].reduce((best, each) => (peakPerSlot(each.from) > peakPerSlot(best.from) ? each : best));
    const best = bestMove(giver, tradeOf);
    if (best === null) {
      givers.delete(giver);
      continue;
    }
    const { from } = giver;
    const { stream, to, trade } = best;
    giver.candidates.delete(stream);
    from.total = addWeights(from.total, trade.weights, -1);
    to.total = addWeights(to.total, trade.weights);
    move(stream.streamId, from, to);
    if (trade.partnerId !== null) move(trade.partnerId, to, from);
  }
  return moves;
}

function tradeFinder({ busy }: ClusterTraffic, mayMove: (streamId: number) => boolean, spreadOf: SpreadLookup): TradeFinder {
  const busyByNode = Map.groupBy(busy.values(), ({ nodeId }) => nodeId);
  const peakOf = (streamId: number): number => Math.max(0, ...(busy.get(streamId)?.weights ?? []));
  return ({ streamId, weights }, { node: from }, { node: to }) => {
    if (!mayMove(streamId)) return null;
    const topic = spreadOf(streamId);
    if (topic === null || topic.allows(from.nodeId, to.nodeId)) return { partnerId: null, weights };
    if (!to.canGive || !from.canTake || !servesClientsOf(to, from)) return null;
    // A stream that is missing from a full report need not be quiet.
    const isReportFull = (busyByNode.get(to.nodeId)?.length ?? 0) >= TRAFFIC_STREAMS_MAX;
    let partnerId: number | null = null;
    for (const id of topic.on(to.nodeId)) {
      if ((busy.has(id) || !isReportFull) && (partnerId === null || peakOf(id) < peakOf(partnerId)) && mayMove(id)) partnerId = id;
    }
    if (partnerId === null) return null;
    const net = addWeights(weights, busy.get(partnerId)?.weights ?? [], -1);
    // Two partitions of about the same traffic are not worth two moves.
    return net.every((weight, at) => weight >= SWAP_GAIN_MIN * (weights[at] ?? 0)) ? { partnerId, weights: net } : null;
  };
}

/**
 * Keeps the plan for counts from undoing this one. It may move only quiet streams. Where those add up to real traffic, they may go
 * only to a node that has clearly less. `staying` has the node ids of any other streams that must not move, by stream id.
 */
export function countLimitsOf(
  nodes: readonly BalanceNode[],
  traffic: ClusterTraffic,
  staying: ReadonlyMap<number, number> = new Map(),
): CountLimits {
  const loads = loadsOf(nodes, traffic);
  const pinned = new Map(staying);
  for (const [streamId, { nodeId }] of traffic.busy) pinned.set(streamId, nodeId);
  const pinnedCounts = new Map<number, number>();
  for (const nodeId of pinned.values()) pinnedCounts.set(nodeId, (pinnedCounts.get(nodeId) ?? 0) + 1);
  return {
    pinnedCount: (nodeId) => pinnedCounts.get(nodeId) ?? 0,
    allows: (fromNodeId, toNodeId) => {
      const [from, to] = [loads.get(fromNodeId), loads.get(toNodeId)];
      // About half of the quiet streams move when two nodes are evened out.
      const carried = Math.max(0, ...(traffic.nodes.get(fromNodeId)?.quiet ?? [])) / 2;
      if (from === undefined || carried < TRAFFIC_GAP_MIN) return true;
      return to !== undefined && (carried < NEGLIGIBLE_SHARE * Math.min(...to.total) || exceeds(from, to, TRAFFIC_START_RATIO));
    },
  };
}

/** The nodes with slots and known traffic, in order of id. */
function loadsOf(nodes: readonly BalanceNode[], traffic: ClusterTraffic): Map<number, Load> {
  const loads = new Map<number, Load>();
  for (const node of [...nodes].sort((left, right) => left.nodeId - right.nodeId)) {
    const total = traffic.nodes.get(node.nodeId)?.total;
    if (total !== undefined && node.slots > 0) loads.set(node.nodeId, { node, total });
  }
  return loads;
}

/** Returns null unless the node is overloaded and has streams whose move would make a real difference. */
function toGiver(from: Load, loads: readonly Load[], traffic: ClusterTraffic, tradeOf: TradeFinder): Giver | null {
  const targets = loads.filter((to) => to !== from && to.node.canTake && servesClientsOf(from.node, to.node));
  if (!from.node.canGive || !targets.some((to) => exceeds(from, to, TRAFFIC_START_RATIO))) return null;
  const candidates: Candidate[] = [];
  for (const [streamId, { nodeId, weights }] of traffic.busy) {
    if (nodeId !== from.node.nodeId || Math.min(...weights) < BUSY_STREAM_WEIGHT) continue;
    const stream = { streamId, weights };
    if (targets.some((to) => gainOf(from, to, tradeOf(stream, from, to)) > 0)) candidates.push(stream);
  }
  const relief = candidates.reduce((sum, { weights }) => sum + Math.min(...weights), 0);
  return relief < NEGLIGIBLE_SHARE * Math.min(...from.total) ? null : { from, targets, candidates: new Set(candidates) };
}

/** Returns the move with the highest gain. Of targets with the same gain, the least loaded wins. */
function bestMove(
  { from, targets, candidates }: Giver,
  tradeOf: TradeFinder,
): { readonly stream: Candidate; readonly to: Load; readonly trade: Trade } | null {
  const lighter = targets.filter((to) => exceeds(from, to, TRAFFIC_STOP_RATIO));
  let best = null;
  let bestGain = 0;
  for (const to of lighter.sort((left, right) => peakPerSlot(left) - peakPerSlot(right))) {
    for (const stream of candidates) {
      const trade = tradeOf(stream, from, to);
      const gain = gainOf(from, to, trade);
      if (trade === null || gain <= bestGain) continue;
      best = { stream, to, trade };
      bestGain = gain;
    }
  }
  return best;
}

/** By how much the move lowers the higher load per slot of the two nodes, in its worst sample. 0 if that is too little. */
function gainOf(from: Load, to: Load, trade: Trade | null): number {
  if (trade === null) return 0;
  const { weights } = trade;
  const relief = (at: number) => (weights[at] ?? 0) / from.node.slots;
  const gains = weights.map((weight, at) => Math.min(relief(at), perSlot(from, at) - perSlot(to, at) - weight / to.node.slots));
  return lowEstimate(gains.map((gain, at) => gain / relief(at))) < STREAM_GAIN_MIN ? 0 : Math.min(...gains);
}

/** Whether `from` reliably has more than `ratio` times the traffic per slot of `to`, by a margin that matters. */
function exceeds(from: Load, to: Load, ratio: number): boolean {
  const gaps = from.total.map((_, at) => perSlot(from, at) - perSlot(to, at));
  if (Math.min(...gaps) * from.node.slots < TRAFFIC_GAP_MIN) return false;
  return lowEstimate(gaps.map((gap, at) => gap / perSlot(from, at))) > 1 - 1 / ratio;
}

/**
 * The lowest value, less the spread of all of them, so that a noisier load needs a wider margin. The values are ratios, which stay
 * the same when all traffic rises and falls together.
 */
function lowEstimate(ratios: readonly number[]): number {
  const lowest = Math.min(...ratios);
  return lowest - (Math.max(...ratios) - lowest);
}

function perSlot({ node, total }: Load, at: number): number {
  return (total[at] ?? 0) / node.slots;
}

function peakPerSlot({ node, total }: Load): number {
  return Math.max(...total) / node.slots;
}
