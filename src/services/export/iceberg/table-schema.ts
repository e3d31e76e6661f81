/** The schema and the partitioning of a table, as Iceberg writes them in JSON. The field ids are those of the Parquet files. */
import { type Column, exportedName, prefixedAmong } from "../../../domain/standard-columns.ts";
import type { ColumnType } from "../../../domain/typed-column.ts";
import { type ColumnSet, FIRST_COLUMN_ID, type FormerColumns } from "../../../metadata/state/table-export.ts";

export interface TableSchema {
  readonly type: "struct";
  readonly "schema-id": number;
  readonly fields: readonly SchemaField[];
}

interface SchemaField<Name extends string = string> {
  readonly id: number;
  readonly name: Name;
  readonly required: boolean;
  readonly type: unknown;
}

/** What a schema follows from. */
export interface TableColumns extends ColumnSet {
  /** The standard columns that have the prefix. @default none */
  readonly prefixed?: readonly string[];
  /** Some rows still wait for a backfill, so a column that the table lacks must wait too (`published-columns.ts`). @default false */
  readonly isFilling?: boolean;
  /** The table goes on showing these while the columns that replace them wait. @default none */
  readonly replaced?: FormerColumns;
}

export const DAY_FIELD = { "source-id": 3, "field-id": 1000, name: "timestamp_day", transform: "day" } as const;

/** The types that have another name in Iceberg. */
const TYPES: Readonly<Partial<Record<ColumnType, string>>> = { timestamp: "timestamptz", timestamp_ntz: "timestamp", json: "string" };

const required = <Name extends string>(id: number, name: Name, type: unknown): SchemaField<Name> => ({ id, name, required: true, type });
const optional = <Name extends string>(id: number, name: Name, type: unknown): SchemaField<Name> => ({ id, name, required: false, type });

const HEADER = {
  type: "struct",
  fields: [required(14, "name", "string"), optional(15, "value", "string"), optional(16, "value_binary", "binary")],
};
const COMMON_FIELDS: readonly SchemaField<Column>[] = [
  required(1, "segment", "long"),
  required(2, "seq", "long"),
  required(3, "timestamp", "timestamptz"),
  optional(4, "key", "string"),
  optional(5, "key_binary", "binary"),
  required(6, "headers", { type: "list", "element-id": 13, "element-required": true, element: HEADER }),
  optional(7, "value", "string"),
  optional(8, "value_binary", "binary"),
  optional(9, "payload_key", "string"),
  optional(10, "payload_size", "long"),
  optional(11, "payload_sha256", "string"),
  optional(12, "event_time", "timestamptz"),
];

/** Returns columns for which `tableSchemaOf` gives this schema again. A schema has neither their paths, nor which strings are JSON. */
export function columnsOfSchema({ fields }: TableSchema): Pick<TableColumns, "list" | "prefixed"> {
  const { standard = [], typed = [] } = Object.groupBy(fields, ({ id }) => (id < FIRST_COLUMN_ID ? "standard" : "typed"));
  const list = typed.map(({ id, name, type }) => {
    const own = Object.entries(TYPES).find(([, icebergType]) => icebergType === type)?.[0] ?? String(type).replace(", ", ",");
    return { id, name, path: name, type: own as ColumnType, misfitCount: 0 };
  });
  return { list, prefixed: prefixedAmong(standard.map(({ name }) => name)) };
}

export function tableSchemaOf({ schemaId, list, prefixed = [] }: TableColumns): TableSchema {
  const standard = COMMON_FIELDS.map((field) => ({ ...field, name: exportedName(field.name, prefixed) }));
  const typed = list.map(({ id, name, type }) => optional(id, name, TYPES[type] ?? type.replace(",", ", ")));
  return { type: "struct", "schema-id": schemaId, fields: [...standard, ...typed] };
}
