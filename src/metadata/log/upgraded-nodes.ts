/** Holds back a feature that a live node of an older version would not run. */
import { unavailable } from "../../lib/errors.ts";
import { commandVersionOf, KAFKA_COMMAND_VERSION, type StoredType } from "../commands/command-format.ts";
import type { View } from "../state/view.ts";

/** Throws `unavailable` if such a node is live. `since` is a command of the version that brought the feature. */
export function requireUpgradedNodes(view: View, feature: string, since: StoredType = "create_topic"): void {
  requireVersion(view, feature, commandVersionOf(since));
}

/** Like `requireUpgradedNodes`, for what the Kafka listener stores. */
export function requireKafkaVersion(view: View, feature: string): void {
  requireVersion(view, feature, KAFKA_COMMAND_VERSION);
}

function requireVersion(view: View, feature: string, version: number): void {
  const nodeId = olderNodeId(view, version);
  if (nodeId !== null) throw unavailable(`${feature} cannot be used yet: node ${nodeId} runs an older version; upgrade it first`);
}

/** Returns a live node that reads only lower command versions, or null if there is none. */
export function olderNodeId(view: View, version: number): number | null {
  for (const { name, state, commandVersion } of view.unendedRegistrations()) {
    if (state === "live" && commandVersion < version) return name.nodeId;
  }
  return null;
}
