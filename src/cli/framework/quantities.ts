/** Durations and sizes as people write them, such as `1h30m` and `10GiB`. Formatted values are exact, and parse back. */
import type { PicoError } from "../../lib/errors.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "./flag-values.ts";

type Units = readonly (readonly [name: string, factor: number])[];

const DAY_MS = 86_400_000;

/** Largest first. Months and years are absent because their length varies. */
const DURATION_UNITS = [
  { name: "d", word: "days", ms: DAY_MS },
  { name: "h", word: "hours", ms: 3_600_000 },
  { name: "m", word: "minutes", ms: 60_000 },
  { name: "s", word: "seconds", ms: 1000 },
  { name: "ms", word: "milliseconds", ms: 1 },
] as const;
const MS_BY_UNIT = new Map<string, number>([...DURATION_UNITS.map(({ name, ms }) => [name, ms] as const), ["w", 7 * DAY_MS]]);

/** How errors list the units. */
export const DURATION_SYNTAX = "a number with ms, s, m (minutes), h, d or w";

/** What people write for months and years. These only serve to suggest a number of days. */
const MS_BY_CALENDAR_UNIT = new Map<string, number>([
  ...["mo", "mos", "mon", "mons", "mth", "mths", "month", "months"].map((name) => [name, 30 * DAY_MS] as const),
  ...["y", "yr", "yrs", "year", "years"].map((name) => [name, 365 * DAY_MS] as const),
]);

/** Largest first. */
const SIZE_UNITS: Units = ["P", "T", "G", "M", "K"].flatMap(
  (prefix, index): Units => [
    [`${prefix}iB`, 1024 ** (5 - index)],
    [`${prefix}B`, 1000 ** (5 - index)],
  ],
);
const BYTES_BY_UNIT = new Map([...SIZE_UNITS.map(([name, factor]) => [name.toLowerCase(), factor] as const), ["b", 1], ["", 1]]);

/** Returns milliseconds, or null if the text is not a duration. Every number needs a unit. */
export function parseDuration(text: string): number | null {
  return sumDuration(text, (unit) => MS_BY_UNIT.get(unit));
}

function sumDuration(text: string, msOf: (unit: string) => number | undefined): number | null {
  if (!/^(?:\d+(?:\.\d+)? ?[a-z]+ ?)+$/.test(text)) return null;
  let totalMs = 0;
  for (const [, amount = "", unit = ""] of text.matchAll(/([\d.]+) ?([a-z]+)/g)) totalMs += scale(amount, msOf(unit));
  return Number.isSafeInteger(totalMs) ? totalMs : null;
}

/**
 * Returns the error for a flag that takes a duration. If the value has months or years, their number of days replaces `problem`, whose
 * units and examples would lead from `6mo` to `6m`.
 */
export function invalidDuration(given: RawValue, problem: string): PicoError {
  const unsigned = given.text.replace(/^-/, "");
  // Many programs take a capital M for months.
  const text = unsigned.replace(/^([\d.]+ ?)M$/, "$1mo").toLowerCase();
  const ms = sumDuration(text, (unit) => MS_BY_CALENDAR_UNIT.get(unit) ?? MS_BY_UNIT.get(unit));
  if (ms === null || parseDuration(text) !== null) return invalidFlagValue(given, problem);
  const remedy = `write ${formatDuration(ms)}, which counts 30 days for a month and 365 for a year`;
  return invalidFlagValue(given, `is not a duration: there is no unit for months or years, and m is minutes; ${remedy}`);
}

/** Returns bytes, or null if the text is not a size. `GB` is 10^9 bytes; `GiB`, `Gi` and `G` are 2^30. A bare integer is bytes. */
export function parseSize(text: string): number | null {
  const [, amount, unit = ""] = /^(\d+(?:\.\d+(?= ?[kmgtp]))?) ?([a-z]*)$/.exec(text.toLowerCase()) ?? [];
  if (amount === undefined) return null;
  const bytes = scale(amount, BYTES_BY_UNIT.get(unit.replace(/^([kmgtp])i?$/, "$1ib")));
  return Number.isSafeInteger(bytes) ? bytes : null;
}

/** Reads a flag that takes an integer of bytes, or a size with a unit. Returns null if it is not set. Throws `settings`. */
export function readBytes(values: FlagValues, flag: string, min: number, max: number): number | null {
  const bytes = parseSize(values.text(flag)?.text ?? "");
  return bytes !== null && bytes >= min && bytes <= max ? bytes : values.number(flag, min, max);
}

/** Multiplies a decimal number exactly and rounds down. Returns NaN for an unknown unit. */
function scale(amount: string, factor: number | undefined): number {
  if (factor === undefined) return Number.NaN;
  const [whole = "", fraction = ""] = amount.split(".");
  return Number((BigInt(whole + fraction) * BigInt(factor)) / 10n ** BigInt(fraction.length));
}

export function formatDuration(ms: number): string {
  const parts = splitDuration(ms).map(({ count, name }) => `${count}${name}`);
  return parts.join("") || "0s";
}

/** Returns only the largest unit, such as `3h`, and `0s` for less than a second. */
export function formatRoughDuration(ms: number): string {
  const [largest] = splitDuration(ms - (ms % 1000));
  return largest === undefined ? "0s" : `${largest.count}${largest.name}`;
}

/** Returns words such as `1 hour, 30 minutes`. */
export function spellDuration(ms: number): string {
  const counts = Object.fromEntries(splitDuration(ms).map(({ count, word }) => [word, count]));
  return new Intl.DurationFormat("en", { style: "long", secondsDisplay: ms === 0 ? "always" : "auto" }).format({ seconds: 0, ...counts });
}

interface DurationPart {
  readonly count: number;
  readonly name: string;
  readonly word: string;
}

function splitDuration(totalMs: number): DurationPart[] {
  const parts: DurationPart[] = [];
  let restMs = totalMs;
  for (const { name, word, ms } of DURATION_UNITS) {
    if (restMs >= ms) parts.push({ count: (restMs - (restMs % ms)) / ms, name, word });
    restMs %= ms;
  }
  return parts;
}

/** Uses the largest unit that divides the size. */
export function formatSize(bytes: number): string {
  const [name, factor] = SIZE_UNITS.find(([, unit]) => bytes >= unit && bytes % unit === 0) ?? ["B", 1];
  return `${bytes / factor}${name}`;
}

/** Reads a flag in seconds: a bare integer, or a duration of whole seconds. Returns null if it is not set. Throws `settings`. */
export function readSeconds(values: FlagValues, flag: string, secondsMax: number): number | null {
  const given = values.text(flag);
  if (given === null) return null;
  const seconds = /^(?:\d+|-0+)$/.test(given.text) ? Math.abs(Number(given.text)) : (parseDuration(given.text) ?? Number.NaN) / 1000;
  if (Number.isInteger(seconds) && seconds <= secondsMax) return seconds;
  throw invalidDuration(given, `is not a duration of 0 to ${secondsMax} whole seconds; write it as in 90, 90s, 15m, 1h30m or 1d`);
}
