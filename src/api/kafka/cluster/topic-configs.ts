/**
 * The topic configs of Kafka 4.4, and those that it has removed. Those in the table of settings are stored. Any other config that
 * only tunes Kafka's own storage or replication is accepted and dropped, and so are the limits on old timestamps and on
 * decompressed sizes.
 */

import { quoteInput } from "../../../wire/quote-input.ts";
import {
  byName,
  describeType,
  isNumberType,
  parseText,
  type SettingValue,
  type SettingWith,
  settingsWith,
  storedValue,
} from "../../../wire/setting.ts";
import { COMMON_SETTINGS, type StoredSections } from "../../../wire/stream-settings.ts";
import { KafkaError, type KafkaErrorName } from "../wire/errors.ts";
import { CLEANUP_POLICY, cleanupPolicyOf, readCleanupPolicy } from "./cleanup-policy.ts";

/** Kafka's `ConfigType` and `ConfigSource`. */
export const CONFIG_TYPES = { boolean: 1, string: 2, int: 3, long: 5, double: 6, list: 7 } as const;
export const CONFIG_SOURCES = { topic: 1, default: 5 } as const;

export interface ConfigEntry {
  readonly name: string;
  readonly value: string;
  readonly configType: number;
  readonly configSource: number;
  readonly documentation: string;
}

const NO_LIMIT = "-1";
/** Stored as the largest safe integer. Tools that compare configs must get back what they have set. */
const LONG_MAX = "9223372036854775807";

const STORED_CONFIGS = settingsWith("kafka", COMMON_SETTINGS);

/** Returns why the value is refused, or null. */
type Check = (value: string) => string | null;

const integer: Check = (value) => (/^[+-]?\d{1,19}$/.test(value) ? null : "expected a whole number");
const flag: Check = (value) => (/^(true|false)$/i.test(value) ? null : "expected true or false");
const anything: Check = () => null;

const checkAll = (names: readonly string[], check: Check) => names.map((name) => [name, check] as const);

const CHECKS: ReadonlyMap<string, Check> = new Map([
  ["compression.type", (value) => (/^(producer|uncompressed|gzip|snappy|lz4|zstd)$/.test(value) ? null : "expected producer or a codec")],
  ...checkAll(["message.timestamp.before.max.ms", "message.timestamp.difference.max.ms", "max.decompressed.message.bytes"], integer),
  ...checkAll(
    ["segment.bytes", "segment.ms", "segment.jitter.ms", "segment.index.bytes", "index.interval.bytes", "internal.segment.bytes"],
    integer,
  ),
  ...checkAll(["flush.messages", "flush.ms", "file.delete.delay.ms", "min.insync.replicas"], integer),
  ...checkAll(["compression.gzip.level", "compression.lz4.level", "compression.zstd.level"], integer),
  ...checkAll(["local.retention.ms", "local.retention.bytes", "remote.copy.lag.ms", "remote.copy.lag.bytes"], integer),
  ...checkAll(
    ["preallocate", "unclean.leader.election.enable", "message.downconversion.enable", "errors.deadletterqueue.group.enable"],
    flag,
  ),
  ...checkAll(["remote.storage.enable", "remote.log.copy.disable", "remote.log.delete.on.disable"], flag),
  ...checkAll(["leader.replication.throttled.replicas", "follower.replication.throttled.replicas", "message.format.version"], anything),
]);

interface GivenConfig {
  readonly name: string;
  readonly value: string | null;
}

/** Returns `configs`, unless one has no value. Kafka's error for that depends on the request. */
export function withValues(configs: readonly GivenConfig[], error: KafkaErrorName): readonly GivenConfig[] {
  const empty = configs.find(({ value }) => value === null);
  if (empty !== undefined) throw new KafkaError(error, `the config ${quoteInput(empty.name)} has no value; give one, or leave it out`);
  return configs;
}

/**
 * Returns the settings by name. A null value resets the config, even an unknown one: MirrorMaker resets every config that its source
 * has not set, and the source may be a later version of Kafka. Throws `INVALID_CONFIG`, or `INVALID_REQUEST` for a repeated name.
 */
