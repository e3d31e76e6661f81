/** Computes the times at which a schedule sends a job, from a cron expression or an interval. Each such time is called a tick. Pure. */
import { invalidBody, messageOf } from "../../../lib/errors.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { CRON_FIELDS, splitFields } from "./cron/fields.ts";
import { nextTick } from "./cron/next-tick.ts";
import { respell } from "./cron/spellings.ts";

export type Timing = { readonly cron: string; readonly timeZone: string } | { readonly everyMs: number };

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

/** Validates the timing of a schedule, and throws `bad_request` if it is invalid. */
export function toTiming(cron: string | null, everyMs: number | null, timeZone: string): Timing {
  // `@daily` is always valid, so a problem can only be the time zone's.
  if (problemOf("@daily", timeZone) !== null) {
    throw invalidBody(`unknown time zone ${quoteInput(timeZone)}; use an IANA name such as Europe/Berlin, or UTC`);
  }
  if (cron === null && everyMs !== null) return { everyMs };
  if (cron === null || everyMs !== null) throw invalidBody("a schedule needs either cron or everyMs, and not both");
  // Rewrite the expression into the spelling that is stored and parsed. Errors quote the user's own spelling.
  const stored = respell(cron);
  const fields = splitFields(stored);
  const invalid = (reason: string) => invalidBody(`invalid cron expression ${quoteInput(cron)}: ${reason}`);
  const isName = stored.trim().startsWith("@");
  if (!isName && fields.length !== CRON_FIELDS.length) {
    throw invalid(`expected 5 fields (minute hour day month weekday), found ${fields.length}; for seconds, use an interval`);
  }
  const problem = problemOf(stored, timeZone);
  if (problem === null) return { cron: stored, timeZone };
  if (isName) throw invalid("use @hourly, @daily, @weekly, @monthly, @yearly or five fields");
  // The parser does not say which field is wrong, so each is tried by itself.
  const wrong = fields.findIndex((field, at) => problemOf(`${"* ".repeat(at)}${field}${" *".repeat(4 - at)}`, timeZone) !== null);
  throw invalid(wrong < 0 ? problem : `${quoteInput(splitFields(cron)[wrong] ?? "")} is not a valid ${CRON_FIELDS[wrong]?.label}`);
}

/** Returns why the expression or the time zone is invalid, or null. */
function problemOf(cron: string, timeZone: string): string | null {
  try {
    return Number.isFinite(nextTick(cron, 0, timeZone)) ? null : "that date never occurs";
  } catch (error) {
    return messageOf(error);
  }
}

export function tickAfter(timing: Timing, afterMs: number): number {
  if ("everyMs" in timing) return afterMs + timing.everyMs;
  return Math.min(nextTick(timing.cron, afterMs, timing.timeZone), Number.MAX_SAFE_INTEGER);
}

/** Returns the average rate of ticks. For a cron expression, that is the rate on a day on which it fires: its minutes times its hours. */
export function ticksPerSecond(timing: Timing): number {
  if ("everyMs" in timing) return 1000 / timing.everyMs;
  // Count in UTC, where summer time never skips or repeats an hour.
  const inUtc = { cron: timing.cron, timeZone: "UTC" };
  // Start at the first tick of a day. Count the ticks within one hour, and then the hours that have any, by skipping 59 minutes each time.
  const firstMs = tickAfter(inUtc, DAY_MS - 1);
  let minuteCount = 0;
  for (let atMs = firstMs; atMs < firstMs + HOUR_MS; atMs = tickAfter(inUtc, atMs)) minuteCount += 1;
  let hourCount = 0;
  for (let atMs = firstMs; atMs < firstMs + DAY_MS; atMs = tickAfter(inUtc, atMs + HOUR_MS - MINUTE_MS)) hourCount += 1;
  return (minuteCount * hourCount * 1000) / DAY_MS;
}

/** Returns the last tick up to `nowMs`, given an earlier tick `dueMs`. It bisects, because a month's outage can miss 43,200 ticks. */
export function latestTick(timing: Timing, dueMs: number, nowMs: number): number {
  if ("everyMs" in timing) return nowMs - ((nowMs - dueMs) % timing.everyMs);
  // The wanted tick is between `latestMs`, which is a tick, and `untilMs`. Each iteration halves that range.
  let latestMs = dueMs;
  for (let untilMs = nowMs; tickAfter(timing, latestMs) <= nowMs; ) {
    const middleMs = Math.max(latestMs, Math.floor((latestMs + untilMs) / 2));
    const tickMs = tickAfter(timing, middleMs);
    if (tickMs <= nowMs) latestMs = tickMs;
    else untilMs = middleMs;
  }
  return latestMs;
}

/** Undefined keeps a member, and null removes it. */
interface TimingChange {
  readonly cron: string | null | undefined;
  readonly everyMs: number | null | undefined;
  readonly timeZone: string | null | undefined;
}

/** A new expression replaces an interval, and a new interval an expression. Throws `bad_request`, as `toTiming` does. */
export function changeTiming(timing: Timing, change: TimingChange): Timing {
  const old = { cron: null, everyMs: null, timeZone: null, ...timing };
  const keptCron = typeof change.everyMs === "number" ? null : old.cron;
  const keptEveryMs = typeof change.cron === "string" ? null : old.everyMs;
  const { cron = keptCron, everyMs = keptEveryMs, timeZone = old.timeZone } = change;
  return toTiming(cron, everyMs, timeZone ?? "UTC");
}
