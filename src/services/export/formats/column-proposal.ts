/** Proposes typed columns from a sample of bodies. A field gets the most specific type that changes none of its values. */

import { STANDARD_NAMES, withPrefix } from "../../../domain/standard-columns.ts";
import {
  type ColumnType,
  commonNumberType,
  DECIMAL_PRECISION_MAX,
  DEFAULT_DECIMAL,
  decimalType,
  isNumberType,
  TYPED_COLUMNS_MAX,
  type TypedColumn,
} from "../../../domain/typed-column.ts";
import { digitsOf } from "../../../lib/encoding/decimal-text.ts";
import { unquote, visitMembers } from "../../../lib/encoding/json-text.ts";
import { isText } from "../../../wire/json-object.ts";
import { parseEpoch } from "../../../wire/time-parser.ts";
import { isTypePath } from "../../schemas/type-names.ts";
import { holdsExactly, isBareNumber, isBlank, isKeptAsDouble, suitsDouble } from "../../values/column-values.ts";
import { jsonOf } from "../../values/json-body.ts";
import { defaultColumnName, PATH_BYTES_MAX } from "./column-list.ts";

/** A deeper object becomes one JSON column. */
const DEPTH_MAX = 3;
/** So does an object with more fields than this, which are then probably data, such as ids. */
const NESTED_FIELDS_MAX = 30;
/** Debezium's change events have these fields, at the top or where Kafka Connect puts a value beside its schema. */
const ENVELOPE_FIELDS = ["before", "after", "op"];
const ENVELOPE_PREFIXES = ["", "payload."];
const NAME_LENGTH_MAX = 120;
/** A number is taken for a time only if its name says so too, and has no other unit, because ids and durations are in the same range. */
const TIME_NAME = /(?:^|[^a-z])(?:at|ts|time|timestamp|datetime|date|epoch|created|updated)(?:[^a-z]?(?:(ms|us|ns)|s|millis|utc))?$/;
const DURATION_NAME = /(?:^|[^a-z])(?:cpu|elapsed|duration|latency|response|total|wait)[^a-z]?time/;
/**
 * For whole numbers. It leaves digits free, so that engines can read plain files with it together with `decimal(38,18)`, to which it
 * can widen. DuckDB would round that to nine digits after the point beside a `decimal(38,9)`.
 */
const WIDE_WHOLE_TYPE = "decimal(29,9)";
const ID_NAME = /(?:^|[^a-z])id$/;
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
  readonly omitted: OmittedFields;
}

/** The paths of the fields that have no column, by the reason. */
export interface OmittedFields {
  readonly overLimit: readonly string[];
  readonly onlyNull: readonly string[];
  readonly invalidPath: readonly string[];
  /** One body has the path twice, as in `{"a.b":1,"a":{"b":2}}`, and a column takes only the last value. */
  readonly repeatedPath: readonly string[];
}

/** A path with its values other than null. */
type Field = [path: string, values: string[]];

/** Returns the texts of the bodies that are JSON objects. */
export function objectsOf(bodies: readonly Uint8Array[]): string[] {
  return bodies.flatMap((body) => jsonOf(body, NOT_FINITE) ?? []).filter((text) => text.trimStart().startsWith("{"));
}

/** Whether a value of `objectsOf` is NaN or infinite, which a decoded body has as a string. No column holds it. */
export function isNotFinite(json: string): boolean {
  return json === NOT_FINITE || /^"(?:NaN|-?Infinity)"$/.test(json);
}

/** Returns the most digits that any of the values has after its point. */
export function scaleOf(values: readonly string[]): number {
  const numbers = values.flatMap((json) => digitsOf(unquote(json)) ?? []);
  return numbers.reduce((most, { digits, point }) => Math.max(most, digits.length - point), 0);
}

/**
 * Leaves out the fields of the `existing` columns. `schemaFields` are those of the bodies' schemas. Whole numbers get a type that also
 * holds fractions, because a change of type makes plain files differ, and stops the readers that follow a table.
 */
