/** The parser gets lines that all end with a line feed. This gives a quoted cell on several lines the line breaks that it has in the file. */
import type { TextLine } from "../input/text-lines.ts";
import type { CsvRow } from "./csv-rows.ts";

export class LineBreaks {
  /** Those before the lines from `#firstLine` on. The parser reads ahead of the rows that it has given. */
  #breaks: string[] = [];
  #firstLine: number;

  constructor(firstLine: number) {
    this.#firstLine = firstLine;
  }

  /** Passes on the lines, which start at `firstLine`. */
  *record(lines: Iterable<TextLine>): Generator<Uint8Array, void, undefined> {
    for (const { bytes, breakBefore } of lines) {
      this.#breaks.push(breakBefore);
      yield bytes;
    }
  }

  /** Returns the same object if the row has no other breaks than line feeds. Call it for the rows in their order. */
  restore(row: CsvRow): CsvRow {
    const { line, cells, raw = "" } = row;
    // Dropping the past lines only once they are the majority keeps this linear.
    if (2 * (line - this.#firstLine) > this.#breaks.length) {
      this.#breaks = this.#breaks.slice(line - this.#firstLine);
      this.#firstLine = line;
    }
    if (raw.indexOf("\n") >= raw.length - 1) return row;
    const restoredRaw = raw.slice(0, -1).replace(/\n/g, this.#breaksAfter(line)) + raw.slice(-1);
    if (restoredRaw === raw) return row;
    const nextBreak = this.#breaksAfter(line);
    return { line, cells: cells.map((cell) => cell.replace(/\n/g, nextBreak)), raw: restoredRaw };
  }

  /** Returns a function that gives the next break with each call. */
  #breaksAfter(line: number): () => string {
    let index = line - this.#firstLine;
    return () => this.#breaks[++index] ?? "\n";
  }
}
