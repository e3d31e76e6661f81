/** Decides whether a record matches a search. A filter is only ever compared, never run as code or as a regular expression. */
import type { RecordCursor } from "../../engine/records/record-batch-view.ts";
import type { Steps } from "../../lib/async/work-queue.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { KIB, MIB } from "../../lib/limits.ts";
import { quoteInput } from "../../wire/quote-input.ts";
import type { EncodedRecord } from "../schemas/record-decoder.ts";

const TERMS_MAX = 16;
const TERM_CHARACTERS_MAX = 1024;
/** Parsing cannot pause, so a larger body would hold up other requests. */
const PARSED_BYTES_MAX = MIB;
export const STEP_BYTES = 16 * KIB;

const CONDITION = /^((?:\.[^\s.[\]=!<>~"]+|\."(?:[^"\\]|\\.)*"|\.?\[\d+\])+)\s*(==?|!=|[<>]=?|~)\s*(.*)$/s;
const PATH_STEP = /\.([^\s.[\]=!<>~"]+)|\.("(?:[^"\\]|\\.)*")|\[(\d+)\]/g;
const NUMBER = /^-?\d+(\.\d+)?(e[-+]?\d+)?$/i;
const INTEGER = /^-?\d{1,100}$/;
/** What follows the operator in `.a === 1`, `.a = 'x'` or `.a = 1 and .b = 2`. Taken as a value, it would silently match nothing. */
const FOREIGN_SYNTAX = /^[=<>~']|^[^"]*(\s(and|or)\s|&&|\|\|)\s*\./i;
/** The characters that some JSON encoder escapes. */
const ESCAPABLE = /[^ -~]|["&'+/<=>\\`]/;
const ESCAPE_BYTES = 6;
const CASE_BIT = 0x20;
const lenientDecoder = new TextDecoder();

/** A record must match all of them. */
export interface FilterTerms {
  readonly key?: string | undefined;
  readonly text?: string | undefined;
  /** `name` or `name=value`. */
  readonly header: readonly string[];
  /** Conditions such as `.total > 100`. */
  readonly where: readonly string[];
}

/** Takes a record whose key and body are already decoded. Returns null if the body is too large to tell. */
export type RecordFilter = (record: EncodedRecord) => Steps<boolean | null>;

/** Throws `bad_request`. */
export function compileFilter({ key, text = "", header, where }: FilterTerms): RecordFilter {
  if (header.length + where.length > TERMS_MAX || [text, ...where].some(({ length }) => length > TERM_CHARACTERS_MAX)) {
    throw new PicoError("bad_request", `a search may have ${TERMS_MAX} conditions of ${TERM_CHARACTERS_MAX} characters; shorten it`);
  }
  // A string key that has a schema is decoded to JSON, with quotes.
  const keys = key === undefined ? null : [key, JSON.stringify(key)].map(equalTo);
  const headers = header.map((term) => {
    const [name, value] = term.split(/=(.*)/s);
    return { name, accepts: value === undefined ? () => true : equalTo(value) };
  });
  const lowerCase = text.toLowerCase();
  const mayBeEscaped = ESCAPABLE.test(text);
  const hasText = (part: string): boolean =>
    part.toLowerCase().includes(lowerCase) || (mayBeEscaped && unescapeJson(part).toLowerCase().includes(lowerCase));
  const windowBytes = STEP_BYTES + ESCAPE_BYTES * text.length;
  function* containsText({ key, headers, body }: EncodedRecord): Steps<boolean> {
    for (const bytes of [body, key, ...headers.map(({ value }) => value)]) {
      for (let at = 0; bytes !== null && at < bytes.length; at += STEP_BYTES) {
        if (at > 0) yield;
        if (hasText(lenientDecoder.decode(bytes.length > STEP_BYTES ? bytes.subarray(at, at + windowBytes) : bytes))) return true;
      }
    }
    return headers.some(({ name }) => hasText(name));
  }
  const conditions = where.map(compileCondition);
  const isExact = where.some(needsAllDigits);
  return function* (record) {
    if (keys !== null && !keys.some((accepts) => accepts(record.key))) return false;
    if (!headers.every(({ name, accepts }) => record.headers.some((each) => each.name === name && accepts(each.value)))) return false;
    if (text !== "" && !(yield* containsText(record))) return false;
    if (conditions.length === 0) return true;
    if (record.body === null) return false;
    if (record.body.length > PARSED_BYTES_MAX) return null;
    const value = parseJson(lenientDecoder.decode(record.body), isExact);
    for (const holds of conditions) {
      if (record.body.length > STEP_BYTES) yield;
      if (!holds(value)) return false;
    }
    return true;
  };
}

/**
 * Returns a test that rules out most stored records before they are decoded. It looks for a piece of ASCII that every match must have, by
 * Horspool's algorithm. Setting one bit in each byte ignores case. Conditions are then tested on the body alone.
 */
export function compileQuickTest({ key, text, header, where }: FilterTerms): (cursor: RecordCursor) => boolean {
  const pieces = (text || key || header[0]?.split("=").at(-1) || "").split(ESCAPABLE);
  const piece = pieces.reduce((longest, each) => (each.length > longest.length ? each : longest)).slice(0, 32);
  const wanted = utf8Encoder.encode(piece).map((byte) => byte | CASE_BIT);
  const last = wanted.length - 1;
  const shifts = new Uint8Array(256).fill(wanted.length);
  for (const [at, byte] of wanted.subarray(0, -1).entries()) shifts[byte] = last - at;
  const occursIn = (bytes: Uint8Array, start: number, end: number): boolean => {
    for (let at = start + last; at < end; at += shifts[(bytes[at] ?? 0) | CASE_BIT] ?? 1) {
      for (let back = 0; ((bytes[at - back] ?? 0) | CASE_BIT) === wanted[last - back]; back++) if (back === last) return true;
    }
    return false;
  };
  const hasPiece = ({ batch: { bytes }, extrasStart, metaEnd, bodyStart, bodyLength }: RecordCursor): boolean =>
    piece === "" || occursIn(bytes, extrasStart, metaEnd) || (Boolean(text) && occursIn(bytes, bodyStart, bodyStart + bodyLength));
  const conditions = where.map(compileCondition);
  const isExact = where.some(needsAllDigits);
  const meetsConditions = (cursor: RecordCursor): boolean => {
    const value = parseJson(lenientDecoder.decode(cursor.body() ?? undefined), isExact);
    return conditions.every((holds) => holds(value));
  };
  return (cursor) => cursor.sizeBytes > STEP_BYTES || (hasPiece(cursor) && (conditions.length === 0 || meetsConditions(cursor)));
}

function needsAllDigits(condition: string): boolean {
  return /\d{16}|~\s*"?\d+"?\s*$/.test(condition);
}

function unescapeJson(text: string): string {
  return text.replace(/(?:\\u[\da-fA-F]{4}|\\["\\/nrt])+/g, (escapes) => JSON.parse(`"${escapes}"`));
}

function parseNumber(text: string): number | bigint | null {
  if (!NUMBER.test(text)) return null;
  return INTEGER.test(text) && !Number.isSafeInteger(Number(text)) ? BigInt(text) : Number(text);
}

function equalTo(text: string): (bytes: Uint8Array | null) => boolean {
  const wanted = utf8Encoder.encode(text);
  return (bytes) => bytes?.length === wanted.length && Buffer.compare(bytes, wanted) === 0;
}

/** Returns undefined unless the text is JSON. With `isExact`, which is slower, large integers such as ids keep their digits. */
function parseJson(text: string, isExact: boolean): unknown {
  const revive = (_: string, value: unknown, { source = "" } = {}): unknown =>
    typeof value === "number" && !Number.isSafeInteger(value) && INTEGER.test(source) ? BigInt(source) : value;
  try {
    return /^\s*["[{]/.test(text) ? JSON.parse(text, isExact && /\d{16}/.test(text) ? revive : undefined) : undefined;
  } catch {
    return undefined;
  }
}

function compileCondition(term: string): (body: unknown) => boolean {
  const invalid = (): never => {
    const expected = 'one path, one of = != < <= > >= ~, and one value, as in .customer.city = "Lyon"';
    throw new PicoError("bad_request", `invalid condition ${quoteInput(term)}: expected ${expected}`, { what: "where" });
  };
  const unquote = (text: string): string => (text.startsWith('"') ? String(parseJson(text, false) ?? invalid()) : text);
  const [, path = "", operator = "", operand = ""] = CONDITION.exec(term.trim()) ?? invalid();
  if (FOREIGN_SYNTAX.test(operand)) invalid();
  const steps = Array.from(path.matchAll(PATH_STEP), ([, name, quoted, index]) => name ?? (quoted ? unquote(quoted) : Number(index)));
  const wanted = unquote(operand);
  const lowerCase = wanted.toLowerCase();
  const number = parseNumber(wanted) ?? Number.NaN;
  // Prices and large ids are often strings, and as text "99.50" would be above 100.
  const ordersNumbers = /[<>]/.test(operator) && NUMBER.test(operand);
  const accepts = (field: unknown): boolean => {
    const value = ordersNumbers && typeof field === "string" ? (parseNumber(field) ?? field) : field;
    if (typeof value === "object" && value !== null) return false;
    if (operator === "~") return String(value).toLowerCase().includes(lowerCase);
    const isNumber = typeof value === "number" || typeof value === "bigint";
    const [left, right] = isNumber ? [value, number] : [String(value), wanted];
    if (left <= right && left >= right) return operator.endsWith("=");
    return (isNumber || typeof value === "string") && (operator[0] === "<" ? left < right : operator[0] === ">" && left > right);
  };
  /** Whether any value at the path passes the test. A path goes through every item of an array, unless it has an index. */
  const reaches = (value: unknown, at: number, test: typeof accepts, isItem = false): boolean => {
    const step = steps[at];
    if (Array.isArray(value) && typeof step !== "number") return !isItem && value.some((item) => reaches(item, at, test, true));
    if (step === undefined) return test(value);
    return typeof value === "object" && value !== null && Object.hasOwn(value, step) && reaches(Reflect.get(value, step), at + 1, test);
  };
  return (body) => (operator === "!=" ? reaches(body, 0, () => true) && !reaches(body, 0, accepts) : reaches(body, 0, accepts));
}