export function proposeColumns(
  bodies: readonly Uint8Array[],
  existing: readonly TypedColumn[],
  schemaFields: readonly DeclaredField[] = [],
): ColumnProposal {
  const texts = objectsOf(bodies);
  const declared = Map.groupBy(schemaFields, ({ path }) => path);
  const sampled = fieldsOf(texts, "", 1, declared);
  const all = [...declared.keys().map((path): Field => [path, []]), ...sampled];
  // A path is there twice if some bodies have `{"a":{"b":1}}` and others `{"a.b":1}`.
  const newFields = [...Map.groupBy(all, ([path]) => path)]
    .map(([path, found]): Field => [path, found.flatMap(([, values]) => values)])
    .filter(([path]) => existing.every((column) => column.path !== path));
  const {
    fields = [],
    onlyNull = [],
    invalidPath = [],
  } = Object.groupBy(newFields, ([path, values]) => {
    if (!isUsable(path)) return "invalidPath";
    return values.length > 0 || declared.has(path) ? "fields" : "onlyNull";
  });
  const paths = new Set(all.map(([path]) => path));
  const chosen = new Set(byImportance(fields, paths).slice(0, TYPED_COLUMNS_MAX - existing.length));
  const names = new Set([...existing.map(({ name }) => name.toLowerCase()), ...STANDARD_NAMES.map(withPrefix)]);
  // The name `id` belongs to the field `id`, even one that gets no column, rather than to `ID` or `_id`.
  const owners = new Map([...paths].map((path) => [path.toLowerCase(), paths.has(path.toLowerCase()) ? path.toLowerCase() : path]));
  const isTaken = (name: string, path: string): boolean => names.has(name) || (owners.get(name) ?? path) !== path;
  const columns = fields
    .filter((field) => chosen.has(field))
    .map(([path, values]) => {
      const stem = [...defaultColumnName(path)].slice(0, NAME_LENGTH_MAX).join("");
      let name = stem;
      for (let number = 2; isTaken(name.toLowerCase(), path); number++) name = `${stem}_${number}`;
      names.add(name.toLowerCase());
      return { name, type: declaredTypeOf(declared.get(path) ?? [], values) ?? typeOf(path, values), path };
    });
  // An object that is null in the sample is not missing if its own fields are known.
  const knownPaths = [...declared.keys(), ...existing.map(({ path }) => path)];
  const omitted = {
    overLimit: fields.filter((field) => !chosen.has(field)).map(([path]) => path),
    onlyNull: onlyNull.map(([path]) => path).filter((path) => !knownPaths.some((known) => known.startsWith(`${path}.`))),
    invalidPath: invalidPath.map(([path]) => path),
    repeatedPath: repeatedPathsOf(sampled).length === 0 ? [] : pathsRepeatedInOneBody(texts, declared),
  };
  return { objectCount: texts.length, columns, omitted };
}

/**
 * Sorts the most frequent fields first. But in a change event, the operation and the new row come before all others, and the old row
 * comes last, because a sample's mix of inserts and deletes says nothing about their worth. The type of a record, which its
 * JSON does not have, always comes first.
 */
function byImportance(fields: readonly Field[], paths: ReadonlySet<string>): Field[] {
  const prefix = ENVELOPE_PREFIXES.find((each) => isEnvelope(each, [...paths]));
  const rankOf = (path: string): number => {
    if (isTypePath(path)) return -1;
    if (prefix === undefined || path === `${prefix}op`) return 0;
    if (path.startsWith(`${prefix}after.`)) return 1;
    return path.startsWith(`${prefix}before.`) ? 3 : 2;
  };
  return fields.toSorted((left, right) => rankOf(left[0]) - rankOf(right[0]) || right[1].length - left[1].length);
}

function isEnvelope(prefix: string, paths: readonly string[]): boolean {
  return ENVELOPE_FIELDS.every((name) => paths.some((path) => `${path}.`.startsWith(`${prefix}${name}.`)));
}

/** Returns the fields in the order of their first appearance. */
function fieldsOf(objects: readonly string[], prefix: string, depth: number, declared: Declared): Field[] {
  const fields = new Map<string, string[]>();
  for (const text of objects) {
    visitMembers(text, (name, start, end) => {
      const values = fields.get(prefix + name) ?? [];
      if (!text.startsWith("null", start)) values.push(text.slice(start, end));
      fields.set(prefix + name, values);
    });
  }
  // A row of a change event can have any number of fields.
  const fieldsMax = isEnvelope(prefix, [...fields.keys()]) ? Number.POSITIVE_INFINITY : NESTED_FIELDS_MAX;
  return [...fields].flatMap(([path, values]): Field[] => {
    const isObject = depth < DEPTH_MAX && !declared.has(path) && values.every((json) => json[0] === "{");
    const nested = isObject ? fieldsOf(values, `${path}.`, depth + 1, declared) : [];
    const filledCount = nested.filter(([, found]) => found.length > 0).length;
    const nestedPaths = nested.map(([inner]) => inner);
    const hasKnownFields = nestedPaths.some((inner) => declared.has(inner)) || isEnvelope(`${path}.`, nestedPaths);
    const isFlattened = hasKnownFields || (filledCount > 0 && filledCount <= fieldsMax);
    return isFlattened ? nested : [[path, values]];
  });
}

