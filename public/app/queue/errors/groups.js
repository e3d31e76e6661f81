/**
 * Sorts dead letters into groups by their *pattern*: their step and error, with `#` for each id and number. A number stays in the pattern
 * if it looks like a code, or takes only a few values among letters that are otherwise alike.
 */
import { hasFailedOnSignal } from "../invalid-signal.js";
import { errorLineOf } from "../job/job-facts.js";

const WHOLE_IDS = [
  /\b[0-9a-z]{1,7}-\d+-\d+-\d{13}\b/g,
  /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/gi,
  /(?<![\w.+-])[\w.+-]+@[\w-]+(?:\.[\w-]+)+/g,
];
/** A random id may have hyphens and underscores anywhere. */
const LONG_TOKEN = /[\w-]{20,}/g;
const WORD = /[a-z\d]+/gi;
const HEXADECIMAL = /^(?:0x[0-9a-f]+|[0-9a-f]{6,})$/i;
/** Such as `user7`, `30s` or `S3Error`, whose letters tell errors apart. */
const WORD_WITH_NUMBER = /^(?:[a-z]*|[A-Z][a-z]*|[A-Z]+)\d+(?:[a-z]{0,3}|[KMGT]i?B|[A-Z]|(?:[A-Z][a-z]{2,})+)$/;
const NUMBERED_STEP = /^\D*[a-z]\d$/i;
const ERROR_NAME = /(?:Error|Exception)$/;
/** A number, or an id that has been replaced by `#`. The digits in the name of an error are neither. */
const PLAIN_VALUE = /(?:#|\d+(?![a-zA-Z\d]*(?:Error|Exception)(?![a-zA-Z\d])))/.source;
/** Also a date, an address or a fraction. */
const VALUE = new RegExp(`((?:(?<!\\w)-)?${PLAIN_VALUE}(?:[-.,:_]${PLAIN_VALUE})*)`);
const INTEGER = /^-?\d+$/;
/** A quantity may take few values too, but names no cause. */
const UNIT = /^ ?(?:%|(?:m?s|min|(?:milli)?seconds?|minutes?|bytes?|[kKMGT]i?B)\b)/;
const CAUSES_MAX = 10;
/** A number that hardly repeats is an id. */
const LETTERS_PER_CAUSE_MIN = 2;
/** Numbers that tell causes apart. */
const CODES = [
  /(?:[Ss]tatus|[Cc]ode|HTTP(?:\/[\d.]+)?|SMTP|http|smtp|[Ss]ignal|returned|responded with)[ :="'(]{1,4}-?\d{1,3}\b/,
  /(?:[Ee]rrno|[Ee]rror[ _]?[Cc]ode|SQLSTATE|ORA)[ :="'[-]{1,4}\d[\dA-Z]{0,4}\b/,
  // An HTTP status at the start of a message, or after a word that announces one. A unit or more digits make it a quantity.
  /(?:^|(?:[Ee]rror|ERROR|[Ee]xception|[Rr]esponse|[Rr]esponded|[Rr]eplied|failed with|API)[ :=(#[]{1,3})[45]\d\d\b(?![.,:-]\d| ?m?s\b)/,
  // The number of a database's or a provider's error. After a colon, a number is more likely an id.
  /\b(?:[Ee]rror|ERROR) \d{4,5}\b(?![.,:-]\d| ?m?s\b)/,
  // An HTTP status before its reason phrase.
  /\b[45]\d\d:? \(?(?:Bad [RG]|Unauthorized|Payment Req|Forbidden|Not Found|Conflict|Unprocessable|Too Many|Internal Server|Service Unav|Gateway Time)/,
  // A mail server's reply, such as "550 5.1.1", or only its first number after a rejection.
  /\b[45]\d\d[ -][45]\.\d{1,3}\.\d{1,3}\b|(?:rejected|failed): [45]\d\d\b/,
  // A port names a service, whereas its address may change. The port of a client has five digits.
  /(?<=\d\.\d{1,3}|localhost|::1|\]):\d{2,4}\b|\bport[ =]\d{2,5}\b/,
  // Prisma's codes.
  /\bP\d{4}\b/,
  // Our client appends an error's `code` in parentheses.
  / \([\dA-Z]{1,6}\)(?=$|[:;])/,
];
const CODE = new RegExp(`(${CODES.map(({ source }) => source).join("|")})`);

const templates = new WeakMap();

/** Returns the pattern that has `#` for every number that does not look like a code. */
export function patternOf(letter) {
  return templateOf(letter).pattern;
}

/** This does not depend on the other letters, so a chosen group keeps its meaning while letters come and go. */
export function hasPattern(letter, pattern) {
  const { texts, values } = templateOf(letter);
  let at = 0;
  for (const [index, text] of texts.entries()) {
    const value = values[index] ?? "";
    const found = [value === "" ? text : `${text}#`, text + value].find((part) => pattern.startsWith(part, at));
    if (found === undefined) return false;
    at += found.length;
  }
  return at === pattern.length;
}

/** Returns a description of each group, with the latest death first. */
export function groupByError(letters) {
  const groups = [...Map.groupBy(letters, patternOf).values()].flatMap(splitByCause);
  return groups.sort((left, right) => right.latestAt - left.latestAt || right.count - left.count);
}

/** Returns `{ pattern, line, count, latestAt, isUniform }`. `line` is that of the latest death. */
export function describeGroup(pattern, members) {
  const latest = members.reduce((found, letter) => (letter.deadAt > found.deadAt ? letter : found));
  const line = lineOf(latest);
  const isUniform = members.every(
    (letter) => (letter.error === latest.error && letter.failedStep === latest.failedStep) || lineOf(letter) === line,
  );
  return { pattern, line, count: members.length, latestAt: latest.deadAt, isUniform };
}

/** Takes letters that differ only in their ids and numbers. */
function splitByCause(letters) {
  const { texts, values } = templateOf(letters[0]);
  const isCause = values.map((_, at) => !UNIT.test(texts[at + 1]) && hasFewValues(letters, at));
  const patternWithCauses = (letter) =>
    templateOf(letter).values.reduce((text, value, at) => text + (isCause[at] ? value : "#") + texts[at + 1], texts[0]);
  return Array.from(Map.groupBy(letters, patternWithCauses), ([pattern, members]) => describeGroup(pattern, members));
}

function hasFewValues(letters, at) {
  const values = [...new Set(letters.map((letter) => templateOf(letter).values[at]))];
  return values.length <= Math.min(CAUSES_MAX, letters.length / LETTERS_PER_CAUSE_MIN) && values.every((value) => INTEGER.test(value));
}

/** Returns `{ line, count }` for each distinct error, with the most frequent first. If there are too many, a line stands for its group. */
export function countLines(letters, linesMax = Number.POSITIVE_INFINITY) {
  let counts = Array.from(Map.groupBy(letters, lineOf), ([line, members]) => ({ line, count: members.length }));
  if (counts.length > linesMax) {
    counts = groupByError(letters).map(({ line, count, isUniform }) => ({ line: isUniform ? line : `${line}, and similar`, count }));
  }
  return counts.sort((left, right) => right.count - left.count);
}

/** Returns `{ pattern, texts, values }`. Each value stands between two of the texts. */
function templateOf(letter) {
  if (!templates.has(letter)) templates.set(letter, computeTemplate(letter));
  return templates.get(letter);
}

function computeTemplate({ error, failedStep }) {
  const hasStep = failedStep !== undefined && !hasFailedOnSignal({ failedStep });
  const texts = [];
  const values = [];
  let text = hasStep ? `Step "${patternOfStep(failedStep)}" failed: ` : "";
  // Each split leaves what it has matched at the odd indexes.
  for (const [at, part] of lineOf({ error }).split(CODE).entries()) {
    const pieces = at % 2 === 1 ? [part] : withoutIds(part).split(VALUE);
    text += pieces[0];
    for (let next = 1; next < pieces.length; next += 2) {
      texts.push(text);
      values.push(pieces[next]);
      text = pieces[next + 1];
    }
  }
  texts.push(text);
  return { pattern: texts.join("#"), texts, values };
}

/** A step in a loop has its item's id in its name, as in `charge 4711`. But `step1` and `step2` are different code. */
function patternOfStep(name) {
  return NUMBERED_STEP.test(name) ? name : withoutIds(name).replace(new RegExp(VALUE, "g"), "#");
}

function lineOf(letter) {
  return errorLineOf(letter) || "No error was given";
}

function withoutIds(line) {
  return WHOLE_IDS.reduce((text, form) => text.replace(form, "#"), line)
    .replace(LONG_TOKEN, (token) => (hasRandomCase(token) ? "#" : token))
    .replace(WORD, withoutId);
}

function withoutId(word) {
  if (ERROR_NAME.test(word)) return word;
  if (HEXADECIMAL.test(word) || hasRandomCase(word)) return "#";
  return !/\d/.test(word) || WORD_WITH_NUMBER.test(word) ? word : "#";
}

/** A name in camel case consists mostly of whole words. */
function hasRandomCase(token) {
  if (token.length < 10 || !/[a-z][\d_-]*[A-Z]/.test(token)) return false;
  const syllables = token.match(/[A-Z]?[a-z]+/g).filter((part) => part.length >= 3 && /[aeiouy]/i.test(part));
  return 2 * syllables.join("").length < token.length && (token.match(/[A-Z]+/g).length >= 3 || /\d/.test(token));
}
