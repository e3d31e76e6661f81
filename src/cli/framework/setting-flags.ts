/** The flags that a table of settings declares, and settings written like those flags. */
import {
  byName,
  describeDefault,
  describeType,
  isNumberType,
  isValid,
  parseText,
  type Setting,
  type SettingValue,
  type SettingWith,
  settingsWith,
} from "../../wire/setting.ts";
import { defineCallFlag, type FlagDefinition } from "./flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "./flag-values.ts";
import { DURATION_SYNTAX, formatDuration, formatSize, invalidDuration, parseDuration, parseSize } from "./quantities.ts";

type FlagSetting = SettingWith<"flag">;

/** A duration needs a unit: `--ttl` counts seconds and the protocol milliseconds, and the wrong guess would delete records. */
const QUANTITIES = {
  duration: { parse: parseDuration, format: formatDuration, syntax: DURATION_SYNTAX, example: "30s" },
  size: { parse: parseSize, format: formatSize, syntax: "bytes or a number with a unit", example: "10MiB" },
} as const;

/**
 * The help shows `defaultText` if it is given, and otherwise each setting's own default. With it, a boolean can also be turned off,
 * as can one that is on by default.
 */
export function settingFlags(settings: readonly Setting[], defaultText?: string | null): readonly FlagDefinition[] {
  return settingsWith("flag", settings).flatMap((setting) => {
    const { flag, description, ifNull, default: fallback } = setting;
    const text = flag.help ?? description.replace(/^./, (letter) => letter.toLowerCase()).replaceAll("`", "");
    const help = ifNull === undefined ? text : `${text}; write "${nullWord(setting)}" ${ifNull}`;
    const placeholder = placeholderOf(setting);
    if (placeholder === null) {
      const on = defineCallFlag(flag.name, null, help, null);
      return defaultText === undefined && fallback !== true
        ? on
        : [
            on,
            defineCallFlag(
              negationOf(flag.name),
              null,
              fallback === true ? `turn off ${flag.name}, which is on by default` : `undo ${flag.name}`,
              null,
            ),
          ];
    }
    const ownDefault = fallback === undefined ? null : format(setting, fallback);
    return defineCallFlag(flag.name, placeholder, help, defaultText === undefined ? ownDefault : defaultText);
  });
}

/** Returns null for a switch. */
function placeholderOf(setting: FlagSetting): string | null {
  const { type, flag } = setting;
  if (type.kind === "boolean") return flag.takesOnOff === true ? "on|off" : null;
  if (type.kind === "choice") return choicesOf(setting, type.choices).join("|");
  return type.kind === "columns" ? "LIST" : type.kind.toUpperCase();
}

/** A flag that is not given is absent from the result, and one that restores the default is null. Throws `settings`. */
export function readSettingFlags(settings: readonly Setting[], values: FlagValues): Record<string, SettingValue> {
  return byName(settingsWith("flag", settings), (setting) => {
    const { type, flag } = setting;
    if (placeholderOf(setting) === null) return readSwitch(flag.name, values);
    const given = values.text(flag.name);
    if (given === null) return undefined;
    if (given.text === nullWord(setting) && (setting.default !== undefined || setting.ifNull !== undefined)) return null;
    if (type.kind === "stream") return given.text;
    if (type.kind === "boolean") return values.choice(flag.name, ["on", "off"]) === "on";
    if (type.kind === "choice") return values.choice(flag.name, choicesOf(setting, type.choices));
    if (type.kind === "duration" && /b$/i.test(given.text) && parseSize(given.text) !== null) {
      const sizeFlag = `${flag.name}-bytes`;
      if (settings.some((other) => other.flag?.name === sizeFlag)) throw invalidFlagValue(given, `is a size; use ${sizeFlag}`);
    }
    return parse(setting, given);
  });
}

export function negationOf(flag: string): string {
  return `--no-${flag.slice("--".length)}`;
}

export function readSwitch(flag: string, values: FlagValues): boolean | undefined {
  if (values.isGiven(flag)) return true;
  return values.isGiven(negationOf(flag)) ? false : undefined;
}

/** Returns words such as `retention=7d`, with the names and values of the flags. */
export function describeSettings(settings: readonly Setting[], values: object): string[] {
  return settingsWith("flag", settings).map(
    (setting) => `${setting.flag.name.slice("--".length)}=${format(setting, Reflect.get(values, setting.name))}`,
  );
}

/** Selects the sections in which a value differs from its default, so that the output does not mention unused features. */
export function sectionsInUse(settings: readonly Setting[], values: object): readonly Setting[] {
  const changed = settings.filter((setting) => (Reflect.get(values, setting.name) ?? setting.default) !== setting.default);
  return settings.filter(({ section }) => changed.some((setting) => setting.section === section));
}

function parse(setting: FlagSetting, given: RawValue): SettingValue {
  const { type, flag } = setting;
  const meaning = setting.ifNull ?? (setting.default === null && type.kind !== "text" ? `for ${describeDefault(setting)}` : "");
  const reset = setting.default === undefined ? "" : `, or ${nullWord(setting)} ${meaning}`.trimEnd();
  const errorOf = type.kind === "duration" ? invalidDuration : invalidFlagValue;
  const invalid = (problem: string) => errorOf(given, `${flag.problem ?? problem}${reset}`);
  if (type.kind !== "duration" && type.kind !== "size") {
    const value = parseText(type, given.text);
    if (value === undefined) throw invalid(`is not valid; use ${describeType(type)}`);
    return value;
  }
  const quantity = QUANTITIES[type.kind];
  // Zero needs no unit, except where it could be mistaken for "no limit".
  const value = given.text === "0" && setting.default !== null ? 0 : quantity.parse(given.text);
  if (value === null) throw invalid(`is not a ${type.kind}; use ${quantity.syntax}, such as ${flag.example ?? quantity.example}`);
  if (isValid(type, value)) return value;
  if (type.max === undefined) throw invalid(`is too small; use at least ${quantity.format(type.min ?? 0)}`);
  throw invalid(`is out of range; use ${quantity.format(type.min ?? 0)} to ${quantity.format(type.max)}`);
}

function format(setting: Setting, value: SettingValue = null): string {
  const { kind } = setting.type;
  if (value === null) return nullWord(setting);
  return kind === "duration" || kind === "size" ? QUANTITIES[kind].format(Number(value)) : String(value);
}

/** The word that stands for null. */
function nullWord({ type, default: value, ifNull }: Setting): string {
  if (ifNull !== undefined) return isNumberType(type) || value === null ? "none" : "default";
  return value === null ? (type.kind === "choice" ? "off" : "none") : "default";
}

function choicesOf(setting: Setting, choices: readonly string[]): readonly string[] {
  return setting.default === null ? [...choices, nullWord(setting)] : choices;
}
