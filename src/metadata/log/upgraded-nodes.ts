/** Holds back a feature whose hidden streams a node of the previous release could be given, but would not run. */
import { unavailable } from "../../lib/errors.ts";
import { commandVersionOf } from "../commands/command-format.ts";
import type { View } from "../state/view.ts";

/** Throws `unavailable` if such a node is live. */
export function requireUpgradedNodes(view: View, feature: string): void {
  for (const { name, state, commandVersion } of view.unendedRegistrations()) {
    if (state !== "live" || commandVersion >= commandVersionOf("create_topic")) continue;
    throw unavailable(`${feature} cannot be used yet: node ${name.nodeId} runs an older version; upgrade it first`);
  }
}