function repeatedPathsOf(fields: readonly Field[]): string[] {
  return [...Map.groupBy(fields, ([path]) => path)].flatMap(([path, found]) => (found.length > 1 ? [path] : []));
}

function pathsRepeatedInOneBody(objects: readonly string[], declared: Declared): string[] {
  return [...new Set(objects.flatMap((text) => repeatedPathsOf(fieldsOf([text], "", 1, declared))))];
}

function isUsable(path: string): boolean {
  return isText(path, PATH_BYTES_MAX) && !/^\$\.|\[\d+\]/.test(path);
}

/** Returns a type for all the schemas of a field, whatever their order, if it keeps the sample's values. */
function declaredTypeOf(versions: readonly DeclaredField[], values: readonly string[]): ColumnType | undefined {
  const types = [...new Set(versions.map(({ type }) => type))].sort();
  return candidatesFor(types).find((type) => values.every((json) => keepsValue(type, json)));
}

/** Only numbers have a type in common. Any other mix is text, because one schema's type would reinterpret the values of another. */
function candidatesFor(types: readonly ColumnType[]): readonly ColumnType[] {
  if (types.length <= 1) return types;
  if (!types.every(isNumberType)) return types.includes("json") ? ["json"] : ["string", "json"];
  const common = commonNumberType(types);
  return common === null ? types : [common, ...types];
}

/** A `long` would take the code "007" for 7, and a `timestamp` would take a count for a time. */
function keepsValue(type: ColumnType, json: string): boolean {
  if (isBlank(json) || (type === "double" && isNotFinite(json))) return true;
  const isNumber = digitsOf(json) !== null;
  if (isNumberType(type) && !isNumber) return false;
  if (type === "timestamp" && isNumber) return false;
  return holdsExactly(type, json);
}

function typeOf(path: string, sample: readonly string[]): ColumnType {
  const values = sample.filter((json) => json !== NOT_FINITE && !isBlank(json));
  const hasNotFinite = sample.includes(NOT_FINITE);
  if (values.length === 0) return hasNotFinite ? "double" : "string";
  if (values.some((json) => json[0] === "{" || json[0] === "[")) return "json";
  if (values.every((json) => holdsExactly("boolean", json))) return "boolean";
  const name = path.replace(/([a-z])([A-Z])/g, "$1_$2").toLowerCase();
  const wholeType = ID_NAME.test(name) ? "long" : WIDE_WHOLE_TYPE;
  const candidates = [...timeTypesOf(name, values), ...numberTypesOf(values, hasNotFinite, wholeType)];
  return candidates.find((type) => values.every((json) => suits(type, json))) ?? "string";
}

function suits(type: ColumnType, json: string): boolean {
  if (type === "double") return suitsDouble(json);
  // A double is too coarse for today's nanoseconds, so what it prints beyond the microseconds is mostly its rounding error.
  const isPrintedDouble = type === "timestamp" && isBareNumber(json) && json.includes(".") && isKeptAsDouble(json);
  return isPrintedDouble || holdsExactly(type, json);
}

/** A string of digits stays a string, because it may be a code such as 007. */
function timeTypesOf(name: string, values: readonly string[]): ColumnType[] {
  const numbers = values.filter((json) => digitsOf(unquote(json)) !== null);
  if (numbers.length === 0) return ["timestamp", "timestamp_ntz", "date"];
  const timeName = DURATION_NAME.test(name) ? null : TIME_NAME.exec(name);
  const isEpoch = timeName !== null && numbers.every((json) => json[0] !== '"' && parseEpoch(json, timeName[1]) !== null);
  return isEpoch && !numbers.every((json) => CALENDAR_DIGITS.test(json)) ? ["timestamp"] : [];
}

function numberTypesOf(values: readonly string[], hasNotFinite: boolean, wholeType: ColumnType): ColumnType[] {
  if (values.some((json) => digitsOf(json) === null)) return [];
  // An integer beyond 64 bits is an id, and becomes a string.
  if (!hasNotFinite && values.every((json) => /^-?\d+$/.test(json))) {
    return values.every((json) => holdsExactly("long", json)) ? [wholeType] : [];
  }
  return ["double", "long", DEFAULT_DECIMAL, decimalType(DECIMAL_PRECISION_MAX, scaleOf(values)) ?? "string"];
}
