/** Checks the grammar of JSON (RFC 8259) a few KiB at a time, and reports where its parts are. */
import { utf8Encoder } from "../../../lib/bytes.ts";
import {
  BACKSLASH,
  CLOSE_BRACE,
  CLOSE_BRACKET,
  COLON,
  COMMA,
  OPEN_BRACE,
  OPEN_BRACKET,
  QUOTE,
  SPACE,
} from "../../../lib/encoding/ascii.ts";
import { invalidBody, type PicoError } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import { JsonText } from "./json-text.ts";

/** Bytes scanned per step. */
export const STEP_BYTES = 4 * KIB;

const PLUS = 0x2b;
const MINUS = 0x2d;
const POINT = 0x2e;
const ZERO = 0x30;
const SMALL_E = 0x65;
const SMALL_U = 0x75;

/** Tab, line feed, carriage return, space. */
const WHITE_SPACE: ReadonlySet<number> = new Set([0x09, 0x0a, 0x0d, SPACE]);
/** The characters allowed after a backslash, other than `u` with its four digits. */
const ESCAPED: ReadonlySet<number> = new Set([...'"\\/bfnrt'].map((letter) => letter.charCodeAt(0)));
/** The JSON literals, keyed by their first byte. */
const LITERALS: ReadonlyMap<number, Uint8Array> = new Map(
  ["true", "false", "null"].map((literal) => [literal.charCodeAt(0), utf8Encoder.encode(literal)]),
);

/** The next token. `firstValue` and `firstKey` also allow the end of the array or object that was just opened. */
type Expected = "value" | "firstValue" | "key" | "firstKey" | "colon" | "commaOrEnd";

export interface ScanOptions {
  /** The arrays that `onArrayMark` reports: 1 is a top-level array, 2 are the arrays directly inside the top-level value. */
  readonly arrayDepth: number;
  /** Called with the position of each bracket of such an array, and of each comma between its elements. */
  readonly onArrayMark: (at: number) => void;
  /** Called with the position of each byte of white space between tokens. */
  readonly onSpace?: (at: number) => void;
  /** Allows further top-level values, and is called with the position of each. */
  readonly onNextValue?: (at: number) => void;
  readonly valuesMax?: number;
  /** Makes the error for invalid JSON, given a position. @default one that speaks of the whole body */
  readonly invalid?: (at: number) => PicoError;
}

export const CHECK_ONLY: ScanOptions = { arrayDepth: -1, onArrayMark: () => {} };

/** Checks the grammar without building values and without recursion. */
export class JsonScanner {
  /** For each open array or object: 1 for an object. */
  #open = new Uint8Array(32);
  #depth = 0;
  #valueCount = 0;
  #expected: Expected = "value";
  /** The previous step ended inside a string. */
  #isInString = false;
  #firstValueAt = -1;
  /** Nothing at or after this position belongs to the text. */
  #end: number;
  readonly #text: JsonText;
  readonly #invalid: (at: number) => PicoError;

  constructor(
    private readonly body: Uint8Array,
    private at: number,
    private readonly options: ScanOptions,
  ) {
    this.#end = body.length;
    this.#text = new JsonText(body);
    this.#invalid = options.invalid ?? ((position) => invalidBody(`body is not JSON: ${describeUnexpected(body, position)}`));
  }

  /** Begins another text, after the previous one is complete. The byte at `end`, if there is one, must be a line ending. */
  restart(start: number, end: number): void {
    this.at = start;
    this.#end = end;
    this.#expected = "value";
    this.#firstValueAt = -1;
  }

