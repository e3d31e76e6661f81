/**
 * Adapts the dialects of CSV to the parser, which knows one line ending, no padding, and no escaped backslash. The parser gets a masked
 * text of the same length, in which it finds the rows and cells. The values are then taken from those positions of the original. Pure.
 */

/** Half a surrogate pair, twice. Neither decoded text nor a delimiter has that. */
const MASKED_ESCAPE = "\ud800\ud800";

export interface CsvDialect {
  readonly delimiter: string;
  /** What precedes a quote inside a quoted cell. Null if cells are never quoted. */
  readonly escape: '"' | "\\" | null;
  /** Whether cells have spaces around them that are not part of the value, as in `a, b`. */
  readonly isPadded: boolean;
}

/** A row with its line ending, which is one character. */
interface MaskedRow {
  readonly raw: string;
  readonly masked: string;
  readonly maskedCells: readonly string[];
}

/** `text` must begin with a row. */
export function maskText(text: string, dialect: CsvDialect): string {
  let masked = text.replaceAll("\r", "\n");
  if (dialect.escape === "\\") masked = masked.replace(/\\["\\]/g, MASKED_ESCAPE);
  if (!dialect.isPadded) return masked;
  // A quote only opens a cell as its first character. Within a quoted cell, swapping it with the spaces does not move the cell's end.
  const paddedQuotes = new RegExp(String.raw`(^|\n|${RegExp.escape(dialect.delimiter)})([^\S\n]+)("+)`, "g");
  return masked.replace(paddedQuotes, "$1$3$2");
}

/** False if the parser's cells are the values already, as in most files. */
export function needsUnmasking(text: string, masked: string, dialect: CsvDialect): boolean {
  if (masked !== text || dialect.isPadded || dialect.escape === "\\") return true;
  // The parser accepts spaces after a closing quote.
  return new RegExp(String.raw`"[^\S\n]+(?:\n|${RegExp.escape(dialect.delimiter)})`).test(text);
}

/** Returns the values of the cells, or null if a quoted cell is malformed. */
export function unmaskCells({ raw, masked, maskedCells }: MaskedRow, dialect: CsvDialect): string[] | null {
  const { delimiter } = dialect;
  const cells: string[] = [];
  let start = 0;
  for (const maskedCell of maskedCells) {
    const isQuoted = dialect.escape !== null && masked[start] === '"';
    let end = start + maskedCell.length;
    if (isQuoted) {
      // The parser skips any spaces between the closing quote and the delimiter.
      const delimiterAt = masked.indexOf(delimiter, start + quotedLength(maskedCell));
      end = delimiterAt < 0 ? masked.length - 1 : delimiterAt;
    }
    const written = dialect.isPadded ? raw.slice(start, end).trim() : raw.slice(start, end);
    const cell = isQuoted ? unquote(written, dialect) : written;
    if (cell === null) return null;
    cells.push(cell);
    start = end + delimiter.length;
  }
  return cells;
}

/** Returns the length of a cell with quotes around it, and with those in it doubled. */
export function quotedLength(cell: string): number {
  let length = cell.length + 2;
  for (let at = cell.indexOf('"'); at >= 0; at = cell.indexOf('"', at + 1)) length += 1;
  return length;
}

function unquote(written: string, dialect: CsvDialect): string | null {
  if (!written.endsWith('"')) return null;
  const content = written.slice(1, -1);
  if (dialect.escape === '"') return content.replaceAll('""', '"');
  const cell = content.replace(/\\(.)/gs, "$1");
  // A backslash within the cell that escapes neither a quote nor a backslash shows that the file has another dialect.
  return cell.replace(/["\\]/g, "\\$&") === content ? cell : null;
}
