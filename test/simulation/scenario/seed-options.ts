/** Decides which features a seed's run has, and draws its options. The seed's number decides, so that every range has its share of each. */

import { drawClusterOptions } from "./cluster-options.ts";
import { withCompaction } from "./compaction-options.ts";
import { withErasures } from "./erasure-options.ts";
import { withFiles } from "./file-options.ts";
import { withVolume } from "./full-volume.ts";
import { withGroups } from "./group-options.ts";
import { withJobErasures } from "./job-erasure-options.ts";
import { withMemoryShortage } from "./memory-options.ts";
import { drawOptions, type SimulationOptions } from "./options.ts";
import { withOutputs } from "./output-options.ts";
import { withPayloads } from "./payload-options.ts";
import { withQueues } from "./queue-options.ts";
import { withSleepers } from "./sleeper-options.ts";
import { drawSteadyOptions } from "./steady-load.ts";
import { withSubscriptions } from "./subscription-options.ts";
import { withTopics } from "./topic-options.ts";
import { withTransactions } from "./transaction-scenario.ts";

/** What a run has besides plain streams. `groups` brings topics and subscriptions. In a cluster, `steady` has a load instead of faults. */
type Feature =
  | "plain"
  | "volume"
  | "topics"
  | "steady"
  | "groups"
  | "queues"
  | "children"
  | "conversations"
  | "outputs"
  | "sleepers"
  | "kafka"
  | "transactions"
  | "compaction"
  | "payloads"
  | "outbox";

/** Consecutive seeds take these in turn. A run with topics takes about three times as long as a plain one, and with groups five times. */
const SHARES: readonly (readonly [feature: Feature, files?: "files"])[] = [
  ["plain"],
  ["groups"],
  ["kafka"],
  ["topics"],
  ["outbox", "files"],
  ["payloads"],
  ["queues"],
  ["groups", "files"],
  ["transactions"],
  ["steady"],
  ["volume"],
  ["topics", "files"],
  ["compaction"],
  ["payloads", "files"],
  ["children"],
  ["queues"],
  ["kafka", "files"],
  ["sleepers"],
  ["transactions", "files"],
  ["compaction"],
  ["outputs"],
];

/** Every other seed with one of these is short of memory. They have the coordinators that a node can unload. */
const FEATURES_WITH_COORDINATORS: readonly Feature[] = [
  "groups",
  "queues",
  "children",
  "conversations",
  "outputs",
  "sleepers",
  "kafka",
  "transactions",
];

export interface RunKind {
  readonly isCluster: boolean;
  /** If false, the seed decides. */
  readonly hasTopics: boolean;
  readonly hasGroups: boolean;
  readonly hasQueues: boolean;
  readonly hasPayloads: boolean;
  readonly hasFiles: boolean;
  readonly hasKafka: boolean;
  readonly hasCompaction?: boolean;
  readonly hasTransactions?: boolean;
  readonly hasOutbox?: boolean;
  readonly hasCopies?: boolean;
  readonly hasChildren?: boolean;
  /** Such a run has no share of the seeds. */
  readonly hasConversations?: boolean;
  readonly hasOutputs?: boolean;
  readonly hasSleepers?: boolean;
  /** Such a run takes as long as several others, so it has no share of the seeds. */
  readonly hasErasures?: boolean;
  /** Nor has a run that erases the sources of queues. */
  readonly hasJobErasures?: boolean;
  readonly isShortOfMemory?: boolean;
}

export function drawSeedOptions(seed: string, kind: RunKind, fixed: Partial<SimulationOptions> = {}): SimulationOptions {
  if (kind.hasErasures === true) return { ...withErasures(drawWithFeature(seed, "plain", kind.isCluster, {})), ...fixed };
  if (kind.hasJobErasures === true) return { ...withJobErasures(drawWithFeature(seed, "plain", kind.isCluster, {})), ...fixed };
  // A seed that is not a number has no share.
  const [share, files] = SHARES[Number(seed) % SHARES.length] ?? ["plain"];
  const feature = chooseFeature(share, kind);
  const isShortOfMemory = kind.isShortOfMemory === true || (FEATURES_WITH_COORDINATORS.includes(feature) && Number(seed) % 2 === 0);
  const ample = drawWithFeature(seed, feature, kind.isCluster, fixed);
  const drawn = isShortOfMemory ? withMemoryShortage(ample) : ample;
  // A steady load allows no other traffic, and the subscriptions of `groups` would follow the copies, which their model lacks.
  const hasCopies = kind.hasCopies === true ? feature !== "steady" && feature !== "groups" : feature === "outbox";
  const options = hasCopies ? { ...drawn, hasCopies } : drawn;
  return kind.hasFiles || files !== undefined ? withFiles(options) : options;
}

/** A feature that was asked for replaces the seed's own, unless that includes it. */
function chooseFeature(share: Feature, kind: RunKind): Feature {
  const { hasTopics, hasGroups, hasQueues, hasPayloads, hasCompaction, hasTransactions, hasKafka } = kind;
  if (hasPayloads) return "payloads";
  if (hasGroups) return "groups";
  if (kind.hasChildren === true) return "children";
  if (kind.hasConversations === true) return "conversations";
  if (kind.hasOutputs === true) return "outputs";
  if (hasQueues) return "queues";
  if (kind.hasSleepers === true) return "sleepers";
  if (hasTopics) return share === "groups" || share === "steady" ? share : "topics";
  if (hasCompaction === true) return "compaction";
  if (hasTransactions === true) return "transactions";
  if (kind.hasOutbox === true) return "outbox";
  return hasKafka ? "kafka" : share;
}

function drawWithFeature(seed: string, feature: Feature, isCluster: boolean, fixed: Partial<SimulationOptions>): SimulationOptions {
  const options = isCluster ? drawClusterOptions(seed, fixed) : drawOptions(seed, fixed);
  switch (feature) {
    case "plain":
      return options;
    case "volume":
      return isCluster ? options : withVolume(options);
    case "topics":
      return withTopics(options);
    case "steady":
      return isCluster ? drawSteadyOptions(seed) : withTopics(options);
    case "groups":
      return withSubscriptions(withGroups(withTopics(options)));
    case "queues":
      return withQueues(options);
    case "children":
      return withQueues(options, { hasChildren: true });
    case "conversations":
      return withQueues(options, { hasConversations: true });
    case "outputs":
      return withOutputs(options);
    case "sleepers":
      return withSleepers(options);
    case "kafka":
      return { ...options, hasKafka: true };
    case "outbox":
      return { ...options, hasOutbox: true };
    case "transactions":
      return withTransactions(options);
    case "compaction":
      return withCompaction(options);
    case "payloads":
      return withPayloads(options);
  }
}
