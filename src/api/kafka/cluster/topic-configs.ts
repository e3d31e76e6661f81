/** Reads and describes topic configs: those in the table of settings, and those that have no effect. */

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
import { INERT_CONFIGS, INERT_PREFIX, LONG_MAX } from "./inert-configs.ts";
import { TABLE_CONFIGS } from "./table-configs.ts";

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

const STORED_CONFIGS = settingsWith("kafka", COMMON_SETTINGS);

/** Returns why the value is refused, or null. */
type Check = (value: string) => string | null;

const integer: Check = (value) => (/^[+-]?\d{1,19}$/.test(value) ? null : "expected a whole number");
const flag: Check = (value) => (/^(true|false)$/i.test(value) ? null : "expected true or false");
const anything: Check = () => null;
const codec: Check = (value) => (/^(producer|uncompressed|gzip|snappy|lz4|zstd)$/.test(value) ? null : "expected producer or a codec");

const INERT_CHECKS: ReadonlyMap<string, Check> = new Map(
  INERT_CONFIGS.map(([name, type]) => [name, { boolean: flag, string: codec, int: integer, long: integer }[type]]),
);

/** These are accepted and dropped: Kafka has removed or hides them, or sets them only during a reassignment. */
const DROPPED_CHECKS: ReadonlyMap<string, Check> = new Map([
  ["follower.replication.throttled.replicas", anything],
  ["internal.segment.bytes", integer],
  ["leader.replication.throttled.replicas", anything],
  ["message.downconversion.enable", flag],
  ["message.format.version", anything],
  ["message.timestamp.difference.max.ms", integer],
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
    else if (TABLE_CONFIGS.includes(name)) values[INERT_PREFIX + name] = value?.trim() ?? null;
    else if (value !== null) checkValue(name, value.trim(), INERT_CHECKS.get(name) ?? DROPPED_CHECKS.get(name));
    if (INERT_CHECKS.has(name)) values[INERT_PREFIX + name] = value?.trim() ?? null;
  }
  return values;
}

/** The defaults of the settings that are topic configs, by name, except for `TABLE_CONFIGS` and the others that Kafka lacks. */
export const CONFIG_DEFAULTS = {
  ...byName(STORED_CONFIGS, (setting) => (setting.kafka.isOwn ? undefined : setting.default)),
  ...readCleanupPolicy(null),
  ...readTopicConfigs(INERT_CONFIGS.map(([name]) => ({ name, value: null }))),
};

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
    // Tools that compare configs must get back what they have set.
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
    ...INERT_CONFIGS.map(([name, type, fallback]) => {
      const value = stored.options?.[INERT_PREFIX + name];
      const entry = defaultConfig(name, value ?? fallback, type, "Has no effect in PicoMQ.");
      return value === undefined ? entry : { ...entry, configSource: CONFIG_SOURCES.topic };
    }),
    ...TABLE_CONFIGS.flatMap((name) => {
      const value = stored.options?.[INERT_PREFIX + name];
      if (value === undefined) return [];
      return { ...defaultConfig(name, value, "string", "Like the flag of pico topic set."), configSource: CONFIG_SOURCES.topic };
    }),
    ...STORED_CONFIGS.flatMap((setting) => {
      const value = storedValue(setting, stored);
      if (setting.kafka.isOwn && value === setting.default) return [];
      const entry = settingConfig(setting.kafka.name, setting, value, setting.kafka.text ?? `${setting.description}.`);
      return value === setting.default ? entry : { ...entry, configSource: CONFIG_SOURCES.topic };
    }),
  ]);
}
