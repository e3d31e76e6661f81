/**
 * Widens the columns with `autoWiden` when a number does not fit, before any reader can see a null in its place.
 *
 * The file that has met the number is discarded, and is encoded again once the column is wider. A table first gets the wider column in all
 * its rows, by a backfill. If that meets an earlier number which the wider type cannot hold, the column is widened again. Each step leads
 * away from `long` and towards `string`, which holds every number as it is written, so this ends.
 */
import { type ColumnType, DECIMAL_PRECISION_MAX, DEFAULT_DECIMAL, decimalDigitsOf, decimalType } from "../../domain/typed-column.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { FileColumn } from "./formats/column-extractor.ts";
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
  const requests = changes.map(({ column, type }) => ({ columnId: column.id, type }));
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

/** Returns null unless the marks show a number that did not fit. */
export function nextWiderType(type: ColumnType, marks: readonly Mark[]): ColumnType | null {
  const whole = digitCountIn(marks, "whole");
  if (whole === null) return null;
  const scale = Math.max(digitCountIn(marks, "scale") ?? 0, decimalDigitsOf(type).scale);
  // Such numbers come from floating point, and would outgrow any decimal.
  if (type === "long" && (scale > DEFAULT_SCALE || whole > DECIMAL_PRECISION_MAX)) return "double";
  const fitting = [DEFAULT_SCALE, FLOATING_POINT_SCALE, scale].find((each) => each >= scale && whole + each <= DECIMAL_PRECISION_MAX);
  const wider = fitting === undefined ? null : decimalType(DECIMAL_PRECISION_MAX, fitting);
  return wider === null || wider === type ? "string" : wider;
}
