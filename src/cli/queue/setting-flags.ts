/** The flags for a queue's settings, derived from their table, and settings written like those flags. */
import { QUEUE_SETTINGS, type QueueSetting, type QueueSettings, type QueueSettingsInput } from "../../wire/queue-settings.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { formatDuration, parseDuration } from "../framework/quantities.ts";

/** `backoffMaxMs` has the flag `--backoff-max`. Labels are for programs, and have none. */
const SETTINGS = Object.entries<QueueSetting>(QUEUE_SETTINGS)
  .filter(([, { type }]) => type.kind !== "labels")
  .map(([name, setting]) => ({
    ...setting,
    name,
    flag: `--${name.replace(/Ms$/, "").replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`,
  }));

type FlagSetting = (typeof SETTINGS)[number];

/** The flags of `create`, or of `set`, which has no defaults and cannot change a fixed setting. */
export function queueSettingFlags(command: "create" | "set"): readonly FlagDefinition[] {
  return SETTINGS.filter(({ isFixed }) => command === "create" || isFixed !== true).map((setting) => {
    const { flag, description, ifNull, default: value = false } = setting;
    const help = description.replace(/^./, (letter) => letter.toLowerCase()).replaceAll("`", "");
    const defaultText = command === "set" || value === false ? null : formatValue(setting, value);
    return defineCallFlag(
      flag,
      placeholderOf(setting),
      ifNull === undefined ? help : `${help}; write "${nullWord(setting)}" ${ifNull}`,
      defaultText,
    );
  });
}

/** A flag that is not given is absent from the result. Throws `settings`. */
export function readQueueSettings(values: FlagValues): QueueSettingsInput {
  return Object.fromEntries(
    SETTINGS.filter(({ flag }) => values.isGiven(flag)).map((setting) => [setting.name, readValue(setting, values)]),
  );
}

/** Returns words such as `lease=30s`. */
export function describeQueueSettings(settings: QueueSettings): string {
  return SETTINGS.map((setting) => `${setting.flag.slice("--".length)}=${formatValue(setting, Reflect.get(settings, setting.name))}`).join(
    " ",
  );
}

/** Returns milliseconds, or undefined if the flag is not given. A bare number could be either unit, so it is an error. */
export function readDuration(values: FlagValues, flag: string, minMs: number, maxMs: number): number | undefined {
  const given = values.text(flag);
  if (given === null) return undefined;
  const ms = given.text === "0" ? 0 : parseDuration(given.text);
  if (ms === null) throw invalidFlagValue(given, "is not a duration; use a number with ms, s, m, h or d, such as 30s");
  if (ms < minMs || ms > maxMs) throw invalidFlagValue(given, `is out of range; use ${formatDuration(minMs)} to ${formatDuration(maxMs)}`);
  return ms;
}

function readValue(setting: FlagSetting, values: FlagValues): unknown {
  const { flag, type, ifNull } = setting;
  if (placeholderOf(setting) === null) return true;
  const text = values.text(flag)?.text ?? "";
  if (ifNull !== undefined && text === nullWord(setting)) return null;
  if (type.kind === "duration") return readDuration(values, flag, type.min, type.max);
  if (type.kind === "number") return values.number(flag, type.min, type.max);
  if (type.kind === "choice") return values.choice(flag, type.choices);
  return type.kind === "name" ? parseStreamOperand(text) : values.choice(flag, ["on", "off"]) === "on";
}

/** A boolean that is fixed and off by default is a switch. */
function placeholderOf({ type, isFixed }: FlagSetting): string | null {
  if (type.kind === "choice") return type.choices.join("|");
  if (type.kind === "boolean") return isFixed === true ? null : "on|off";
  return type.kind === "name" ? "STREAM" : type.kind.toUpperCase();
}

function nullWord({ type }: FlagSetting): string {
  return type.kind === "name" ? "default" : "none";
}

function formatValue(setting: FlagSetting, value: unknown): string {
  if (value === null) return nullWord(setting);
  if (typeof value === "boolean") return value ? "on" : "off";
  return setting.type.kind === "duration" ? formatDuration(Number(value)) : String(value);
}
