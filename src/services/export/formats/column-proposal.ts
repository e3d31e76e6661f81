/** Proposes typed columns from a sample of bodies. A field gets the most specific type that all its values fit. */
import { type ColumnType, TYPED_COLUMNS_MAX, type TypedColumn } from "../../../lib/typed-column.ts";
import { isText } from "../../../wire/json-object.ts";
import { jsonOf } from "./column-extractor.ts";
import { defaultColumnName, PATH_BYTES_MAX } from "./column-list.ts";
import { CONVERTERS, parseDateTime, parseEpoch, unquote } from "./column-values.ts";
import { visitFields } from "./json-fields.ts";

/** A deeper object becomes one JSON column. */
const DEPTH_MAX = 3;
/** So does an object with more fields than this, which are then probably data, such as ids. */
const NESTED_FIELDS_MAX = 30;
const NAME_LENGTH_MAX = 120;
/** A number is taken for a time only if its name says so too, and has no other unit, because ids and durations are in the same range. */
const TIME_NAME = /(?:^|[^a-z])(?:at|ts|time|timestamp|datetime|date|epoch|created|updated)(?:[^a-z]?(?:(ms|us|ns)|s|millis|utc))?$/;
/** How `jsonOf` passes on what Python writes, for example for a missing value of any type in pandas. */
const NOT_FINITE = /^"(?:NaN|-?Infinity)"$/;

export interface ColumnProposal {
  /** How many of the bodies are JSON objects. */
  readonly objectCount: number;
  /** Only the new ones. */
  readonly columns: readonly TypedColumn[];
  /** The fields that were left out because there are too many. */
  readonly omittedCount: number;
}

/** Leaves out the fields of the `existing` columns. If there are too many fields, it takes the most frequent. */
export function proposeColumns(bodies: readonly Uint8Array[], existing: readonly TypedColumn[]): ColumnProposal {
  const texts = bodies.flatMap((body) => jsonOf(body) ?? []).filter((text) => text.trimStart().startsWith("{"));
  // A path is there twice if some bodies have `{"a":{"b":1}}` and others `{"a.b":1}`.
  const fields = [...Map.groupBy(fieldsOf(texts, "", 1), ([path]) => path)]
    .map(([path, found]): [string, string[]] => [path, found.flatMap(([, values]) => values)])
    .filter(([path]) => isUsable(path) && existing.every((column) => column.path !== path));
  const frequent = new Set(
    fields.toSorted((left, right) => right[1].length - left[1].length).slice(0, TYPED_COLUMNS_MAX - existing.length),
  );
  const names = new Set(existing.map(({ name }) => name.toLowerCase()));
  const columns = fields
    .filter((field) => frequent.has(field))
    .map(([path, values]) => {
      const stem = [...defaultColumnName(path)].slice(0, NAME_LENGTH_MAX).join("");
      let name = stem;
      for (let number = 2; names.has(name.toLowerCase()); number++) name = `${stem}_${number}`;
      names.add(name.toLowerCase());
      return { name, type: typeOf(path, values), path };
    });
  return { objectCount: texts.length, columns, omittedCount: fields.length - columns.length };
}

/** Returns each path with its values other than null, in the order of their first appearance. */
function fieldsOf(objects: readonly string[], prefix: string, depth: number): [string, string[]][] {
  const fields = new Map<string, string[]>();
  for (const text of objects) {
    visitFields(text, (name, start, end) => {
      if (text.startsWith("null", start)) return false;
      const values = fields.get(prefix + name) ?? [];
      values.push(text.slice(start, end));
      fields.set(prefix + name, values);
      return false;
    });
  }
  return [...fields].flatMap(([path, values]): [string, string[]][] => {
    const nested = depth < DEPTH_MAX && values.every((json) => json[0] === "{") ? fieldsOf(values, `${path}.`, depth + 1) : [];
    return nested.length > 0 && nested.length <= NESTED_FIELDS_MAX ? nested : [[path, values]];
  });
}

function isUsable(path: string): boolean {
  return isText(path, PATH_BYTES_MAX) && !/^\$\.|\[\d+\]/.test(path);
}

/** A string of digits stays a string, because it may be a code such as 007. */
function typeOf(path: string, sample: readonly string[]): ColumnType {
  const values = sample.filter((json) => !NOT_FINITE.test(json));
  if (values.length === 0) return "double";
  if (values.some((json) => json[0] === "{" || json[0] === "[")) return "json";
  if (values.every((json) => json === "true" || json === "false")) return "boolean";
  const timeName = TIME_NAME.exec(path.replace(/([a-z])([A-Z])/g, "$1_$2").toLowerCase());
  const isTime = (text: string): boolean => (parseDateTime(text) ?? (timeName && parseEpoch(text, timeName[1]))) !== null;
  if (values.every((json) => isTime(unquote(json)))) return "timestamp";
  if (!values.every((json) => /^[-\d]/.test(json))) return "string";
  if (values.length < sample.length) return "double";
  // An integer beyond 64 bits is an id, which a double would round.
  if (values.every((json) => /^-?\d+$/.test(json))) return values.every((json) => CONVERTERS.long(json) !== null) ? "long" : "string";
  return "double";
}
