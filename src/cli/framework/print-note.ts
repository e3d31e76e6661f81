import type { ProgramProcess } from "./program-process.ts";
import { toPlainLine } from "./terminal-text.ts";

/** Writes one line to stderr, in the form of an error. */
export function printNote(self: ProgramProcess, text: string): void {
  self.errors.write(`pico: ${toPlainLine(text)}\n`);
}
