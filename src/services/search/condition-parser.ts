/** Parses a condition such as `.total > 100`. */
import { PicoError } from "../../lib/errors.ts";
import { quoteInput } from "../../wire/quote-input.ts";

const CONDITION = /^((?:\.[^\s.[\]=!<>~"]+|\."(?:[^"\\]|\\.)*"|\.?\[\d+\])+)\s*(==?|!=|[<>]=?|~)\s*(.*)$/s;
const PATH_STEP = /\.([^\s.[\]=!<>~"]+)|\.("(?:[^"\\]|\\.)*")|\[(\d+)\]/g;
/** What follows the operator in `.a === 1`, `.a = 'x'` or `.a = 1 and .b = 2`. Taken as a value, it would silently match nothing. */
const FOREIGN_SYNTAX = /^[=<>~']|^[^"]*(\s(and|or)\s|&&|\|\|)\s*\./i;

export interface Condition {
  /** Names of fields, and indexes in arrays. */
  readonly steps: readonly (string | number)[];
  readonly operator: string;
  /** Without its quotes. */
  readonly value: string;
  readonly isQuoted: boolean;
}

/** Throws `bad_request`. */
export function parseCondition(term: string): Condition {
  const invalid = (): never => {
    const expected = 'one path, one of = != < <= > >= ~, and one value, as in .customer.city = "Lyon"';
    throw new PicoError("bad_request", `invalid condition ${quoteInput(term)}: expected ${expected}`, { what: "where" });
  };
  const unquote = (text: string): string => {
    try {
      return text.startsWith('"') ? JSON.parse(text) : text;
    } catch {
      return invalid();
    }
  };
  const [, path = "", operator = "", operand = ""] = CONDITION.exec(term.trim()) ?? invalid();
  if (FOREIGN_SYNTAX.test(operand)) invalid();
  const steps = Array.from(path.matchAll(PATH_STEP), ([, name, quoted, index]) => name ?? (quoted ? unquote(quoted) : Number(index)));
  return { steps, operator, value: unquote(operand), isQuoted: operand.startsWith('"') };
}

/** Returns the condition that a text such as `id = 7` was probably meant to be, or null if it does not look like one. */
export function suggestCondition(text: string): string | null {
  const term = text.trim().replace(/^\$?\.?(?=[\p{L}_@])/u, ".");
  return CONDITION.test(term) ? term : null;
}
