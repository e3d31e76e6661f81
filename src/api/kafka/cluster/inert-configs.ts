/**
 * The topic configs that have no effect here, most of which tune Kafka's own storage or replication. They are stored and described all
 * the same, because tools compare a topic's configs with those that they have set, and some fail if one is missing.
 */
import type { OptionsChange } from "../../../metadata/commands/stream-options.ts";

/** With a config's name, the name of the stream option that holds its value as text. Permanent. */
export const INERT_PREFIX = "kafka:";
export const LONG_MAX = "9223372036854775807";

/** The defaults are those of Kafka 4.4. */
export const INERT_CONFIGS: readonly (readonly [name: string, type: "boolean" | "string" | "int" | "long", fallback: string])[] = [
  ["compression.gzip.level", "int", "-1"],
  ["compression.lz4.level", "int", "9"],
  ["compression.type", "string", "producer"],
  ["compression.zstd.level", "int", "3"],
  ["errors.deadletterqueue.group.enable", "boolean", "false"],
  ["file.delete.delay.ms", "long", "60000"],
  ["flush.messages", "long", LONG_MAX],
  ["flush.ms", "long", LONG_MAX],
  ["index.interval.bytes", "int", "4096"],
  ["local.retention.bytes", "long", "-2"],
  ["local.retention.ms", "long", "-2"],
  ["max.decompressed.message.bytes", "int", "2147483639"],
  ["message.timestamp.before.max.ms", "long", LONG_MAX],
  ["min.insync.replicas", "int", "1"],
  ["preallocate", "boolean", "false"],
  ["remote.copy.lag.bytes", "long", "-1"],
  ["remote.copy.lag.ms", "long", "0"],
  ["remote.log.copy.disable", "boolean", "false"],
  ["remote.log.delete.on.disable", "boolean", "false"],
  ["remote.storage.enable", "boolean", "false"],
  ["segment.bytes", "int", "1073741824"],
  ["segment.index.bytes", "int", "10485760"],
  ["segment.jitter.ms", "long", "0"],
  ["segment.ms", "long", "604800000"],
  ["unclean.leader.election.enable", "boolean", "false"],
];

/** Picks these configs from what `readTopicConfigs` has returned. */
export function inertOptionsOf(values: OptionsChange): OptionsChange {
  return Object.fromEntries(Object.entries(values).filter(([name]) => name.startsWith(INERT_PREFIX)));
}
