/** The Parquet types of the columns. */
import type { SchemaElement } from "hyparquet";
import { COLUMNS, type Column, exportedName } from "../../../domain/standard-columns.ts";
import { type ColumnKind, type ColumnType, decimalDigitsOf, kindOf } from "../../../domain/typed-column.ts";
import type { FileColumn } from "./column-extractor.ts";
import type { ValueType } from "./columns.ts";

type ElementType = Omit<SchemaElement, "name">;

const INTEGER: ElementType = { type: "INT64", repetition_type: "REQUIRED" };
/** In microseconds, because Iceberg's readers assume that unit when they filter. */
const TIME: ElementType = {
  ...INTEGER,
  converted_type: "TIMESTAMP_MICROS",
  logical_type: { type: "TIMESTAMP", isAdjustedToUTC: true, unit: "MICROS" },
};
const BINARY: ElementType = { type: "BYTE_ARRAY", repetition_type: "OPTIONAL" };
const TEXT: ElementType = { ...BINARY, converted_type: "UTF8", logical_type: { type: "STRING" } };
const VALUE_TYPES: Readonly<Record<ValueType, ElementType>> = {
  json: { ...BINARY, converted_type: "JSON", logical_type: { type: "JSON" } },
  text: TEXT,
  binary: BINARY,
};

const COLUMN_ELEMENTS: Readonly<Record<Exclude<ColumnKind, "decimal" | "json">, ElementType>> = {
  string: TEXT,
  long: { ...INTEGER, repetition_type: "OPTIONAL" },
  double: { type: "DOUBLE", repetition_type: "OPTIONAL" },
  boolean: { type: "BOOLEAN", repetition_type: "OPTIONAL" },
  timestamp: { ...TIME, repetition_type: "OPTIONAL" },
  timestamp_ntz: {
    ...TIME,
    repetition_type: "OPTIONAL",
    logical_type: { type: "TIMESTAMP", isAdjustedToUTC: false, unit: "MICROS" },
  },
  date: { type: "INT32", repetition_type: "OPTIONAL", converted_type: "DATE", logical_type: { type: "DATE" } },
};

/** Table formats such as Iceberg find a column by its field id, so an id is never changed or reused. */
export function schemaOf(
  valueType: ValueType,
  typed: readonly FileColumn[],
  jsonType: ValueType,
  prefixed: readonly string[] = [],
): SchemaElement[] {
  const nameOf = (column: Column): string => exportedName(column, prefixed);
  return [
    { name: "record", num_children: COLUMNS.length + typed.length },
    { name: nameOf("segment"), field_id: 1, ...INTEGER },
    { name: nameOf("seq"), field_id: 2, ...INTEGER },
    { name: nameOf("timestamp"), field_id: 3, ...TIME },
    { name: nameOf("key"), field_id: 4, ...TEXT },
    { name: nameOf("key_binary"), field_id: 5, ...BINARY },
    // A list, because a map would lose the order and repeated names.
    {
      name: nameOf("headers"),
      field_id: 6,
      repetition_type: "REQUIRED",
      num_children: 1,
      converted_type: "LIST",
      logical_type: { type: "LIST" },
    },
    { name: "list", repetition_type: "REPEATED", num_children: 1 },
    { name: "element", field_id: 13, repetition_type: "REQUIRED", num_children: 3 },
    { name: "name", field_id: 14, ...TEXT, repetition_type: "REQUIRED" },
    { name: "value", field_id: 15, ...TEXT },
    { name: "value_binary", field_id: 16, ...BINARY },
    { name: nameOf("value"), field_id: 7, ...VALUE_TYPES[valueType] },
    { name: nameOf("value_binary"), field_id: 8, ...BINARY },
    { name: nameOf("payload_key"), field_id: 9, ...TEXT },
    { name: nameOf("payload_size"), field_id: 10, ...INTEGER, repetition_type: "OPTIONAL" },
    { name: nameOf("payload_sha256"), field_id: 11, ...TEXT },
    { name: nameOf("event_time"), field_id: 12, ...TIME, repetition_type: "OPTIONAL" },
    ...typed.map(({ id, name, type }) => ({ name, field_id: id, ...elementOf(type, jsonType) })),
  ];
}

function elementOf(type: ColumnType, jsonType: ValueType): ElementType {
  const kind = kindOf(type);
  if (kind !== "decimal") return kind === "json" ? VALUE_TYPES[jsonType] : COLUMN_ELEMENTS[kind];
  const digits = decimalDigitsOf(type);
  // Iceberg prescribes the smallest type that holds the digits and a sign.
  const length = Math.ceil((digits.precision * Math.log2(10) + 1) / 8);
  const physical: ElementType =
    length > 8 ? { type: "FIXED_LEN_BYTE_ARRAY", type_length: length } : { type: length > 4 ? "INT64" : "INT32" };
  return { ...physical, ...digits, repetition_type: "OPTIONAL", converted_type: "DECIMAL", logical_type: { type: "DECIMAL", ...digits } };
}
