/**
 * Finds the header of a CSV file with one column. A title has the same width as the rows there, and a blank line may be a row without a
 * value, so a line is skipped only with evidence. Pure.
 */
import type { CsvRow } from "./csv-rows.ts";
import { MISSING_CELL } from "./unit-row.ts";

/** A first line like this is more likely the header of a single column than a title. */
export const COLUMN_NAME = /^[a-z_]\w*$/;
const WORDS = /^\p{L}[\p{L}_ ]*$/u;
/** `#` and `#tag` are not comments, because they can be a column's name or value. */
const COMMENT = /^#(?![\p{L}\p{N}_]*$)/u;
const STARTS_AS_NUMBER = /^[-+]?\d/;

/** `rows` are the first that are not blank. A header starts on `lastLine` at the latest. */
export function findSingleHeader(rows: readonly CsvRow[], lastLine: number): CsvRow | undefined {
  const afterComments = rows.findIndex((row) => !isComment(row));
  // NumPy writes the header as a comment, directly above the numbers.
  if (afterComments < 0 || STARTS_AS_NUMBER.test(textOf(rows[afterComments]))) return rows[0];
  const rest = rows.slice(afterComments);
  const [first] = rest;
  if (first === undefined || first.line > lastLine) return rows[0];
  // Above text, too, a comment may be the header. The first value must not take its place.
  if (afterComments === 0 ? COLUMN_NAME.test(textOf(first)) : standsOut(first, rest.slice(1))) return first;

  const afterGap = rest.findIndex((row, at) => row.line > first.line + at);
  const [candidate, ...below] = afterGap < 0 ? [] : rest.slice(afterGap);
  return candidate !== undefined && candidate.line <= lastLine && standsOut(candidate, below) ? candidate : rows[0];
}

export function isComment(row: CsvRow): boolean {
  return COMMENT.test(textOf(row));
}

export function isLikeName(row: CsvRow): boolean {
  const text = textOf(row);
  return !MISSING_CELL.test(text) && (COLUMN_NAME.test(text) || WORDS.test(text));
}

/** Whether the row has the form of a name, and none of the rows below it has that form. */
function standsOut(row: CsvRow, below: readonly CsvRow[]): boolean {
  if (MISSING_CELL.test(textOf(row))) return false;
  const values = below.map(textOf).filter((text) => !MISSING_CELL.test(text));
  return values.length > 1 && [COLUMN_NAME, WORDS].some((form) => form.test(textOf(row)) && !values.some((text) => form.test(text)));
}

function textOf(row: CsvRow | undefined): string {
  return row?.cells.join(",").trim() ?? "";
}
