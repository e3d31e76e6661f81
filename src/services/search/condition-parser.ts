/**
 * Parses conditions such as `.total > 100 and .paid = true`. A value needs no quotes, so the syntax of other languages would pass for
 * one and match nothing. It is rejected instead, with what to type.
 */
import { PicoError } from "../../lib/errors.ts";
import { quoteInput } from "../../wire/quote-input.ts";
import type { PathStep } from "../values/field-finder.ts";

export type Operator = "=" | "!=" | "<" | "<=" | ">" | ">=" | "~";

export interface Condition {
  readonly steps: readonly PathStep[];
  readonly operator: Operator;
  /** Without its quotes. */
  readonly value: string;
  readonly isQuoted: boolean;
}

const CONDITION = /^((?:\.[^\s.[\]=!<>~"]+|\."(?:[^"\\]|\\.)*"|\.?\[\d+\])+)\s*(==?|!=|[<>]=?|~)\s*(.*)$/s;
const PATH_STEP = /\.([^\s.[\]=!<>~"]+)|\.("(?:[^"\\]|\\.)*")|\[(\d+)\]/g;
/** The `and` before the next condition. Quoted text is matched too, so that an `and` in it is passed over. */
const QUOTED_OR_AND = /(?<=[.=<>~]\s*)"(?:[^"\\]|\\.)*"|(\sand\s|&&)(?=\s*(?:\.|\[\d+\]))/gi;
/** The first part of a value, up to where a condition without its dot follows. */
const BEFORE_BARE_CONDITION = /^(?:"(?:[^"\\]|\\.)*"|[^"=<>~]*?)(?:\sand\s|&&)\s*(?=[\p{L}_@][^\s=!<>~"]*\s*(?:!=|[=<>~]))/iu;

/** A path, and a word or a colon where its operator should be. */
const WORD_OPERATOR = /^\$?(\.[\p{L}_@][^\s:=!<>~]*)(?::\s*|\s+is\s+(not\s+)?)(?=\S)/iu;
/** What is left of a longer query. After `~`, it may well be text. */
const LOOSE_END = /(?<=^(?:-?[\d.]+|\d{4}-\d\d-\d\d[\d:.TZ +-]*|true|false|null|".*"))\s?;$|\s(?:and|&&)$/i;

const SYNTAX = 'expected a path, one of = != < <= > >= ~, and a value, as in .customer.city = "Lyon"';
const OR_QUOTE = "or put the value in double quotes if it is text";

/** Values without quotes that are almost certainly not meant as text. Some are so only after `<` and `>`. */
const MISTAKES: readonly { readonly pattern: RegExp; readonly isOnlyInOrder?: true; readonly remedy: string }[] = [
  { pattern: /^[=<>~]/, remedy: SYNTAX },
  { pattern: /^$/, isOnlyInOrder: true, remedy: 'the value is missing; give one, as in .total > 100, or "" for empty text' },
  { pattern: /^['‘“„]/, remedy: 'put text in straight double quotes, as in .customer.city = "Lyon"' },
  {
    pattern: /^[^"]*(?:\sor\s|\|\|)\s*\.|^[^"=<>~]*(?:\sor\s|\|\|)\s*[^\s=<>~]*\s*[=<>~]|^-?[\d.]+\s+or\s+-?[\d.]+$/i,
    remedy: `a search has no "or"; search for each alternative in turn, ${OR_QUOTE}`,
  },
  {
    pattern: /^[^"=<>~]*(?:[\s,;&]\.[\p{L}_@][^\s=<>~]*\s*[=<>~]|(?:\sand\s|&&)\s*(?:!?[=<>~]|not\s+\S+\s*[=<>~]|\(\.))/iu,
    remedy: `join whole conditions with "and", as in .total > 5 and .total < 10, ${OR_QUOTE}`,
  },
  {
    pattern: /^(?:-?[\d.]+|true|false),?\s+[\p{L}_@][^\s=<>~]*\s*[=<>~]/u,
    remedy: `join conditions with "and", and start each with a dot, ${OR_QUOTE}`,
  },
  {
    pattern: /^-?[\d.]+\s+(?:and|or)\b/i,
    isOnlyInOrder: true,
    remedy: `a whole condition must follow, as in .total > 5 and .paid = true, ${OR_QUOTE}`,
  },
  {
    pattern: /^(?:now|today|yesterday)(?:\(\))?(?:$|\s*[-+])|^\d+\s*[a-z]+ ago$/i,
    isOnlyInOrder: true,
    remedy: `write a time as in 2030-01-31T12:00:00Z, ${OR_QUOTE}`,
  },
  { pattern: /^[\d-]{10}T[\d:.]+ \d\d:?\d\d$/, remedy: `an offset needs its sign, and in a URL + is written as %2B; add it, ${OR_QUOTE}` },
  { pattern: /^\.[\p{L}_@]/u, isOnlyInOrder: true, remedy: `a field cannot be compared with another; give a value, ${OR_QUOTE}` },
  {
    pattern: /^(?:[$€£]\s?-?[\d.,]+|-?[\d.,]+\s?[$€£%;]|-?\d+(?:,\d+)+(?:\.\d+)?)$/,
    isOnlyInOrder: true,
    remedy: `write a number with only digits and a point, as in 1000.50, ${OR_QUOTE}`,
  },
];

/** Returns the conditions that the term joins with `and`. Throws `bad_request`. */
export function parseConditions(term: string): Condition[] {
  const conditions: Condition[] = [];
  let start = 0;
  for (const { 1: and, index } of term.matchAll(QUOTED_OR_AND)) {
    if (and === undefined) continue;
    conditions.push(parseCondition(term.slice(start, index).trim()));
    start = index + and.length;
  }
  return [...conditions, parseCondition(term.slice(start).trim())];
}

/** Returns the condition that a text such as `id = 7` was probably meant to be, or null if it does not look like one. */
export function suggestCondition(text: string): string | null {
  const withOperator = text.trim().replace(WORD_OPERATOR, (_, path: string, not?: string) => `${path} ${not ? "!=" : "="} `);
  const term = withOperator.replace(/^\$?\.?(?=[\p{L}_@])/u, ".");
  return CONDITION.test(term) ? term : null;
}

function parseCondition(term: string): Condition {
  const [, path, operator, operand] = CONDITION.exec(term) ?? [];
  if (path === undefined || operator === undefined || operand === undefined) {
    const suggestion = suggestCondition(term);
    const rule = term.startsWith(".") ? "an operator such as = follows the path" : "a path starts with a dot";
    throw invalid(term, suggestion === null ? SYNTAX : `${rule}; write ${quoteInput(suggestion)}`);
  }
  rejectMistakes(term, operator, operand);
  const unquote = (json: string): string => {
    try {
      return JSON.parse(json);
    } catch {
      throw invalid(term, SYNTAX);
    }
  };
  const steps = Array.from(path.matchAll(PATH_STEP), ([, name, quoted, index]) => name ?? (quoted ? unquote(quoted) : Number(index)));
  const isQuoted = operand.startsWith('"');
  return { steps, operator: operator === "==" ? "=" : (operator as Operator), value: isQuoted ? unquote(operand) : operand, isQuoted };
}

function rejectMistakes(term: string, operator: string, operand: string): void {
  const before = BEFORE_BARE_CONDITION.exec(operand)?.[0];
  if (before !== undefined) {
    const at = term.length - operand.length + before.length;
    throw invalid(term, `each path starts with a dot; write ${quoteInput(`${term.slice(0, at)}.${term.slice(at)}`)}, ${OR_QUOTE}`);
  }
  const looseEnd = operator === "~" ? undefined : LOOSE_END.exec(operand)?.[0];
  if (looseEnd !== undefined) {
    throw invalid(term, `no condition follows its end; write ${quoteInput(term.slice(0, -looseEnd.length).trim())}, ${OR_QUOTE}`);
  }
  const isOrder = /[<>]/.test(operator);
  // A quoted value cannot be a mistake, but what follows it can.
  const unquoted = operand.replace(/^"(?:[^"\\]|\\.)*"/, "text");
  const mistake = MISTAKES.find(({ pattern, isOnlyInOrder }) => (isOrder || !isOnlyInOrder) && pattern.test(unquoted));
  if (mistake !== undefined) throw invalid(term, mistake.remedy);
}

function invalid(term: string, remedy: string): PicoError {
  return new PicoError("bad_request", `invalid condition ${quoteInput(term)}: ${remedy}`, { what: "where" });
}
