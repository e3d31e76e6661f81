/**
 * Finds a detected header that is as likely to be a title. Such a file is refused, because a guess would name every field wrongly, and
 * importing it again with the right header would repeat its rows. Pure.
 */
import type { CsvLayout } from "./csv-layout.ts";
import type { CsvRow } from "./csv-rows.ts";
import { COLUMN_NAME, isComment, isLikeName } from "./single-column.ts";
import { findFirstRowMisfit } from "./unit-row.ts";

/** Returns the row that could be the header instead, or null. `rows` are the first below the header. */
export function findRivalHeader(header: CsvRow, rows: readonly CsvRow[]): CsvRow | null {
  const [first] = rows;
  if (first === undefined) return null;
  if (header.cells.length > 1) return namesOnlyGroups(header, first) && findFirstRowMisfit(rows) !== null ? first : null;

  const name = header.cells[0]?.trim() ?? "";
  // Windows PowerShell writes the type of its objects above the header.
  if (name.startsWith("#TYPE ") || (isComment(header) && isComment(first))) return rows.find((row) => !isComment(row)) ?? null;
  const isAboveGap = first.line > header.line + name.split("\n").length;
  return isAboveGap && !COLUMN_NAME.test(name) && isLikeName(first) ? first : null;
}

/** Whether the title could be the header of one column with cells such as `Lee, Ann`. Excel quotes only those with its own delimiter. */
export function mayHaveOneColumn({ titles, delimiter, isPadded }: CsvLayout, header: CsvRow, rows: readonly CsvRow[]): boolean {
  const title = titles.at(-1);
  if (title?.cells.length !== 1 || isComment(title) || header.cells.length === 1 || delimiter === "\t") return false;
  return isPadded || (header.line === title.line + 1 && findFirstRowMisfit([header, ...rows]) === null);
}

/** A spreadsheet saves a cell that spans several columns as one name and empty cells. An index, in the first column, often has no name. */
function namesOnlyGroups(header: CsvRow, first: CsvRow): boolean {
  return header.cells.some((name, at) => at > 0 && name.trim() === "" && (first.cells[at]?.trim() ?? "") !== "");
}
