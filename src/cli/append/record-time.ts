/** The flags of `pico append` that give records an event time. */
import { eventTimeOfField } from "../../services/values/record-fields.ts";
import { toEventTimeMs } from "../../wire/event-time.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import type { Protocol } from "../profiles/config-file.ts";
import { invalidValue, type LineRange } from "./record-key.ts";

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

/** Throws `InvalidInput` unless the field has a time, or is optional. `text` must be valid JSON. */
export function timeOfValue(text: string, field: string, lines: LineRange): Date | null {
  const ms = eventTimeOfField(text, field, (problem) => invalidValue(lines, problem));
  return ms === undefined ? null : new Date(ms);
}
