/**
 * Parses conditions such as `.total > 100 and .paid = true`. A value needs no quotes, so the syntax of other languages would pass for
 * one and match nothing. It is rejected instead, with what to type.
 */
import { PicoError } from "../../lib/errors.ts";
import { quoteInput } from "../../wire/quote-input.ts";
import type { PathStep } from "../values/field-finder.ts";
import type { Condition, Operand, Operator } from "./condition.ts";
import { compileComparison } from "./condition-order.ts";

const STRING = String.raw`"(?:[^"\\]|\\.)*"`;
const PATH = String.raw`(?:\.[^\s.[\]=!<>~"]+|\.${STRING}|\.?\[\d+\])+`;
const CONDITION = new RegExp(String.raw`^(${PATH})\s*(==?|!=|[<>]=?|~)\s*(.*)$`, "s");
const LIST_CONDITION = new RegExp(String.raw`^(${PATH})\s+(not\s+)?in\b\s*(.*)$`, "is");
const LIST = /^\((.*)\)$|^\[(.*)\]$/s;
/** Each starts where the previous one has ended. Every item ends with a comma, because one is appended to the list. */
const LIST_ITEM = new RegExp(String.raw`(\s*${STRING}\s*|[^",()[\]]+),`, "gy");
const PATH_STEP = /\.([^\s.[\]=!<>~"]+)|\.("(?:[^"\\]|\\.)*")|\[(\d+)\]/g;
/** The `and` before the next condition. Quoted text is matched too, so that an `and` in it is passed over. */
const QUOTED_OR_AND = /(?<=[.=<>~(,[]\s*)"(?:[^"\\]|\\.)*"|(\sand\s|&&)(?=\s*(?:\.|\[\d+\]))/gi;
/** The first part of a value, up to where a condition without its dot follows. */
const BEFORE_BARE_CONDITION = /^(?:"(?:[^"\\]|\\.)*"|[^"=<>~]*?)(?:\sand\s|&&)\s*(?=[\p{L}_@][^\s=!<>~"]*\s*(?:!=|[=<>~]))/iu;

/** A path, and a word or a colon where its operator should be. */
const WORD_OPERATOR = /^\$?(\.[\p{L}_@][^\s:=!<>~]*)(?::\s*|\s+is\s+(not\s+)?)(?=\S)/iu;
/** What is left of a longer query. After `~`, it may well be text. */
const LOOSE_END = /(?<=^(?:-?[\d.]+|\d{4}-\d\d-\d\d[\d:.TZ +-]*|true|false|null|".*"))\s?;$|\s(?:and|&&)$/i;

const SYNTAX = 'expected a path, one of = != < <= > >= ~ in, and a value, as in .customer.city = "Lyon"';
const LIST_SYNTAX = 'expected values in parentheses with commas between them, as in .city in (Lyon, "Paris, TX")';
const OR_QUOTE = "or put the value in double quotes if it is text";

/** Values without quotes that are almost certainly not meant as text. Some are so only after `<` and `>`. */
const MISTAKES: readonly { readonly pattern: RegExp; readonly isOnlyInOrder?: true; readonly remedy: string }[] = [
  { pattern: /^[=<>~]/, remedy: SYNTAX },
  { pattern: /^$/, isOnlyInOrder: true, remedy: 'the value is missing; give one, as in .total > 100, or "" for empty text' },
  { pattern: /^['‘“„]/, remedy: 'put text in straight double quotes, as in .customer.city = "Lyon"' },
  {
    pattern: /^[^"]*(?:\sor\s|\|\|)/i,
    remedy: `a search has no "or"; list the values of one field as in .id in (a, b), search for each alternative in turn, ${OR_QUOTE}`,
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
  conditions.push(parseCondition(term.slice(start).trim()));
  rejectSwappedBounds(term, conditions);
  return conditions;
}

/** Returns a term that has only this condition. */
export function formatCondition({ steps, operator, operands }: Condition): string {
  const path = steps.map((step) => (typeof step === "number" ? `[${step}]` : `.${JSON.stringify(step)}`)).join("");
  const values = operands.map(({ value, isQuoted }) => (isQuoted ? JSON.stringify(value) : value));
  if (values.length === 1) return `${path} ${operator} ${values[0]}`;
  return `${path} ${operator === "=" ? "in" : "not in"} (${values.join(", ")})`;
}

/** Returns the condition that a text such as `id = 7` was probably meant to be, or null if it does not look like one. */
export function suggestCondition(text: string): string | null {
  const withOperator = text.trim().replace(WORD_OPERATOR, (_, path: string, not?: string) => `${path} ${not ? "!=" : "="} `);
  const term = withOperator.replace(/^\$?\.?(?=[\p{L}_@])/u, ".");
  const isList = LIST.test(LIST_CONDITION.exec(term)?.[3] ?? "");
  return isList || CONDITION.test(term) ? term : null;
}

function parseCondition(term: string): Condition {
  const [, listPath, not, list = ""] = LIST_CONDITION.exec(term) ?? [];
  if (listPath !== undefined) return { steps: parsePath(term, listPath), operator: not ? "!=" : "=", operands: parseList(term, list) };
  const [, path, operator, operand] = CONDITION.exec(term) ?? [];
  if (path === undefined || operator === undefined || operand === undefined) {
    const suggestion = suggestCondition(term);
    const rule = term.startsWith(".") ? "an operator such as = follows the path" : "a path starts with a dot";
    throw invalid(term, suggestion === null ? SYNTAX : `${rule}; write ${quoteInput(suggestion)}`);
  }
  rejectMistakes(term, operator, operand);
  const operands = [parseOperand(term, operand)];
  return { steps: parsePath(term, path), operator: operator === "==" ? "=" : (operator as Operator), operands };
}

function parsePath(term: string, path: string): PathStep[] {
  return Array.from(path.matchAll(PATH_STEP), ([, name, quoted, index]) => name ?? (quoted ? unquote(term, quoted) : Number(index)));
}

function parseList(term: string, list: string): Operand[] {
  const [, inParentheses, inBrackets] = LIST.exec(list) ?? [];
  const text = `${inParentheses ?? inBrackets ?? ""},`;
  const items = Array.from(text.matchAll(LIST_ITEM), ([, item = ""]) => item);
  const isWhole = `${items.join(",")},` === text;
  if (!isWhole || items.length === 0 || items.some((item) => item.trim() === "")) throw invalid(term, LIST_SYNTAX);
  return items.map((item) => {
    rejectMistakes(term, "=", item.trim());
    return parseOperand(term, item.trim());
  });
}

function parseOperand(term: string, text: string): Operand {
  const isQuoted = text.startsWith('"');
  return { value: isQuoted ? unquote(term, text) : text, isQuoted };
}

function unquote(term: string, json: string): string {
  try {
    return JSON.parse(json);
  } catch {
    throw invalid(term, SYNTAX);
  }
}

/**
 * Two items of an array could meet such bounds, but they are almost always a mistake, or meant as alternatives. Equal bounds are accepted,
 * because a program that searches from its last time until now may well compute them.
 */
function rejectSwappedBounds(term: string, conditions: readonly Condition[]): void {
  for (const lower of conditions.filter(({ operator }) => operator.startsWith(">"))) {
    const uppers = conditions.filter(({ operator, steps }) => operator.startsWith("<") && Bun.deepEquals(steps, lower.steps));
    if (!uppers.some((upper) => areSwapped(lower, upper))) continue;
    const remedy = "swap the bounds for the values between them, or search for each bound in turn for those outside";
    throw invalid(term, `no value is within these bounds; ${remedy}`);
  }
}

function areSwapped(lower: Condition, upper: Condition): boolean {
  const [from] = lower.operands;
  const [to] = upper.operands;
  if (from === undefined || to === undefined) return false;
  // Each bound decides how fields are compared with it, so both must agree.
  const toOrder = compileComparison({ ...from, operator: lower.operator }).order(JSON.stringify(to.value));
  const fromOrder = compileComparison({ ...to, operator: upper.operator }).order(JSON.stringify(from.value));
  return toOrder < 0 && fromOrder > 0;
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