export function readTopicConfigs(configs: readonly GivenConfig[]): Record<string, SettingValue> {
  const values: Record<string, SettingValue> = {};
  const seen = new Set<string>();
  for (const { name, value } of configs) {
    if (seen.has(name)) throw new KafkaError("INVALID_REQUEST", `the config ${name} is given twice`);
    seen.add(name);
    const setting = STORED_CONFIGS.find(({ kafka }) => kafka.name === name);
    if (name === CLEANUP_POLICY) Object.assign(values, readCleanupPolicy(value));
    else if (setting !== undefined) values[setting.name] = value === null ? storedValue(setting, {}) : readSetting(setting, value.trim());
    else if (value !== null) checkValue(name, value.trim(), CHECKS.get(name));
  }
  return values;
}

/** The defaults of the settings that are topic configs, by name. */
export const CONFIG_DEFAULTS = { ...byName(STORED_CONFIGS, (setting) => setting.default), ...readCleanupPolicy(null) };

function checkValue(name: string, value: string, check: Check | undefined): void {
  if (check === undefined) throw new KafkaError("INVALID_CONFIG", `unknown topic config ${quoteInput(name)}`);
  const problem = check(value);
  if (problem !== null) throw new KafkaError("INVALID_CONFIG", `invalid ${name} ${quoteInput(value)}: ${problem}`);
}

function readSetting({ type, default: fallback, kafka: { name, min } }: SettingWith<"kafka">, text: string): SettingValue {
  if (isNumberType(type)) {
    checkValue(name, text, (value) => integer(value) ?? (min !== undefined && Number(value) < min ? `expected ${min} or more` : null));
    // Tools write "no limit" as the largest 64-bit number too.
    if (fallback === null && (Number(text) < 0 || Number(text) > Number.MAX_SAFE_INTEGER)) return null;
  }
  const value = parseText(type, isNumberType(type) ? String(Math.min(Number(text), Number.MAX_SAFE_INTEGER)) : text) ?? null;
  checkValue(name, text, () => (value === null ? `expected ${describeType(type)}` : null));
  return value;
}

export function defaultConfig(
  name: string,
  value: string | number | boolean,
  type: keyof typeof CONFIG_TYPES,
  documentation: string,
): ConfigEntry {
  return { name, value: String(value), configType: CONFIG_TYPES[type], configSource: CONFIG_SOURCES.default, documentation };
}

function settingConfig(name: string, { type, kafka }: SettingWith<"kafka">, value: SettingValue, documentation: string): ConfigEntry {
  if (isNumberType(type)) {
    const shown = value === Number.MAX_SAFE_INTEGER ? LONG_MAX : (value ?? kafka.noLimit ?? NO_LIMIT);
    return defaultConfig(name, shown, (type.max ?? Infinity) < 2 ** 31 ? "int" : "long", documentation);
  }
  return defaultConfig(
    name,
    value ?? "",
    type.kind === "boolean" ? "boolean" : type.kind === "fraction" ? "double" : "string",
    documentation,
  );
}

/** The broker configs that show the defaults of settings. */
export const BROKER_DEFAULTS = STORED_CONFIGS.flatMap((setting) => {
  const { broker } = setting.kafka;
  return broker === undefined ? [] : [settingConfig(broker.name, setting, storedValue(setting, {}), broker.text)];
});

export function sortByName(entries: readonly ConfigEntry[]): ConfigEntry[] {
  return entries.toSorted((left, right) => (left.name < right.name ? -1 : 1));
}

export function describeTopicConfigs(stored: Partial<StoredSections>): ConfigEntry[] {
  const policy = defaultConfig(
    CLEANUP_POLICY,
    cleanupPolicyOf(stored),
    "list",
    "With compact, the latest record of each key is kept. With delete, retention applies.",
  );
  return sortByName([
    policy.value === "delete" ? policy : { ...policy, configSource: CONFIG_SOURCES.topic },
    defaultConfig("compression.type", "producer", "string", "Batches keep the producer's codec, unless they are very small or large."),
    defaultConfig("min.insync.replicas", 1, "int", "Every write is durable before it is acknowledged."),
    ...STORED_CONFIGS.map((setting) => {
      const value = storedValue(setting, stored);
      const entry = settingConfig(setting.kafka.name, setting, value, setting.kafka.text ?? `${setting.description}.`);
      return value === setting.default ? entry : { ...entry, configSource: CONFIG_SOURCES.topic };
    }),
  ]);
}
