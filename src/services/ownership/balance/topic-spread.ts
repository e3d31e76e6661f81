/**
 * How the partitions or active segments of one topic are spread over zones. Pure. A topic is *spread* if each zone has its share by
 * slots, rounded up or down.
 */
import type { BalanceNode } from "./balance-node.ts";

type ZonedNode = Pick<BalanceNode, "slots" | "zone">;

export interface Zone {
  readonly slots: number;
  /** The topic's partitions in the zone. */
  count: number;
}

/** Returns each node's zone, with no partitions yet. A node without a zone counts as one, and so does each node if all share a zone. */
export function zonesOf<Node extends ZonedNode>(nodes: readonly Node[]): (readonly [Node, Zone])[] {
  const isOneZone = nodes.every(({ zone }) => zone === nodes[0]?.zone);
  const groups = Map.groupBy(nodes, (node) => (isOneZone ? node : (node.zone ?? node)));
  return [...groups.values()].flatMap((members) => {
    const zone: Zone = { slots: slotsOf(members), count: 0 };
    return members.map((node) => [node, zone] as const);
  });
}

/**
 * Returns the zone of each of `count` partitions, the same for every topic. Kafka's default assignor gives one consumer the same partition
 * of all equally large topics, so it can stay within a zone only if those are together. Null unless the partitions divide exactly.
 */
export function homeZones(nodes: readonly ZonedNode[], count: number): string[] | null {
  const zones = Array.from(
    Map.groupBy(nodes, ({ zone }) => zone ?? ""),
    ([name, members]) => ({ name, slots: slotsOf(members), count: 0 }),
  );
  if (zones.length < 2 || zones.some(({ name, slots }) => name === "" || (count * slots) % slotsOf(nodes) !== 0)) return null;
  zones.sort((left, right) => (left.name < right.name ? -1 : 1));
  return Array.from({ length: count }, () => {
    const next = zones.reduce((best, zone) => (zone.count / zone.slots < best.count / best.slots ? zone : best));
    next.count += 1;
    return next.name;
  });
}

export function slotsOf(nodes: readonly ZonedNode[]): number {
  return nodes.reduce((sum, { slots }) => sum + slots, 0);
}

export class TopicSpread {
  /** The nodes that have a share. */
  readonly nodes: readonly BalanceNode[];
  /** By node id. */
  readonly #zones: ReadonlyMap<number, Zone>;
  /** By node id, and under null those without an owner. */
  readonly #streamIds = new Map<number | null, Set<number>>();
  readonly #slots: number;
  #count = 0;

  /** `places` has each partition's stream id and node id. A partition on a silent or draining node is left out. */
  constructor(
    nodes: readonly BalanceNode[],
    places: Iterable<readonly [number, number | null]>,
    /** The stream ids in the order of their partitions. Empty for an elastic topic. */
    readonly partitions: readonly number[] = [],
  ) {
    this.nodes = nodes.filter(({ slots, canGive, canTake }) => slots > 0 && (canGive || canTake));
    this.#zones = new Map(zonesOf(this.nodes).map(([{ nodeId }, zone]) => [nodeId, zone]));
    this.#slots = slotsOf(this.nodes);
    for (const nodeId of [null, ...this.#zones.keys()]) this.#streamIds.set(nodeId, new Set());
    for (const [streamId, nodeId] of places) this.#add(streamId, nodeId, 1);
  }

  on(nodeId: number | null): ReadonlySet<number> {
    return this.#streamIds.get(nodeId) ?? new Set();
  }

  /** How many partitions the node's zone has above its share. A fraction, and negative if the zone has too few. */
  excessAt(nodeId: number): number {
    const zone = this.#zones.get(nodeId);
    return zone === undefined ? 0 : zone.count - (this.#count * zone.slots) / this.#slots;
  }

  /** Whether a partition may move. Between zones, it must go from above a share to below one, or narrow the gap between the two. */
  allows(fromNodeId: number, toNodeId: number): boolean {
    const [from, to] = [this.excessAt(fromNodeId), this.excessAt(toNodeId)];
    return this.#zones.get(fromNodeId) === this.#zones.get(toNodeId) || (from > 0 && to < 0) || from - to >= 2;
  }

  /** Whether the move is allowed, and one of the two zones is a whole partition away from its share. */
  needs(fromNodeId: number, toNodeId: number): boolean {
    const [from, to] = [this.excessAt(fromNodeId), this.excessAt(toNodeId)];
    return from > to && (from >= 1 || to <= -1) && this.allows(fromNodeId, toNodeId);
  }

  move(streamId: number, fromNodeId: number | null, toNodeId: number): void {
    this.#add(streamId, fromNodeId, -1);
    this.#add(streamId, toNodeId, 1);
  }

  #add(streamId: number, nodeId: number | null, by: 1 | -1): void {
    const streamIds = this.#streamIds.get(nodeId);
    if (streamIds === undefined) return;
    if (by > 0) streamIds.add(streamId);
    else streamIds.delete(streamId);
    this.#count += by;
    const zone = nodeId === null ? undefined : this.#zones.get(nodeId);
    if (zone !== undefined) zone.count += by;
  }
}
