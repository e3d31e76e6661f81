/** A node as the balancer's plans see it. */
import type { ListenerKind } from "../router.ts";

/** Streams being transferred count towards their target. */
export interface BalanceNode {
  readonly nodeId: number;
  readonly slots: number;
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
