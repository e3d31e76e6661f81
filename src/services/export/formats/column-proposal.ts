/** Proposes typed columns from a sample of bodies. A field gets the most specific type that changes none of its values. */
import {
  type ColumnType,
  DECIMAL_PRECISION_MAX,
  DEFAULT_DECIMAL,
  decimalType,
  TYPED_COLUMNS_MAX,
  type TypedColumn,
} from "../../../lib/typed-column.ts";
import { isText } from "../../../wire/json-object.ts";
import { digitsOf, holdsExactly, parseEpoch, unquote } from "../../values/column-values.ts";
import { jsonOf } from "../../values/json-body.ts";
import { visitFields } from "../../values/json-fields.ts";
import { defaultColumnName, PATH_BYTES_MAX } from "./column-list.ts";

/** A deeper object becomes one JSON column. */
const DEPTH_MAX = 3;
/** So does an object with more fields than this, which are then probably data, such as ids. */
const NESTED_FIELDS_MAX = 30;
const NAME_LENGTH_MAX = 120;
/** A number is taken for a time only if its name says so too, and has no other unit, because ids and durations are in the same range. */
const TIME_NAME = /(?:^|[^a-z])(?:at|ts|time|timestamp|datetime|date|epoch|created|updated)(?:[^a-z]?(?:(ms|us|ns)|s|millis|utc))?$/;
const DURATION_NAME = /(?:^|[^a-z])(?:cpu|elapsed|duration|latency|response|total|wait)[^a-z]?time/;
/** A number such as 2026033103 or 2603310359, which spells a date and an hour, and would also pass for seconds since 1970. */
const CALENDAR_DIGITS = /^(?:19\d\d|20\d\d|2\d)(?:0[1-9]|1[0-2])(?:0[1-9]|[12]\d|3[01])(?:[01]\d|2[0-3])/;
/** Stands for the bare `NaN` that Python writes, for example for a missing value of any type in pandas. */
const NOT_FINITE = "9e99999";

/** A field that a schema declares. */
export type DeclaredField = Pick<TypedColumn, "path" | "type">;
type Declared = ReadonlyMap<string, readonly DeclaredField[]>;

export interface ColumnProposal {
  /** How many of the bodies are JSON objects. */
  readonly objectCount: number;
  /** Only the new ones. */
  readonly columns: readonly TypedColumn[];
  /** The fields that were left out because there are too many. */
  readonly omittedCount: number;
}

/**
 * Leaves out the fields of the `existing` columns. If there are too many fields, it takes the most frequent. `schemaFields` are those of
 * the bodies' schemas, oldest first.
 */
export function proposeColumns(
  bodies: readonly Uint8Array[],
  existing: readonly TypedColumn[],
  schemaFields: readonly DeclaredField[] = [],
): ColumnProposal {
  const texts = bodies.flatMap((body) => jsonOf(body, NOT_FINITE) ?? []).filter((text) => text.trimStart().startsWith("{"));
  const declared = Map.groupBy(schemaFields, ({ path }) => path);
  const all = [...declared.keys().map((path): [string, string[]] => [path, []]), ...fieldsOf(texts, "", 1, declared)];
  // A path is there twice if some bodies have `{"a":{"b":1}}` and others `{"a.b":1}`.
  const fields = [...Map.groupBy(all, ([path]) => path)]
    .map(([path, found]): [string, string[]] => [path, found.flatMap(([, values]) => values)])
    .filter(([path, values]) => values.length > 0 || declared.has(path))
    .filter(([path]) => isUsable(path) && existing.every((column) => column.path !== path));
  const frequent = new Set(
    fields.toSorted((left, right) => right[1].length - left[1].length).slice(0, TYPED_COLUMNS_MAX - existing.length),
  );
  const names = new Set(existing.map(({ name }) => name.toLowerCase()));
  // The name `id` belongs to the field `id`, even one that gets no column, rather than to `ID` or `_id`.
  const paths = new Set(all.map(([path]) => path));
  const owners = new Map([...paths].map((path) => [path.toLowerCase(), paths.has(path.toLowerCase()) ? path.toLowerCase() : path]));
  const isTaken = (name: string, path: string): boolean => names.has(name) || (owners.get(name) ?? path) !== path;
  const columns = fields
    .filter((field) => frequent.has(field))
    .map(([path, values]) => {
      const stem = [...defaultColumnName(path)].slice(0, NAME_LENGTH_MAX).join("");
      let name = stem;
      for (let number = 2; isTaken(name.toLowerCase(), path); number++) name = `${stem}_${number}`;
      names.add(name.toLowerCase());
      return { name, type: declaredTypeOf(declared.get(path) ?? [], values) ?? typeOf(path, values), path };
    });
  return { objectCount: texts.length, columns, omittedCount: fields.length - columns.length };
}

