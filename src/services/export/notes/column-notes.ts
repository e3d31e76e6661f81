/**
 * Says what typed columns have lost or guessed. The flush, the log and the dashboard all show these notes. Pure.
 *
 * People run a printed command without weighing it, and one stray value is enough to print it. So a note has a command only if the new
 * type holds every value of the current one unchanged.
 */

import { exportedName } from "../../../domain/standard-columns.ts";
import {
  type ColumnType,
  DECIMAL_PRECISION_MAX,
  DEFAULT_DECIMAL,
  decimalDigitsOf,
  decimalType,
  holdsEveryNumber,
  isNumberType,
  type TypedColumn,
} from "../../../domain/typed-column.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import type { ColumnNote, Remedy } from "../../../wire/files-status.ts";
import { EPOCH_UNITS } from "../../../wire/time-parser.ts";
import { columnsFlag, unusedColumnName } from "../formats/column-list.ts";
import { digitCountIn, type Mark, type TimeUnit } from "../formats/column-marks.ts";

export interface ExportedColumns {
  /** Of the stream or topic. */
  readonly name: string;
  readonly isTable: boolean;
  /** A deleted stream gets no command, because its name may belong to a new one. */
  readonly isDeleted: boolean;
  readonly columns: readonly TypedColumn[];
  /** The standard columns that have the prefix. */
  readonly prefixed: readonly string[];
}

const UNIT_NAMES: Readonly<Record<TimeUnit, string>> = { s: "seconds", ms: "milliseconds", us: "microseconds", ns: "nanoseconds" };
const MISFIT_NAMES: readonly (readonly [Mark, string])[] = [
  ["text", "strings"],
  ["nested", "objects or arrays"],
  ["other", "other values"],
  ["quoted", 'numbers in strings, of which "1.000" could mean one or a thousand'],
];
/** For each of the two types of timestamps, the times that it rejects, and the type that holds those. */
const OTHER_TIMES: Readonly<Partial<Record<ColumnType, { readonly description: string; readonly type: ColumnType }>>> = {
  timestamp: { description: "times without a zone", type: "timestamp_ntz" },
  timestamp_ntz: { description: "times with a zone", type: "timestamp" },
};

export function bodiesNote(exported: ExportedColumns): ColumnNote {
  const message = `all typed columns are null for bodies that could not be read as JSON objects; ${describeKeptBodies(exported)}`;
  return { column: null, kind: "bodies", message, remedies: [] };
}

export function payloadsNote({ prefixed }: ExportedColumns): ColumnNote {
  const key = exportedName("payload_key", prefixed);
  const message = `all typed columns are null for records that refer to a payload, because their rows have only its ${key}, and not its content`;
  return { column: null, kind: "bodies", message, remedies: [] };
}

/** Returns null if the marks show no misfit of the column's own, or if the user has added the remedy as a second column. */
export function misfitNote(exported: ExportedColumns, column: TypedColumn, marks: readonly Mark[]): ColumnNote | null {
  const misfits = MISFIT_NAMES.filter(([mark]) => marks.includes(mark)).map(([, name]) => name);
  if (digitCountIn(marks, "whole") !== null) misfits.unshift("numbers");
  if (misfits.length === 0) return null;
  const type = widerType(column.type, marks);
  if (type !== null && hasSecondColumn(exported, column, type)) return null;
  const advice = marks.includes("text") ? adviseOnOtherTimes(exported, column) : "";
  const message = `${describeNulls(column)} (${misfits.join(" and ")}); ${describeKeptBodies(exported)}${advice}`;
  const remedies = type === null || exported.isDeleted ? [] : remediesFor(exported, column, type);
  return { column: column.name, kind: "misfits", message, remedies };
}

/** For misfits that a release up to 0.8.0 has counted, which left no marks. */
export function unmarkedMisfitNote(exported: ExportedColumns, column: TypedColumn): ColumnNote {
  const remedy = {
    purpose: "to rewrite all rows with the same types, and learn what did not fit",
    command: setCommand(exported.name, "--backfill"),
  };
  const message = `${describeNulls(column)}; ${describeKeptBodies(exported)}`;
  return { column: column.name, kind: "misfits", message, remedies: exported.isTable ? [remedy] : [] };
}

