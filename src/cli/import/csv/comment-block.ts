/**
 * Finds a block of `#` lines at the top of a CSV file that is longer than a title can be, as instruments and scientific archives write.
 * Detection starts below it, because its lines would outnumber the rows. Pure.
 */
import { utf8Decoder } from "../../../lib/bytes.ts";
import type { TextLine } from "../input/text-lines.ts";
import { findCommentedHeader } from "./commented-header.ts";
import { type CsvLayout, TITLE_LINES_MAX } from "./csv-layout.ts";
import type { CsvRow } from "./csv-rows.ts";
import { isComment, isLikeName } from "./single-column.ts";

const HASH = 0x23;
/** Unlike `#id` or `#17`, this does not start a column's name or a value. */
const PROSE_START = /^#(?:[\s#]|$)/;
/** Above a single column, detection needs this many comments to tell whether one of them may be the header. */
const COMMENTS_LEFT_COUNT = 2;

/** Counts the first lines that start with `#` or are empty. Returns 0 if the file has no others. */
export function countHashLines(lines: Iterable<TextLine>): number {
  let count = 0;
  for (const { bytes } of lines) {
    if (bytes.length > 0 && bytes[0] !== HASH) return count;
    count += 1;
  }
  return 0;
}

/**
 * Returns the number of lines to skip. `lines` are those that `countHashLines` has counted, and the layout is that of what follows them.
 * The block ends at a line that may belong to the table.
 */
export function countSkippedLines(lines: Iterable<TextLine>, { delimiter, width }: CsvLayout): number {
  let lineCount = 0;
  const comments: CsvRow[] = [];
  for (const { bytes } of lines) {
    const text = utf8Decoder.decode(bytes);
    const row = { line: lineCount + 1, cells: text.split(delimiter) };
    const mayBeRow = width > 1 ? row.cells.length === width : !isComment({ ...row, cells: [text] });
    if (text !== "" && mayBeRow && (!PROSE_START.test(text) || (width > 1 && text.startsWith(`#${delimiter}`)))) {
      // The header is this line, and so none of the comments.
      if (width > 1) return lineCount > TITLE_LINES_MAX ? lineCount : 0;
      break;
    }
    if (text !== "") comments.push(row);
    if (comments.length > TITLE_LINES_MAX) comments.shift();
    lineCount += 1;
  }
  if (lineCount <= TITLE_LINES_MAX) return 0;
  const firstLeft = width > 1 ? findCommentedHeader(comments, width) : findFirstLeft(comments);
  return firstLeft === undefined ? lineCount : firstLeft.line - 1;
}

/** Returns the first comment that stays above a single column. None does, unless the last one may name the column. */
function findFirstLeft(comments: readonly CsvRow[]): CsvRow | undefined {
  const last = comments.at(-1);
  const mayBeHeader = last !== undefined && isLikeName({ ...last, cells: [last.cells.join(",").replace(/^#+/, "")] });
  return mayBeHeader ? comments.at(-COMMENTS_LEFT_COUNT) : undefined;
}
