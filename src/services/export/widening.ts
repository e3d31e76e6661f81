/**
 * Widens the columns with `autoWiden` when a number does not fit, before any reader can see a null in its place.
 *
 * The file that has met the number is discarded, and is encoded again once the column is wider. A table first gets the wider column in all
 * its rows, by a backfill. If that meets an earlier number which the wider type cannot hold, the column is widened again. This ends, because
 * each step leads to the right, and `string` holds every number as it is written:
 *
 * ```
 *  long ─▶ decimals of up to 9 places ─▶ double ─▶ decimals of more places ─▶ string
 * ```
 */
import {
  type ColumnType,
  DECIMAL_PRECISION_MAX,
  DEFAULT_DECIMAL,
  decimalDigitsOf,
  decimalType,
  isNumberType,
  type TypedColumn,
} from "../../domain/typed-column.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { FileColumn } from "./formats/column-extractor.ts";
import { columnsFlag } from "./formats/column-list.ts";
import { type ColumnMarks, digitCountIn, type Mark } from "./formats/column-marks.ts";

const DEFAULT_SCALE = decimalDigitsOf(DEFAULT_DECIMAL).scale;
/** Holds every `long`, and every double from 0.01 on. Going there in one step saves rewriting a table for each further digit. */
const FLOATING_POINT_SCALE = 18;

interface WideningDeps {
  readonly metadata: Pick<Metadata, "propose">;
  readonly log: Logger;
}

/** Returns true if a number did not fit one of the columns. It has then asked for a wider type. */
export async function widenColumns(
  { metadata, log }: WideningDeps,
  { scopeId, name }: { readonly scopeId: number; readonly name: string },
  columns: readonly FileColumn[],
  found: readonly ColumnMarks[],
): Promise<boolean> {
  const changes = columns.flatMap((column) => {
    const marks = found.flatMap((each) => (each.columnId === column.id ? each.marks : []));
    const type = column.autoWiden ? nextWiderType(column.type, marks) : null;
    return type === null ? [] : [{ column, type }];
  });
  if (changes.length === 0) return false;
  const requests = changes.map(({ column, type }) => ({ columnId: column.id, from: column.type, to: type }));
  if (!(await metadata.propose({ type: "widen_columns", scopeId, columns: requests }).outcome).applied) return true;
  for (const { column, type } of changes) {
    log.info("widening a typed column for a number that does not fit it", {
      stream: name,
      column: column.name,
      from: column.type,
      to: type,
    });
  }
  return true;
}

/** Returns null unless the marks show a number that did not fit a column of numbers. Any other column would spoil its good values as text. */
export function nextWiderType(type: ColumnType, marks: readonly Mark[]): ColumnType | null {
  const whole = digitCountIn(marks, "whole");
  if (whole === null || !isNumberType(type)) return null;
  const scale = Math.max(digitCountIn(marks, "scale") ?? 0, decimalDigitsOf(type).scale);
  if (type !== "double" && decimalDigitsOf(type).scale <= DEFAULT_SCALE) {
    // Other numbers come from floating point, and would outgrow any decimal.
    return scale <= DEFAULT_SCALE && whole + DEFAULT_SCALE <= DECIMAL_PRECISION_MAX ? DEFAULT_DECIMAL : "double";
  }
  const fitting = [FLOATING_POINT_SCALE, scale].find(
    (each) => each >= scale && each > DEFAULT_SCALE && whole + each <= DECIMAL_PRECISION_MAX,
  );
  const wider = fitting === undefined ? null : decimalType(DECIMAL_PRECISION_MAX, fitting);
  return wider === null || wider === type ? "string" : wider;
}

/** For the error of a backfill that keeps a table's new rows waiting. `column` has its narrow type. */
export function describeFailedWidening(name: string, column: TypedColumn, reason: string): string {
  const command = `pico topic set ${shellQuote(name)} ${columnsFlag(column)}`;
  return `new rows wait for a wider column ${column.name}; to export them with nulls in it instead, run ${command}. Its backfill failed: ${reason}`;
}
