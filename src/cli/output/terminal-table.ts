/** A table for a person at a terminal, with one line for each row. Its rows may arrive slowly, and there may be any number of them. */
import type { Timer } from "../../lib/clock.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { escapeField } from "./escaped-bytes.ts";
import { printLines } from "./stream-lines.ts";

/** Rows are held back so that they line up, but only this many, and only for this long. */
const HELD_ROWS_MAX = 1000;
const HOLD_MS = 500;
const TERMINAL_WIDTH_DEFAULT = 120;
/** The line wraps rather than making a column narrower than this. */
const CUT_WIDTH_MIN = 16;
const GAP = "  ";
const ELLIPSIS = "…";

export interface TableColumn {
  readonly title: string;
  /** Its cells are cut to the width that the other columns leave. @default false */
  readonly mayBeCut?: boolean;
}

export function terminalWidthOf(self: ProgramProcess): number {
  return self.outputWidth?.() ?? TERMINAL_WIDTH_DEFAULT;
}

export class TerminalTable {
  /** Whether a cell has been cut. */
  hasCut = false;
  #heldRows: (readonly string[])[] = [];
  /** They never shrink, so later rows line up with earlier ones unless they need more room. */
  #wantedWidths: readonly number[];
  #hasHeader = false;
  #timer: Timer | null = null;
  #printing: Promise<void> = Promise.resolve();

  constructor(
    private readonly self: ProgramProcess,
    private readonly columns: readonly TableColumn[],
  ) {
    this.#wantedWidths = columns.map(({ title }) => title.length);
  }

  /** The cells may have any characters. */
  async add(cells: readonly string[]): Promise<void> {
    this.#heldRows.push(cells.map((cell) => toPlainLine(escapeField(cell))));
    if (this.#heldRows.length >= HELD_ROWS_MAX) return this.flush();
    // The next call reports a failure to print.
    this.#timer ??= this.self.clock.schedule(HOLD_MS, () => void this.flush().catch(() => undefined));
    await this.#printing;
  }

  /** Call it after the last row. A table without rows prints nothing. */
  flush(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = null;
    const rows = this.#heldRows;
    if (rows.length === 0) return this.#printing;
    this.#heldRows = [];
    if (!this.#hasHeader) rows.unshift(this.columns.map(({ title }) => title));
    this.#hasHeader = true;

    this.#wantedWidths = this.#wantedWidths.map((width, at) => Math.max(width, ...rows.map((row) => Bun.stringWidth(row[at] ?? ""))));
    const widths = this.#fittedWidths();
    const lines = rows.map((row) => {
      const cells = widths.map((width, at) => this.#fit(row[at] ?? "", width));
      return cells.join(GAP).trimEnd();
    });
    this.#printing = this.#printing.then(() => printLines(this.self, lines));
    return this.#printing;
  }

  /** The columns that may be cut share the rest of the line equally, and what one does not need goes to the others. */
  #fittedWidths(): number[] {
    const widths = [...this.#wantedWidths];
    const columns = this.columns.map(({ mayBeCut = false }, at) => ({ at, mayBeCut, wanted: widths[at] ?? 0 }));
    let room = terminalWidthOf(this.self) - GAP.length * (columns.length - 1);
    for (const { mayBeCut, wanted } of columns) if (!mayBeCut) room -= wanted;

    const narrowestFirst = columns.filter(({ mayBeCut }) => mayBeCut).sort((left, right) => left.wanted - right.wanted);
    for (const [index, { at, wanted }] of narrowestFirst.entries()) {
      const share = Math.floor(room / (narrowestFirst.length - index));
      const width = Math.min(wanted, Math.max(share, CUT_WIDTH_MIN));
      widths[at] = width;
      room -= width;
    }
    return widths;
  }

  #fit(cell: string, width: number): string {
    let text = cell;
    // A slice keeps a wide character that only starts within it, so a second, shorter one may be needed.
    for (let end = width - 1; Bun.stringWidth(text) > width; end--) {
      text = Bun.sliceAnsi(cell, 0, end) + ELLIPSIS;
      this.hasCut = true;
    }
    return text + " ".repeat(width - Bun.stringWidth(text));
  }
}
