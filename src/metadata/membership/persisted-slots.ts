/**
 * The weight of a node over its restarts. What an operator has set while it ran (`pico admin set-slots`) goes on to hold, until
 * the node is started with another `--slots` than the last time, or comes back after its removal.
 */
import type { Command } from "../commands/command.ts";
import type { View } from "../state/view.ts";

/** To go with the registration: what an operator has set and a start with `slots` leaves as it is. None: `slots` holds. */
export function keptSlots(view: View, nodeId: number, slots: number): readonly Command[] {
  const node = view.node(nodeId);
  if (node === null || node.isRemoved || node.slots === slots) return [];
  return lastStartedSlots(view, nodeId) === slots ? [{ type: "resize", nodeId, slots: node.slots }] : [];
}

/** What the last life of the node was started with; null: it had none. */
export function lastStartedSlots(view: View, nodeId: number): number | null {
  const node = view.node(nodeId);
  return node === null ? null : (view.registration({ nodeId, nodeEpoch: node.lastEpoch })?.slots ?? null);
}
