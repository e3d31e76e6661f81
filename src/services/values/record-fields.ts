/** Takes a record's key and event time from fields of its JSON value. Appends over HTTP and the command line share these rules. */
import { JSON_DEPTH_MAX } from "../../domain/limits.ts";
import { memberOf, unquote, visitMembers } from "../../lib/encoding/json-text.ts";
import { boundedText } from "../../lib/plain-text.ts";
import { toEventTimeMs } from "../../wire/event-time.ts";
import { quoteInput } from "../../wire/quote-input.ts";
import { FieldFinder, type FieldRange } from "./field-finder.ts";

/**
 * Dots separate the names of nested fields, and a leading dot is optional. A `?` at the end lets the field be absent or null. A name is null
 * if no field is named.
 */
export interface FieldNames {
  readonly keyField: string | null;
  readonly eventTimeField: string | null;
}

export interface KeyAndTime {
  readonly key: string | null;
  readonly eventTimeMs: number | undefined;
}

/** Makes the error from a problem that continues a sentence about the value. */
export type InvalidValue = (problem: string) => Error;

interface Field {
  readonly name: string;
  readonly isOptional: boolean;
  /** Where it may be. The first one that is present counts. */
  readonly ranges: readonly FieldRange[];
}

/** The maximum length of the list of fields in a message. */
const FIELD_LIST_CHARACTERS_MAX = 200;
const KINDS_WITHOUT_KEY: Readonly<Record<string, string>> = { n: "null", "[": "an array", "{": "an object" };

export class RecordFields {
  readonly #finder = new FieldFinder({ depthMax: JSON_DEPTH_MAX });
  readonly #key: Field | null;
  readonly #time: Field | null;

  constructor({ keyField, eventTimeField }: FieldNames) {
    this.#key = keyField === null ? null : this.#add(keyField);
    this.#time = eventTimeField === null ? null : this.#add(eventTimeField);
  }

  /**
   * `json` must be valid. Throws if a required field is missing, or any is unusable, because a record without its key would silently lose its order among
   * the records of that key.
   */
  read(json: string, invalid: InvalidValue): KeyAndTime {
    const isObject = this.#finder.find(json);
    if (this.#finder.isTooDeep) throw invalid(`is nested more than ${JSON_DEPTH_MAX} levels deep`);
    return this.#readFound(json, isObject, invalid);
  }

  /** Like `read` for any text. Returns null unless it is a valid JSON object. */
  readIfValid(text: string, invalid: InvalidValue): KeyAndTime | null {
    return this.#finder.find(text) && !this.#finder.hasExtension ? this.#readFound(text, true, invalid) : null;
  }

  #readFound(json: string, isObject: boolean, invalid: InvalidValue): KeyAndTime {
    const key = this.#key;
    const time = this.#time;
    const keyValue = key && this.#valueOf(key, json, isObject, invalid);
    const timeValue = time && this.#valueOf(time, json, isObject, invalid);
    return {
      key: key === null || keyValue === null ? null : toKey(keyValue, key.name, invalid),
      eventTimeMs: time === null || timeValue === null ? undefined : toTime(timeValue, time.name, invalid),
    };
  }

  #add(name: string): Field {
    const isOptional = name.endsWith("?");
    // The question mark may also be part of the field's own name.
    const names = isOptional ? [name, name.slice(0, -1)] : [name];
    const paths = names.flatMap((each) => (each.startsWith(".") ? [each, each.slice(1)] : [each]));
    return { name: names.at(-1) ?? name, isOptional, ranges: paths.map((path) => this.#finder.add(path)) };
  }

  /** Returns the field's value as it is written, or null if an optional field has none. */
  #valueOf({ name, isOptional, ranges }: Field, json: string, isObject: boolean, invalid: InvalidValue): string | null {
    const range = isObject ? ranges.find(({ start, end }) => start < end) : undefined;
    if (range === undefined) {
      if (isObject && isOptional) return null;
      throw invalid(describeMissingField(json, name));
    }
    // A name that itself contains dots takes precedence over nested fields with the same path.
    const dotted = this.#finder.hasRepeatedField ? memberOf(json, name) : undefined;
    const value = dotted ?? json.slice(range.start, range.end);
    return isOptional && value === "null" ? null : value;
  }
}

/** For one value. `json` must be valid. */
export function keyOfField(json: string, field: string, invalid: InvalidValue): string | null {
  return new RecordFields({ keyField: field, eventTimeField: null }).read(json, invalid).key;
}

/** For one value. `json` must be valid. */
export function eventTimeOfField(json: string, field: string, invalid: InvalidValue): number | undefined {
  return new RecordFields({ keyField: null, eventTimeField: field }).read(json, invalid).eventTimeMs;
}

/** Returns a string without its quotes, and a number or a boolean as it is written. Parsing would round an id above 2^53. */
function toKey(value: string, field: string, invalid: InvalidValue): string {
  const kind = KINDS_WITHOUT_KEY[value.charAt(0)];
  if (kind !== undefined) throw invalid(`has ${kind} in field ${JSON.stringify(field)}, but a key must be a string, a number or a boolean`);
  // Data frames and spreadsheets export the id 7 as 7.0, which must not become another key.
  if (!value.startsWith('"')) return value.includes(".") ? value.replace(/\.0+$/, "") : value;
  const key = unquote(value);
  if (!key.isWellFormed()) throw invalid(`has an unpaired surrogate in field ${JSON.stringify(field)}, which UTF-8 cannot represent`);
  return key;
}

function toTime(value: string, field: string, invalid: InvalidValue): number {
  const time = unquote(value);
  return toEventTimeMs(time, (problem) => invalid(`has ${quoteInput(time)} in field ${JSON.stringify(field)}, which ${problem}`));
}

function describeMissingField(json: string, field: string): string {
  const name = JSON.stringify(field);
  if (json.trimStart().startsWith("[")) return `is an array, so it has no field ${name} (jq -c '.[]' puts each element on its own line)`;
  let names = "";
  const isObject = visitMembers(json.trimStart(), (member) => {
    if (names.length <= FIELD_LIST_CHARACTERS_MAX) names += `${names === "" ? "" : ", "}${JSON.stringify(member)}`;
  });
  if (!isObject) return `is not a JSON object, so it has no field ${name}`;
  const remedy = `if it may be absent, write ${JSON.stringify(`${field}?`)}`;
  return `has no field ${name} (its fields: ${boundedText(names, FIELD_LIST_CHARACTERS_MAX) || "none"}); ${remedy}`;
}
