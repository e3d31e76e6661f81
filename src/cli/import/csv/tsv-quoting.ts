/**
 * Decides whether the quotes in a TSV file enclose cells. A spreadsheet quotes as in CSV, while a database writes `"Blue" live` and
 * `7"` as they are. Read the wrong way, a quote at the start of one cell swallows all rows up to a quote at the end of another.
 */
import { utf8Decoder } from "../../../lib/bytes.ts";
import { formatCount } from "../../../lib/format-count.ts";
import { InvalidFile } from "../input/invalid-file.ts";
import type { FileRow } from "../input/reader.ts";

const QUOTE = 0x22;
const FLAGS = "--quoting none if quotes are text, as databases write them, or --quoting double if they enclose cells, as in spreadsheets";

export interface TsvFile {
  readonly lines: Iterable<Uint8Array>;
  /** The line of the header, or of the first row if there is none. */
  readonly firstLine: number;
  readonly hasHeader: boolean;
  readWithQuotes(): Iterable<FileRow>;
  readWithoutQuotes(): Iterable<FileRow>;
  note(text: string): void;
}

interface Quotes {
  /** The first line with a cell that starts with a quote. */
  readonly openingLine: number | null;
  /** Whether a cell is quoted because of the quotes in it, as `"a ""b"""` is. */
  readonly isAnyEscaped: boolean;
  /** Whether a cell has a quote but does not start with one. A program that quotes cells would have quoted that one. */
  readonly isAnyBare: boolean;
}

/** Returns whether cells are quoted. Throws `InvalidFile` if the file can be read either way, and neither is more likely. */
export function detectQuoting(file: TsvFile): boolean {
  const { openingLine, isAnyEscaped, isAnyBare } = findQuotes(file);
  if (openingLine === null || (file.hasHeader && openingLine === file.firstLine)) return true;
  const withoutQuotes = countRows(file.readWithoutQuotes());
  if (withoutQuotes === null) return true;
  const withQuotes = countRows(file.readWithQuotes());
  const found = `line ${openingLine} has a cell that starts with a quote`;
  if (withQuotes === null) {
    if (isAnyEscaped) throw new InvalidFile(`${found}, but only some cells of the file are quoted correctly; pass ${FLAGS}`);
    file.note(`${found}. All quotes were kept as text, because some enclose no cell; --quoting overrides this`);
    return false;
  }
  if (withQuotes !== withoutQuotes) {
    throw new InvalidFile(`${found}, so the file has either ${withQuotes} or ${formatCount(withoutQuotes, "row")}; pass ${FLAGS}`);
  }
  if (isAnyEscaped) return true;
  if (isAnyBare) throw new InvalidFile(`${found}, but other cells have quotes as text; pass ${FLAGS}`);
  file.note(`${found}. The quotes around cells were removed; if they are text, as a database writes them, pass --quoting none`);
  return true;
}

function findQuotes({ lines, firstLine }: TsvFile): Quotes {
  const quotes = { openingLine: null as number | null, isAnyEscaped: false, isAnyBare: false };
  let number = 0;
  for (const line of lines) {
    number += 1;
    if (number < firstLine || !line.includes(QUOTE)) continue;
    for (const cell of utf8Decoder.decode(line).split("\t")) {
      if (cell.startsWith('"')) {
        quotes.openingLine ??= number;
        quotes.isAnyEscaped ||= cell.endsWith('"') && cell.slice(1, -1).includes('""');
      } else {
        quotes.isAnyBare ||= cell.includes('"');
      }
    }
  }
  return quotes;
}

/** Returns null if the file cannot be read this way. */
function countRows(rows: Iterable<FileRow>): number | null {
  try {
    return Iterator.from(rows).reduce((count) => count + 1, 0);
  } catch (error) {
    if (error instanceof InvalidFile) return null;
    throw error;
  }
}
