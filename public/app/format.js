/** Formats numbers, sizes and times consistently across the dashboard. */

const integer = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const clockTime = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" });
const dayAndTime = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

export const NO_VALUE = "–";

export function formatCount(value) {
  return isNumber(value) ? integer.format(value) : NO_VALUE;
}

/** The records of a compacted or erased stream are counted by their offsets, which include the removed ones. */
export function formatRecordCount(count, isCompacted) {
  return `${isCompacted && isNumber(count) ? "≤ " : ""}${formatCount(count)}`;
}

/** At most four characters and a letter: `950`, `1.25k`, `18.3M`. */
export function formatCompact(value) {
  if (!isNumber(value)) return NO_VALUE;
  const units = ["", "k", "M", "G", "T"];
  let at = 0;
  let rest = Math.abs(value);
  while (rest >= 999.5 && at < units.length - 1) {
    rest /= 1000;
    at += 1;
  }
  return `${value < 0 ? "-" : ""}${threeDigits(rest)}${units[at]}`;
}

export function formatBytes(value) {
  if (!isNumber(value)) return NO_VALUE;
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let at = 0;
  let rest = value;
  while (rest >= 999.5 && at < units.length - 1) {
    rest /= 1024;
    at += 1;
  }
  return `${threeDigits(rest)} ${units[at]}`;
}

/** Formats a duration, from microseconds to days. */
export function formatDuration(ms) {
  if (!isNumber(ms)) return NO_VALUE;
  if (ms === 0) return "0 ms";
  if (ms < 1) return `${threeDigits(ms * 1000)} µs`;
  if (ms < 999.5) return `${threeDigits(ms)} ms`;
  const seconds = ms / 1000;
  if (seconds < 59.95) return `${threeDigits(seconds)} s`;
  return longDuration(Math.round(seconds));
}

/** `just now`, `12 s ago`, `3 min ago`. Uses integer seconds, which are easier to read while they count up. */
export function formatAge(ms) {
  if (!isNumber(ms)) return NO_VALUE;
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 1) return "just now";
  return `${seconds < 60 ? `${seconds} s` : longDuration(seconds)} ago`;
}

/** Formats a TTL in seconds, which may exceed the safe integer range. */
export function formatTtl(seconds) {
  const value = Number(seconds);
  return value < 60 ? `${value} s` : longDuration(value);
}

export function formatClock(ms) {
  return isNumber(ms) && ms > 0 ? clockTime.format(ms) : NO_VALUE;
}

export function formatInstant(ms) {
  return isNumber(ms) && ms > 0 ? dayAndTime.format(ms) : NO_VALUE;
}

/** Formats only the time if it is on the same day as `nowMs`, and otherwise the date too. */
export function formatMoment(ms, nowMs) {
  return new Date(ms).toDateString() === new Date(nowMs).toDateString() ? formatClock(ms) : formatInstant(ms);
}

export function formatPercent(share) {
  const percent = share * 100;
  if (percent > 0 && percent < 0.05) return "< 0.1 %";
  return `${percent > 0 && percent < 0.95 ? percent.toFixed(1) : Math.round(percent)} %`;
}

/** `1 record`, `2 records`. */
export function formatNumberOf(count, noun) {
  return `${formatCount(count)} ${noun}${count === 1 ? "" : "s"}`;
}

function longDuration(seconds) {
  const parts = [
    [Math.floor(seconds / 86_400), "d"],
    [Math.floor((seconds % 86_400) / 3600), "h"],
    [Math.floor((seconds % 3600) / 60), "min"],
    [seconds % 60, "s"],
  ];
  const first = parts.findIndex(([value]) => value > 0);
  const shown = parts.slice(first, first + 2).filter(([value]) => value > 0);
  return shown.map(([value, unit]) => `${formatCount(value)} ${unit}`).join(" ");
}

function threeDigits(value) {
  if (value >= 99.95 || Number.isInteger(value)) return integer.format(value);
  // `1.5`, not `1.50`.
  return String(Number(value.toFixed(value >= 9.995 ? 1 : 2)));
}

function isNumber(value) {
  return typeof value === "number" && Number.isFinite(value);
}
