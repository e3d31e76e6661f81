/** Decides which kind of run a seed is, and draws its options. The seed's number decides, so that every range has its share of each. */

import { drawClusterOptions } from "./cluster-options.ts";
import { withFiles } from "./file-options.ts";
import { withGroups } from "./group-options.ts";
import { drawOptions, type SimulationOptions } from "./options.ts";
import { withPayloads } from "./payload-options.ts";
import { drawSteadyOptions } from "./steady-load.ts";
import { withSubscriptions } from "./subscription-options.ts";
import { withTopics } from "./topic-options.ts";

/** A run with topics takes about three times as long as one without. */
const TOPICS_EVERY_SEEDS = 9;
/** These cluster runs with topics have a steady load instead of faults. */
const STEADY_EVERY_SEEDS = 10;
/** These runs have topics, groups and subscriptions, and take about five times as long as a plain one. */
const GROUPS_EVERY_SEEDS = 37;
/** These runs have payloads, unless they have topics. */
const PAYLOADS_EVERY_SEEDS = 23;
/** These runs also export files, whatever else they have. */
const FILES_EVERY_SEEDS = 12;
/** These runs have Kafka producers, unless they have topics or payloads. */
const KAFKA_EVERY_SEEDS = 7;

export interface RunKind {
  readonly isCluster: boolean;
  /** If false, the seed decides. */
  readonly hasTopics: boolean;
  readonly hasGroups: boolean;
  readonly hasPayloads: boolean;
  readonly hasFiles: boolean;
  readonly hasKafka: boolean;
}

export function drawSeedOptions(seed: string, kind: RunKind, fixed: Partial<SimulationOptions> = {}): SimulationOptions {
  const drawn = drawWithoutFiles(seed, kind, fixed);
  const hasKafka = drawn.topics === null && drawn.payloads === null && (kind.hasKafka || Number(seed) % KAFKA_EVERY_SEEDS === 0);
  const options = { ...drawn, hasKafka };
  return kind.hasFiles || Number(seed) % FILES_EVERY_SEEDS === 0 ? withFiles(options) : options;
}

function drawWithoutFiles(
  seed: string,
  { isCluster, hasTopics, hasGroups, hasPayloads }: RunKind,
  fixed: Partial<SimulationOptions>,
): SimulationOptions {
  const options = isCluster ? drawClusterOptions(seed, fixed) : drawOptions(seed, fixed);
  if (hasPayloads) return withPayloads(options);
  if (hasGroups || Number(seed) % GROUPS_EVERY_SEEDS === 0) return withSubscriptions(withGroups(withTopics(options)));
  if (!hasTopics && Number(seed) % TOPICS_EVERY_SEEDS !== 0)
    return Number(seed) % PAYLOADS_EVERY_SEEDS === 0 ? withPayloads(options) : options;
  return isCluster && Number(seed) % STEADY_EVERY_SEEDS === 0 ? drawSteadyOptions(seed) : withTopics(options);
}
