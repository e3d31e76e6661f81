/** A node as the balancer's plans see it. */
import type { View } from "../../../metadata/state/view.ts";
import type { ListenerKind } from "../router.ts";

/** Streams being transferred count towards their target. */
export interface BalanceNode {
  readonly nodeId: number;
  readonly slots: number;
  readonly zone?: string | null;
  readonly streamCount: number;
  /** The client protocols that the node serves. */
  readonly listeners: readonly ListenerKind[];
  /** The node is live, responsive and serving, so it will release streams on request. */
  readonly canGive: boolean;
  /** The node is serving and can write. */
  readonly canTake: boolean;
  /** See `OwnerLiveness.memoryShortageOf`. @default 0 */
  readonly memoryShortage?: number;
}

/** Whether `to` has every listener that `from` has. If not, a stream's clients could not follow it there. */
export function servesClientsOf(from: BalanceNode, to: BalanceNode): boolean {
  return from.listeners.every((listener) => to.listeners.includes(listener));
}

/** A node takes no streams while one that is less short of memory can take them instead. So a drain always has a target. */
export function spareShortNodes(nodes: readonly BalanceNode[]): BalanceNode[] {
  const takers = nodes.filter(({ canTake, slots }) => canTake && slots > 0);
  return nodes.map((node) => {
    const isSpared = takers.some((other) => (other.memoryShortage ?? 0) < (node.memoryShortage ?? 0) && servesClientsOf(node, other));
    return isSpared ? { ...node, canTake: false } : node;
  });
}

/** Returns the nodes' slots by id. While the nodes with slots are all down, each standby counts as having one, so that they share the load. */
export function effectiveSlots(view: View): (nodeId: number) => number {
  const active = [...view.nodes()].filter(({ slots }) => slots > 0);
  const areAllDown = active.length > 0 && active.every(({ nodeId }) => view.currentRegistration(nodeId)?.state !== "live");
  return (nodeId) => (areAllDown ? 1 : (view.node(nodeId)?.slots ?? 0));
}