/** Returns null unless the column has read a number as a time. */
export function timeUnitNote(column: TypedColumn, marks: readonly Mark[]): ColumnNote | null {
  const units = EPOCH_UNITS.filter(({ name }) => marks.includes(`unit-${name}`)).map(({ name }) => UNIT_NAMES[name]);
  if (units.length === 0) return null;
  const message = `the column ${column.name} (${column.type}) reads numbers as ${units.join(" or ")} since 1970`;
  return { column: column.name, kind: "timeUnit", message, remedies: [] };
}

/** For a column of numbers that has been widened to `string`. */
export function textNote({ name }: TypedColumn): ColumnNote {
  const message = `the column ${name} has become a string, because no type of numbers holds all its values; cast it to sum or compare them`;
  return { column: name, kind: "text", message, remedies: [] };
}

/** For a column that is null in every row of a table, as it is if its field is mistyped. */
export function emptyNote({ name, type, path }: TypedColumn): ColumnNote {
  const message = `the column ${name} (${type}) is null in every row; check that the bodies have the field ${JSON.stringify(path)}`;
  return { column: name, kind: "empty", message, remedies: [] };
}

function describeKeptBodies({ prefixed }: ExportedColumns): string {
  return `their rows still have the whole body, in the column ${exportedName("value", prefixed)}`;
}

function describeNulls({ name, type }: TypedColumn): string {
  return `the column ${name} (${type}) is null for values that did not fit it`;
}

/** Returns the end of a message, or "". It is not a command, because the marks do not say whether the strings that did not fit are times. */
function adviseOnOtherTimes(exported: ExportedColumns, column: TypedColumn): string {
  const other = OTHER_TIMES[column.type];
  if (other === undefined || exported.isDeleted || hasSecondColumn(exported, column, other.type)) return "";
  const second = { ...column, name: unusedColumnName(column.name, exported.columns), type: other.type };
  return `; for ${other.description}, add a second column with ${columnsFlag(second)}`;
}

/**
 * Returns a decimal that holds every value of the type and the numbers that did not fit, or null if there is none. A decimal would also
 * take the numbers in strings, and so turn a counted null into a value that may be wrong.
 */
function widerType(type: ColumnType, marks: readonly Mark[]): ColumnType | null {
  const whole = digitCountIn(marks, "whole");
  if (whole === null || !isNumberType(type) || marks.includes("quoted")) return null;
  const scale = Math.max(digitCountIn(marks, "scale") ?? 0, decimalDigitsOf(type).scale);
  const holdsAll = (wider: ColumnType | null): boolean => {
    if (wider === null || !holdsEveryNumber(wider, type)) return false;
    const room = decimalDigitsOf(wider);
    return scale <= room.scale && whole <= room.precision - room.scale;
  };
  return ([DEFAULT_DECIMAL, decimalType(DECIMAL_PRECISION_MAX, scale)] as const).find(holdsAll) ?? null;
}

function hasSecondColumn({ columns }: ExportedColumns, { path }: TypedColumn, type: ColumnType): boolean {
  return columns.some((other) => other.path === path && other.type === type);
}

function remediesFor({ name, isTable, columns }: ExportedColumns, column: TypedColumn, type: ColumnType): Remedy[] {
  const change = `${columnsFlag({ ...column, type })} --backfill`;
  if (isTable) return [{ purpose: `to widen it to ${type} for the numbers, in all rows`, command: setCommand(name, change) }];
  const second = { ...column, name: unusedColumnName(column.name, columns), type };
  return [
    {
      purpose: `to add the wider column ${second.name} for the numbers, in new files only`,
      command: setCommand(name, columnsFlag(second)),
    },
    {
      purpose:
        "to stop writing plain files, so that queries of them get no more rows, and export the retained records again as a table " +
        `in another directory, with the column widened to ${type}`,
      command: setCommand(name, `--files iceberg ${change}`),
    },
  ];
}

function setCommand(name: string, flags: string): string {
  return `pico topic set ${shellQuote(name)} ${flags}`;
}
