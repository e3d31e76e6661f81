/** Durations and sizes as people write them, such as `1h30m` and `10GiB`. Formatted values are exact, and parse back. */
import { type FlagValues, invalidFlagValue } from "./flag-values.ts";

type Units = readonly (readonly [name: string, factor: number])[];

/** Largest first. Months and years are absent because their length varies. */
const DURATION_UNITS: Units = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["m", 60_000],
  ["s", 1000],
  ["ms", 1],
];
const MS_BY_UNIT = new Map([...DURATION_UNITS, ["w", 7 * 86_400_000]]);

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
  if (!/^(?:\d+(?:\.\d+)? ?[a-z]+ ?)+$/.test(text)) return null;
  let totalMs = 0;
  for (const [, amount = "", unit = ""] of text.matchAll(/([\d.]+) ?([a-z]+)/g)) totalMs += scale(amount, MS_BY_UNIT.get(unit));
  return Number.isSafeInteger(totalMs) ? totalMs : null;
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
  let text = "";
  let restMs = ms;
  for (const [name, factor] of DURATION_UNITS) {
    if (restMs >= factor) text += `${(restMs - (restMs % factor)) / factor}${name}`;
    restMs %= factor;
  }
  return text === "" ? "0s" : text;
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
  throw invalidFlagValue(given, `is not a duration of 0 to ${secondsMax} whole seconds; write it as in 90, 90s, 15m, 1h30m or 1d`);
}
