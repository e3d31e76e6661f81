/**
 * Preserves a node's slots (its placement weight) across restarts. A value set with `pico admin set-slots` stays in effect
 * until the node starts with a different `--slots` than last time, or rejoins after being removed.
 */
import type { Command } from "../commands/command.ts";
import type { View } from "../state/view.ts";

/** Returns the commands to propose with the registration to restore the operator's value. Empty if `slots` applies. */
export function persistedSlots(view: View, nodeId: number, slots: number): readonly Command[] {
  const node = view.node(nodeId);
  if (node === null || node.isRemoved || node.slots === slots) return [];
  return lastStartedSlots(view, nodeId) === slots ? [{ type: "resize", nodeId, slots: node.slots }] : [];
}

/** Returns the slots that the node's last incarnation started with, or null if there was none. */
export function lastStartedSlots(view: View, nodeId: number): number | null {
  const node = view.node(nodeId);
  return node === null ? null : (view.registration({ nodeId, nodeEpoch: node.lastEpoch })?.slots ?? null);
}