/** Returns each path with its values other than null, in the order of their first appearance. */
function fieldsOf(objects: readonly string[], prefix: string, depth: number, declared: Declared): [string, string[]][] {
  const fields = new Map<string, string[]>();
  for (const text of objects) {
    visitFields(text, (name, start, end) => {
      const values = fields.get(prefix + name) ?? [];
      if (!text.startsWith("null", start)) values.push(text.slice(start, end));
      fields.set(prefix + name, values);
      return false;
    });
  }
  return [...fields].flatMap(([path, values]): [string, string[]][] => {
    const isObject = depth < DEPTH_MAX && !declared.has(path) && values.every((json) => json[0] === "{");
    const nested = isObject ? fieldsOf(values, `${path}.`, depth + 1, declared) : [];
    const filledCount = nested.filter(([, found]) => found.length > 0).length;
    const isFlattened = (filledCount > 0 && filledCount <= NESTED_FIELDS_MAX) || nested.some(([inner]) => declared.has(inner));
    return isFlattened ? nested : [[path, values]];
  });
}

function isUsable(path: string): boolean {
  return isText(path, PATH_BYTES_MAX) && !/^\$\.|\[\d+\]/.test(path);
}

/** Returns the latest type that holds the sample. A schema's double may be NaN or infinite, which the body has as a string. */
function declaredTypeOf(versions: readonly DeclaredField[], values: readonly string[]): ColumnType | undefined {
  const holds = (type: ColumnType, json: string): boolean =>
    holdsExactly(type, json) || (type === "double" && /^"(?:NaN|-?Infinity)"$/.test(json));
  return [...new Set(versions.map(({ type }) => type).reverse())].find((type) => values.every((json) => holds(type, json)));
}

function typeOf(path: string, sample: readonly string[]): ColumnType {
  const values = sample.filter((json) => json !== NOT_FINITE);
  if (values.length === 0) return "double";
  if (values.some((json) => json[0] === "{" || json[0] === "[")) return "json";
  if (values.every((json) => json === "true" || json === "false")) return "boolean";
  const candidates = [...timeTypesOf(path, values), ...numberTypesOf(values, values.length < sample.length)];
  return candidates.find((type) => values.every((json) => holdsExactly(type, json))) ?? "string";
}

/** A string of digits stays a string, because it may be a code such as 007. */
function timeTypesOf(path: string, values: readonly string[]): ColumnType[] {
  const numbers = values.filter((json) => digitsOf(unquote(json)) !== null);
  if (numbers.length === 0) return ["timestamp", "timestamp_ntz", "date"];
  const name = path.replace(/([a-z])([A-Z])/g, "$1_$2").toLowerCase();
  const timeName = DURATION_NAME.test(name) ? null : TIME_NAME.exec(name);
  const isEpoch = timeName !== null && numbers.every((json) => json[0] !== '"' && parseEpoch(json, timeName[1]) !== null);
  return isEpoch && !numbers.every((json) => CALENDAR_DIGITS.test(json)) ? ["timestamp"] : [];
}

function numberTypesOf(values: readonly string[], hasNotFinite: boolean): ColumnType[] {
  const numbers = values.flatMap((json) => digitsOf(json) ?? []);
  if (numbers.length < values.length) return [];
  // An integer beyond 64 bits is an id, and becomes a string.
  if (!hasNotFinite && values.every((json) => /^-?\d+$/.test(json))) return ["long"];
  const scale = numbers.reduce((most, { digits, point }) => Math.max(most, digits.length - point), 0);
  return ["double", "long", DEFAULT_DECIMAL, decimalType(DECIMAL_PRECISION_MAX, scale) ?? "string"];
}
