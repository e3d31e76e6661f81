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
}

/** Whether `to` has every listener that `from` has. If not, a stream's clients could not follow it there. */
export function servesClientsOf(from: BalanceNode, to: BalanceNode): boolean {
  return from.listeners.every((listener) => to.listeners.includes(listener));
}

/** Returns the nodes' slots by id. While the nodes with slots are all down, each standby counts as having one, so that they share the load. */
export function effectiveSlots(view: View): (nodeId: number) => number {
  const active = [...view.nodes()].filter(({ slots }) => slots > 0);
  const areAllDown = active.length > 0 && active.every(({ nodeId }) => view.currentRegistration(nodeId)?.state !== "live");
  return (nodeId) => (areAllDown ? 1 : (view.node(nodeId)?.slots ?? 0));
}
