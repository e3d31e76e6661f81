/** Finds a header that is written as a comment, as by NumPy's `savetxt`. If it were skipped, the first row would take its place. Pure. */
import type { CsvRow } from "./csv-rows.ts";

const TEXT = /[\p{L}\p{N}]/u;
const STARTS_AS_NUMBER = /^[-+]?\d/;
const NAME_WORDS_MAX = 2;

/** `above` are the rows above a table of `width` columns. Only the last one that has text can be its header. */
export function findCommentedHeader(above: readonly CsvRow[], width: number): CsvRow | undefined {
  const last = above.findLast(({ cells }) => cells.some((cell) => TEXT.test(cell)));
  if (width < 2 || last?.cells.length !== width || last.cells[0]?.startsWith("#") !== true) return undefined;
  const names = last.cells.map((cell) => cell.replace(/^#+/, "").trim());
  if (names.some((name) => name === "" || STARTS_AS_NUMBER.test(name))) return undefined;
  const isSentence = last.cells.some((cell) => cell.startsWith(" ")) && names.some((name) => name.split(/\s+/).length > NAME_WORDS_MAX);
  return isSentence ? undefined : last;
}
