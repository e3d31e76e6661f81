/** The flags of `pico append` that give records an event time. */
import { toEventTimeMs } from "../../wire/event-time.ts";
import { quoteInput } from "../../wire/quote-input.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import type { Protocol } from "../profiles/config-file.ts";
import { describeMissingField, findField, invalidValue, type LineRange } from "./record-key.ts";

export const TIME_FLAGS: readonly FlagDefinition[] = [
  defineCallFlag("--event-time", "TIME", "event time of every record, such as 2026-03-01T12:00:00Z, or a Unix time", null),
  defineCallFlag("--event-time-field", "FIELD", "take each record's event time from this field of its JSON value", null),
];

/** The same event time for every record (null for none), or the field that holds each record's time. */
export type TimeSource = { readonly fixed: Date | null } | { readonly field: string };

/** Throws `settings`, or `unsupported` over Durable Streams. */
export function readTimeFlags(values: FlagValues, protocol: Protocol): TimeSource {
  values.assertAtMostOne(["--event-time", "--event-time-field"]);
  const used = TIME_FLAGS.find(({ flag }) => values.isGiven(flag));
  if (protocol === "ds" && used !== undefined)
    throw unsupported(`${used.flag}: Durable Streams carries no event times; use --protocol pico`);
  const field = values.text("--event-time-field");
  if (field !== null) return { field: field.text };
  const given = values.text("--event-time");
  return { fixed: given === null ? null : new Date(toEventTimeMs(given.text, (problem) => invalidFlagValue(given, problem))) };
}

/** Throws `InvalidInput` unless the field has a time. `text` must be valid JSON. */
export function timeOfValue(text: string, field: string, lines: LineRange): Date {
  const root: unknown = JSON.parse(text);
  const time = findField(root, field);
  const name = JSON.stringify(field);
  if (time === undefined) throw invalidValue(lines, describeMissingField(root, name));
  const invalid = (problem: string): Error =>
    invalidValue(lines, `has ${quoteInput(typeof time === "string" ? time : JSON.stringify(time))} in field ${name}, which ${problem}`);
  return new Date(toEventTimeMs(time, invalid));
}
