/** The commands for typed columns and Iceberg tables. A scope is a plain stream or a whole topic. */
import { type ColumnKind, type ColumnType, decimalDigitsOf, kindOf } from "../../domain/typed-column.ts";
import type { CommandDefinitions, CommandIn } from "./definition.ts";
import { type Codec, enumeration, flag, list, optional, struct, text, type ValueOf, varint } from "./field-format.ts";

const columnKind = enumeration<ColumnKind>("column type", {
  string: 1,
  long: 2,
  double: 3,
  boolean: 4,
  timestamp: 5,
  json: 6,
  decimal: 7,
  date: 8,
  timestamp_ntz: 9,
});

/** A decimal's code is followed by its u8 precision and its u8 scale. */
const columnType: Codec<ColumnType> = {
  write(writer, type) {
    const { precision, scale } = decimalDigitsOf(type);
    columnKind.write(writer, kindOf(type));
    if (precision > 0) writer.bytes(Uint8Array.of(precision, scale));
  },
  read(reader) {
    const kind = columnKind.read(reader);
    return kind === "decimal" ? `decimal(${reader.u8()},${reader.u8()})` : kind;
  },
};

export const COLUMN_FIELDS = { name: text, type: columnType, path: text };

/** How many values of a file did not fit a column. */
const Misfits = struct({ columnId: varint, count: varint });
export type Misfits = ValueOf<typeof Misfits>;

/** The rows that one version of a table has rewritten for a backfill. */
const FilledRows = struct({ backfillId: varint, recordCount: varint, misfits: list(Misfits) });
export type FilledRows = ValueOf<typeof FilledRows>;

const COMMIT_FIELDS = { scopeId: varint, tableId: varint, version: varint, schemaId: varint, lastKey: optional(text) };

export const TABLE_COMMANDS = {
  /** Replaces the list. A column keeps its id for as long as its name is in the list. */
  set_columns: { number: 151, since: 9, fields: { scopeId: varint, columns: list(struct(COLUMN_FIELDS)) } },
  /** Like `finish_file`, for a stream that has typed columns or a table. A table's file then waits for a commit. */
  finish_typed_file: {
    number: 152,
    since: 9,
    fields: { streamId: varint, to: varint, flushedIndex: varint, isTable: flag, misfits: list(Misfits) },
  },
  /** Points the table to its next metadata file, which has the waiting files up to `lastKey`. */
  commit_table: { number: 153, since: 9, fields: COMMIT_FIELDS },
  /** Makes the waiting files due. */
  flush_table: { number: 154, since: 9, fields: { scopeId: varint } },
  /** Lets every node show why commits are failing, or with null that they no longer are. */
  fail_table: { number: 155, since: 9, fields: { scopeId: varint, reason: optional(text) } },
  /** Forgets a table whose directory is gone, so that the export starts another. The export must be off. */
  forget_table: { number: 156, since: 9, fields: { scopeId: varint, tableId: varint } },
  /** Like `set_columns`, but a column with another type or field gets a new id, and the table's files are then rewritten. */
  start_backfill: { number: 171, since: 10, fields: { scopeId: varint, columns: list(struct(COLUMN_FIELDS)) } },
  /** Notes how many rows of a version are still to be rewritten. */
  count_backfill: {
    number: 172,
    since: 10,
    fields: { scopeId: varint, backfillId: varint, version: varint, remainingRecords: varint },
  },
  /** Like `commit_table`, for a version that a backfill has made. */
  commit_backfill: { number: 173, since: 10, fields: { ...COMMIT_FIELDS, filled: FilledRows } },
  /** Lets every node show why the backfill is waiting. */
  fail_backfill: { number: 174, since: 10, fields: { scopeId: varint, backfillId: varint, reason: text } },
  /** Like `set_columns` or `start_backfill`, for a list in which a column has `autoWiden`. */
  set_widening_columns: {
    number: 180,
    since: 17,
    fields: { scopeId: varint, columns: list(struct({ ...COLUMN_FIELDS, autoWiden: flag })), isBackfill: flag },
  },
  /** Gives columns with `autoWiden` wider types: at once for plain files, and at the end of a backfill for a table. */
  widen_columns: {
    number: 181,
    since: 17,
    fields: { scopeId: varint, columns: list(struct({ columnId: varint, from: columnType, to: columnType })) },
  },
  /** Precedes the encoding of the first Parquet file, plain or of a table. */
  freeze_column_names: { number: 182, since: 17, fields: { scopeId: varint } },
  /** Drops the pending columns and turns `autoWiden` off, so that a final export need not wait for a backfill that fails. */
  stop_widening: { number: 183, since: 17, fields: { scopeId: varint } },
  /** Freezes the standard names as earlier files in the directory have them. `columnNames` are for the typed columns of `schemaId`, in order. */
  adopt_column_names: {
    number: 184,
    since: 17,
    fields: { scopeId: varint, schemaId: varint, prefixed: list(text), columnNames: list(text) },
  },
  /**
   * Turns the export to the table off, forgets the table, and posts the notice with which its `directory` is deleted. The scope is null for
   * a table that the view no longer has. `noticeId` must be a stream id that the proposer has reserved.
   */
  drop_table: { number: 185, since: 18, fields: { scopeId: optional(varint), tableId: varint, directory: text, noticeId: varint } },
  /**
   * Like `set_columns`. If the table may have rows, a backfill then fills the columns with these names, and keeps the values of the others.
   * A running backfill starts again, even without any names.
   */
  fill_columns: {
    number: 186,
    since: 18,
    fields: { scopeId: varint, columns: list(struct({ ...COLUMN_FIELDS, autoWiden: flag })), filledNames: list(text) },
  },
} satisfies CommandDefinitions;

export type TableCommand = CommandIn<typeof TABLE_COMMANDS>;
