/** The read parameters `since` and `last`, which mean the same in both protocols. */
import { PicoError } from "../../../lib/errors.ts";
import type { LastPosition, SincePosition } from "../../../services/streams/read-position.ts";
import { daysInMilliseconds, parseGivenTime, spellCompactTime } from "../../../services/values/given-time.ts";
import { TextField } from "../../../wire/field-schemas.ts";
import { parseStrictU64, toCount } from "../../../wire/integers.ts";
import type { QueryParameters } from "../../../wire/query.ts";
import { invalidField } from "../../../wire/schema-check.ts";

/** For the OpenAPI document. The values are checked when they are parsed. */
export const RELATIVE_POSITION_FIELDS = {
  since: TextField("Starts at the first record at or after this time, given in RFC 3339, as a date in UTC or as a Unix time."),
  last: TextField("Starts this many records before the tail."),
};

const TIME_FORMATS =
  "a time from 1970 on, in RFC 3339 (2030-01-31T12:00:00Z), as a date in UTC (2030-01-31) or in Unix seconds or milliseconds";
/** A space between a time of day and its offset is a `+` that the client did not escape. */
const UNESCAPED_PLUS = /^([\d/-]+[T ]\d[\d:.,]* ?) (?=\d\d)/i;
const DURATION = /^(?:now)?[ -]?(?:[\d.]{1,20} ?(?:ms|[smhdw]|sec|min|(?:second|minute|hour|day|week)s?)){1,5}(?: ago)?$/i;

/** Returns null if the query has neither parameter. Throws `bad_request` if it has both, one with any of `rivals`, or an invalid value. */
export function parseRelativePosition(query: QueryParameters, rivals: readonly string[]): SincePosition | LastPosition | null {
  const since = query.get("since");
  const last = query.get("last");
  if (since === undefined && last === undefined) return null;
  const [first, second] = [...rivals, "since", "last"].filter((name) => query.get(name) !== undefined);
  if (second !== undefined) {
    const message = `parameters ${first} and ${second} both say where the read starts; send only one of them`;
    throw new PicoError("bad_request", message, { what: second });
  }
  return since === undefined ? { lastCount: parseLast(last ?? "") } : { sinceMs: parseTimeParameter("since", since) };
}

function parseLast(text: string): number {
  const count = parseStrictU64(text);
  if (count !== null) return toCount(count);
  throw invalidField("parameter", "last", "a number of records in plain digits (to start at a time, use since)", text);
}

export function parseTimeParameter(name: string, text: string): number {
  const spelling = spellCompactTime(text);
  if (spelling !== null) throw invalidField("parameter", name, `in Unix milliseconds, or a date with hyphens (send ${spelling})`, text);
  const isDuration = DURATION.test(text) || daysInMilliseconds(text) !== null;
  const time = isDuration ? "invalid" : parseGivenTime(text.replace(UNESCAPED_PLUS, "$1+"));
  if (time === "no_zone") throw invalidField("parameter", name, "a time with its zone, as in RFC 3339 (add Z for UTC)", text);
  if (time !== "invalid") return time.firstMs;
  const hint = isDuration ? ", not a duration (subtract it from the current time)" : "";
  throw invalidField("parameter", name, TIME_FORMATS + hint, text);
}
