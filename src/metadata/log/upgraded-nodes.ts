/** Holds back a feature that a live node of an older version would not run. */
import { unavailable } from "../../lib/errors.ts";
import { commandVersionOf, type StoredType } from "../commands/command-format.ts";
import type { View } from "../state/view.ts";

/** Throws `unavailable` if such a node is live. `since` is a command of the version that brought the feature. */
export function requireUpgradedNodes(view: View, feature: string, since: StoredType = "create_topic"): void {
  for (const { name, state, commandVersion } of view.unendedRegistrations()) {
    if (state !== "live" || commandVersion >= commandVersionOf(since)) continue;
    throw unavailable(`${feature} cannot be used yet: node ${name.nodeId} runs an older version; upgrade it first`);
  }
}