  /** Scans the next few KiB. Returns true at the end of the text. */
  step(): boolean {
    const { body } = this;
    const { arrayDepth, onArrayMark, onSpace, onNextValue, valuesMax = Number.POSITIVE_INFINITY } = this.options;
    const stop = Math.min(this.#end, this.at + STEP_BYTES);
    let at = this.#isInString ? this.#scanString(this.at, stop) : this.at;
    while (at < stop) {
      const byte = body[at] ?? 0;
      if (byte <= SPACE) {
        if (!WHITE_SPACE.has(byte)) throw this.#invalid(at);
        onSpace?.(at);
        at += 1;
        continue;
      }
      if (this.#firstValueAt < 0) this.#firstValueAt = at;
      const depth = this.#depth;
      const expected = this.#expected;
      const isInObject = depth > 0 && this.#open[depth - 1] === 1;
      const mayEnd = expected === "commaOrEnd" ? depth > 0 : expected === (isInObject ? "firstKey" : "firstValue");
      if (mayEnd && byte === (isInObject ? CLOSE_BRACE : CLOSE_BRACKET)) {
        if (depth === arrayDepth && !isInObject) onArrayMark(at);
        this.#depth -= 1;
        this.#expected = "commaOrEnd";
        at += 1;
      } else if (expected === "commaOrEnd" && depth === 0 && onNextValue !== undefined && this.#isSequence(byte)) {
        onNextValue(at);
        this.#expected = "value";
      } else if (expected === "commaOrEnd") {
        if (byte !== COMMA || depth === 0) throw this.#invalid(at);
        if (depth === arrayDepth && !isInObject) onArrayMark(at);
        this.#expected = isInObject ? "key" : "value";
        at += 1;
      } else if (expected === "colon") {
        if (byte !== COLON) throw this.#invalid(at);
        this.#expected = "value";
        at += 1;
      } else if (expected === "key" || expected === "firstKey") {
        if (byte !== QUOTE) throw this.#invalid(at);
        this.#expected = "colon";
        at = this.#scanString(at + 1, stop);
        // Nearly every key is followed by its colon at once, which saves a round of the loop.
        if (at < stop && body[at] === COLON) {
          this.#expected = "value";
          at += 1;
        }
      } else if (++this.#valueCount > valuesMax) {
        throw invalidBody(`body has more than ${valuesMax} JSON values, the most that a batch can need; remove unknown members`);
      } else if (byte === OPEN_BRACE || byte === OPEN_BRACKET) {
        this.#enter(byte === OPEN_BRACE);
        if (depth + 1 === arrayDepth && byte === OPEN_BRACKET) onArrayMark(at);
        at += 1;
      } else {
        this.#expected = "commaOrEnd";
        if (byte === QUOTE) at = this.#scanString(at + 1, stop);
        else at = byte === MINUS || isDigit(byte) ? this.#endOfNumber(at) : this.#endOfLiteral(at);
      }
    }
    this.at = at;
    if (at < this.#end) return false;
    if (this.#isInString || this.#depth > 0 || this.#expected !== "commaOrEnd") throw this.#invalid(at);
    return true;
  }

  /** Only objects and strings can follow each other unambiguously: `2024-01-02` must not be read as five numbers. */
  #isSequence(nextByte: number): boolean {
    const first = this.body[this.#firstValueAt];
    return (first === OPEN_BRACE || first === QUOTE) && (nextByte === OPEN_BRACE || nextByte === QUOTE);
  }

  #enter(isObject: boolean): void {
    if (this.#depth === this.#open.length) {
      const grown = new Uint8Array(this.#depth * 2);
      grown.set(this.#open);
      this.#open = grown;
    }
    this.#open[this.#depth++] = isObject ? 1 : 0;
    this.#expected = isObject ? "firstKey" : "firstValue";
  }

  /** Scans a string's content. Returns the position after its closing quote, or where to resume once `stop` is reached. */
  #scanString(from: number, stop: number): number {
    const { body } = this;
    let at = from;
    for (; at < stop; at++) {
      at = this.#text.skip(at, stop);
      if (at === stop) break;
      const byte = body[at] ?? 0;
      if (byte === QUOTE) {
        this.#isInString = false;
        return at + 1;
      }
      if (byte !== BACKSLASH) throw this.#invalid(at);
      at += 1;
      const escaped = body[at] ?? 0;
      if (escaped === SMALL_U) {
        for (const end = at + 4; at < end; ) if (!isHexDigit(body[++at])) throw this.#invalid(at);
      } else if (!ESCAPED.has(escaped)) {
        throw this.#invalid(at);
      }
    }
    this.#isInString = true;
    return at;
  }

  #endOfNumber(start: number): number {
    const { body } = this;
    let at = body[start] === MINUS ? start + 1 : start;
    at = body[at] === ZERO ? at + 1 : this.#endOfDigits(at);
    if (body[at] === POINT) at = this.#endOfDigits(at + 1);
    if (((body[at] ?? 0) | SPACE) !== SMALL_E) return at;
    const sign = body[at + 1];
    return this.#endOfDigits(sign === PLUS || sign === MINUS ? at + 2 : at + 1);
  }

  /** Returns the position after a run of digits. Throws if there is no digit at `start`. */
  #endOfDigits(start: number): number {
    const { body } = this;
    let at = start;
    while (isDigit(body[at])) at += 1;
    if (at === start) throw this.#invalid(at);
    return at;
  }

  #endOfLiteral(start: number): number {
    const { body } = this;
    const literal = LITERALS.get(body[start] ?? 0);
    if (literal === undefined) throw this.#invalid(start);
    for (let i = 1; i < literal.length; i++) if (body[start + i] !== literal[i]) throw this.#invalid(start);
    return start + literal.length;
  }
}

function isDigit(byte = 0): boolean {
  return byte >= ZERO && byte < COLON;
}

function isHexDigit(byte = 0): boolean {
  const letter = byte | SPACE;
  return isDigit(byte) || (letter >= 0x61 && letter <= 0x66);
}

/** Says what is wrong at a position of a text. */
export function describeUnexpected(text: Uint8Array, at: number): string {
  const byte = text[at];
  if (byte === undefined) return "it ends too early";
  const shown = byte > SPACE && byte < 0x7f ? JSON.stringify(String.fromCharCode(byte)) : `0x${byte.toString(16).padStart(2, "0")}`;
  return `unexpected ${shown} at byte ${at}`;
}
