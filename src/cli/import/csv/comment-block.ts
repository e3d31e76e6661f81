/**
 * Finds a block of `#` lines at the top of a CSV file that is longer than a title can be, as instruments and scientific archives write.
 * Detection starts below it, because its lines would outnumber the rows. Pure.
 */
import { utf8Decoder } from "../../../lib/bytes.ts";
import type { TextLine } from "../input/text-lines.ts";
import type { CsvLayout } from "./csv-layout.ts";
import { isComment } from "./single-column.ts";

const HASH = 0x23;
/** Unlike `#id` or `#17`, this does not start a column's name or a value. */
const PROSE_START = /^#(?:[\s#]|$)/;

export interface CommentBlock {
  readonly lineCount: number;
  /** Whether all its lines have as many cells as the table's rows. */
  readonly fitsTable: boolean;
}

/** Counts the first lines that start with `#` or are empty. Returns 0 if the file has no others. */
export function countHashLines(lines: Iterable<TextLine>): number {
  let count = 0;
  for (const { bytes } of lines) {
    if (bytes.length > 0 && bytes[0] !== HASH) return count;
    count += 1;
  }
  return 0;
}

/** `lines` are those that `countHashLines` has counted, and `table` is what follows them. The block ends at a line that may belong to that. */
export function findCommentBlock(lines: Iterable<TextLine>, { delimiter, width }: CsvLayout): CommentBlock {
  let lineCount = 0;
  let fitsTable = true;
  for (const { bytes } of lines) {
    const text = utf8Decoder.decode(bytes);
    const hasWidth = text.split(delimiter).length === width;
    const mayBeRow = width > 1 ? hasWidth : !isComment({ line: lineCount + 1, cells: [text] });
    if (text !== "" && mayBeRow && (!PROSE_START.test(text) || (width > 1 && text.startsWith(`#${delimiter}`)))) break;
    fitsTable &&= hasWidth || text === "";
    lineCount += 1;
  }
  return { lineCount, fitsTable };
}
