/** The commands for typed columns and Iceberg tables. A scope is a plain stream or a whole topic. */
import type { ColumnType } from "../../lib/typed-column.ts";
import type { CommandDefinitions, CommandIn } from "./definition.ts";
import { enumeration, flag, list, optional, struct, text, type ValueOf, varint } from "./field-format.ts";

export const COLUMN_FIELDS = {
  name: text,
  type: enumeration<ColumnType>("column type", { string: 1, long: 2, double: 3, boolean: 4, timestamp: 5, json: 6 }),
  path: text,
};

/** How many values of a file did not fit a column. */
const Misfits = struct({ columnId: varint, count: varint });
export type Misfits = ValueOf<typeof Misfits>;

export const TABLE_COMMANDS = {
  /** Replaces the list. A column keeps its id for as long as its name is in the list. */
  set_columns: { number: 151, feature: "tables", fields: { scopeId: varint, columns: list(struct(COLUMN_FIELDS)) } },
  /** Like `finish_file`, for a stream that has typed columns or a table. A table's file then waits for a commit. */
  finish_typed_file: {
    number: 152,
    feature: "tables",
    fields: { streamId: varint, to: varint, flushedIndex: varint, isTable: flag, misfits: list(Misfits) },
  },
  /** Points the table to its next metadata file, which has the waiting files up to `lastKey`. */
  commit_table: {
    number: 153,
    feature: "tables",
    fields: { scopeId: varint, tableId: varint, version: varint, schemaId: varint, lastKey: optional(text) },
  },
  /** Makes the waiting files due. */
  flush_table: { number: 154, feature: "tables", fields: { scopeId: varint } },
  /** Lets every node show why commits are failing, or with null that they no longer are. */
  fail_table: { number: 155, feature: "tables", fields: { scopeId: varint, reason: optional(text) } },
  /** Forgets a table whose directory is gone, so that the export starts another. The export must be off. */
  forget_table: { number: 156, feature: "tables", fields: { scopeId: varint, tableId: varint } },
} satisfies CommandDefinitions;

export type TableCommand = CommandIn<typeof TABLE_COMMANDS>;
