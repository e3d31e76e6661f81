/** The flags that `pico read` and `pico tail` share: where to start, and how to print records. */

import { OFFSET_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";
import { daysInMilliseconds, type GivenTime, parseGivenTime, spellCompactTime } from "../../services/values/given-time.ts";
import { formatTimestamp } from "../../wire/rfc3339.ts";
import type { ReadStart } from "../connection/stream-client.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import { invalidDuration, parseDuration } from "../framework/quantities.ts";
import { DELIMITER_NAMES, type RecordFormat } from "../output/record-lines.ts";
import type { Protocol } from "../profiles/config-file.ts";

/** A number of this length is usually a duration without its unit. Ten digits are left out, because they are Unix seconds. */
const TOO_FEW_DIGITS = /^\s*0*[1-9](?:\d{0,8}|\d{10})\s*$/;

export const FOLLOW_FLAG: FlagDefinition = {
  ...defineCallFlag("--follow", null, "keep printing until the stream is closed", null),
  short: "-f",
};

export const LAST_FLAG = defineCallFlag("--last", "NUMBER", "start this many records before the end", null);

export const SINCE_FLAG = defineCallFlag(
  "--since",
  "TIME",
  "start at this time: a duration ago, such as 5m; a date in UTC; a time with its zone, such as 2030-01-31T09:00Z; or a Unix time",
  null,
);

export const POSITION_FLAG = defineCallFlag(
  "--position",
  "POSITION",
  "continue a read of a whole topic from the position that it printed",
  null,
);

export const FORMAT_FLAGS: readonly FlagDefinition[] = [
  {
    ...defineCallFlag("--long", null, "print position, time, key, headers, body and any event time, with binary data escaped", null),
    short: "-l",
  },
  defineCallFlag("--json", null, "print one JSON object per record, with binary data in base64", null),
  defineCallFlag("--raw", null, "print only the bodies, byte for byte unless the output is a terminal", null),
  defineCallFlag("--delimiter", DELIMITER_NAMES.join("|"), "what --raw prints after each body", "newline"),
  defineCallFlag("--no-decode", null, "print the stored bytes of records that have a schema, instead of their JSON", null),
];

/** Throws `settings`. */
export function readStart(values: FlagValues, nowMs: number): ReadStart {
  values.assertAtMostOne(["--from", "--last", "--since", "--position"]);
  const position = values.text("--from");
  if (position !== null) return { position };
  const last = values.number("--last", 0, OFFSET_MAX);
  if (last !== null) return { last };
  const since = values.text("--since");
  return since === null ? null : { since: parseTime(since, nowMs) };
}

/** Returns the start of the time that `parseTimeSpan` reads. Throws `settings`. */
export function parseTime(given: RawValue, nowMs: number): number {
  return parseTimeSpan(given, nowMs).firstMs;
}

/** Parses a duration ago, a date, a time with its zone or a Unix time. Throws `settings`. */
export function parseTimeSpan(given: RawValue, nowMs: number): GivenTime {
  const agoMs = parseDuration(given.text.replace(/^-/, ""));
  if (agoMs !== null) {
    const ms = Math.max(0, Math.floor(nowMs) - agoMs);
    return { firstMs: ms, lastMs: ms };
  }
  const spelling = spellCompactTime(given.text);
  if (spelling !== null) throw invalidFlagValue(given, `looks like a date, but digits alone are a Unix time; write ${spelling}`);
  const time = parseGivenTime(given.text);
  if (time === "no_zone") {
    throw invalidFlagValue(given, "could be in any zone; use a time with its zone, by adding Z for UTC or an offset such as +01:00");
  }
  if (time === "invalid") {
    const forms = "a duration such as 5m or 2d, a date such as 2030-01-31, a time with its zone such as 2030-01-31T09:00:00Z";
    throw invalidDuration(given, `is not a time; use ${forms}, or Unix seconds or milliseconds`);
  }
  const days = daysInMilliseconds(given.text);
  if (days !== null) {
    throw invalidFlagValue(given, `is ${days} days in milliseconds; write ${days}d, or if it is Unix seconds, ${given.text.trim()}000`);
  }
  if (TOO_FEW_DIGITS.test(given.text)) {
    const remedy = "if it is a duration, add a unit, as in 5m; write a date as in 2030-01-31";
    throw invalidFlagValue(given, `is ${formatTimestamp(time.firstMs)} as a Unix time; ${remedy}`);
  }
  return time;
}

/** Throws `settings`, or `unsupported` for a format that the protocol cannot fill. */
export function readRecordFormat(values: FlagValues, protocol: Protocol): RecordFormat {
  values.assertAtMostOne(["--long", "--json", "--raw"]);
  const delimiter = values.choice("--delimiter", DELIMITER_NAMES);
  if (values.isOn("--raw")) return { kind: "raw", delimiter };
  if (delimiter !== null) throw new PicoError("settings", "--delimiter applies only to --raw; add --raw", { flag: "--delimiter" });
  if (values.isOn("--json")) return { kind: "json" };
  if (!values.isOn("--long")) return { kind: "plain" };
  if (protocol === "ds") throw unsupported("--long: Durable Streams carries no timestamps, keys or headers; use --protocol pico");
  return { kind: "long" };
}
