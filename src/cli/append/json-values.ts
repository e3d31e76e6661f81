/**
 * Assembles lines into the records of a JSON stream. Each value starts on a new line and may span several. The grammar
 * (RFC 8259) is checked line by line, so a truncated value fails on one of the next lines instead of absorbing the rest of the input.
 *
 * A value on one line is kept byte for byte. A value on several loses the white space between its tokens, so that it prints as one line.
 */

import { ByteWriter } from "../../lib/bytes.ts";
import { BACKSLASH, QUOTE } from "../../lib/encoding/ascii.ts";
import { type InputRemedy, InvalidInput } from "./invalid-input.ts";

const LITERAL = /^(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/;
const NOT_FINITE = /^(?:NaN|-?Infinity)$/;
const ESCAPE = /^(?:["\\/bfnrt]|u[\da-fA-F]{4})/;
const PUNCTUATION = new Set([..."{}[]:,"].map((character) => character.charCodeAt(0)));
const EXCERPT_BYTES = 20;
const INITIAL_BYTES = 1024;

/** A `first…` token may also be the end of the array or object that has just opened. */
type Expected = "value" | "firstValue" | "key" | "firstKey" | "colon" | "commaOrEnd" | "nothing";

export class JsonValues {
  readonly #bytesMax: number;
  readonly #acceptsNotFinite: boolean;
  #expected: Expected = "nothing";
  /** For each open array or object, its opening bracket. */
  #brackets = new Uint8Array(INITIAL_BYTES);
  #depth = 0;
  /** The tokens of the current value. */
  readonly #tokens = new ByteWriter(INITIAL_BYTES);
  #firstLine = 0;
  #line = 0;

  /** With `acceptsNotFinite`, a value may be a bare `NaN` or `Infinity`, as Python writes them. */
  constructor(bytesMax: number, { acceptsNotFinite = false }: { readonly acceptsNotFinite?: boolean } = {}) {
    this.#acceptsNotFinite = acceptsNotFinite;
    this.#bytesMax = bytesMax;
  }

  /** Whether the value returned last is `[]`. */
  get isEmptyArray(): boolean {
    return this.#tokens.length === 2 && String.fromCharCode(...this.#tokens.copy()) === "[]";
  }

  /** The first line of a value that has not ended yet; null between values. */
  get openLine(): number | null {
    return this.#depth > 0 ? this.#firstLine : null;
  }

  /** Takes a line of valid UTF-8. Returns the value that ends on it, or null if there is none. Throws `InvalidInput`. */
  add(line: Uint8Array, number: number): Uint8Array | null {
    this.#line = number;
    let bytes = line;
    if (this.#depth === 0) {
      // Not only on the first line: concatenated files each bring their byte order mark.
      if (line[0] === 0xef && line[1] === 0xbb && line[2] === 0xbf) bytes = line.subarray(3);
      if (bytes.every(isWhiteSpace)) return null;
      this.#expected = "value";
      this.#firstLine = number;
      this.#tokens.length = 0;
    }
    this.#scan(bytes);
    if (this.#depth > 0) return null;
    return number === this.#firstLine ? bytes : this.#tokens.copy();
  }

  /** Throws `InvalidInput` if the input ended inside a value. */
  end(): void {
    if (this.#depth > 0) throw this.#invalid("the input ends before the value does");
  }

  #scan(bytes: Uint8Array): void {
    let runStart = 0;
    for (let at = 0; at < bytes.length; ) {
      if (isWhiteSpace(bytes[at] ?? 0)) {
        this.#keep(bytes, runStart, at);
        runStart = ++at;
        continue;
      }
      const end = this.#tokenEnd(bytes, at);
      if (!this.#accept(bytes, at, end)) {
        const excerpt = JSON.stringify(decode(bytes, at, Math.min(end, at + EXCERPT_BYTES)));
        const rule = this.#expected === "nothing" ? ", after a complete value (each value needs its own line)" : "";
        throw this.#invalid(`unexpected ${excerpt} ${this.#position(bytes, at)}${rule}`);
      }
      at = end;
    }
    this.#keep(bytes, runStart, bytes.length);
  }

  #keep(bytes: Uint8Array, start: number, end: number): void {
    if (start === end) return;
    if (this.#tokens.length + end - start > this.#bytesMax) {
      const message = `the JSON value on line ${this.#firstLine} is longer than ${this.#bytesMax} bytes, the largest record`;
      throw new InvalidInput(message, this.#remedy());
    }
    this.#tokens.bytes(bytes.subarray(start, end));
  }

  #tokenEnd(bytes: Uint8Array, start: number): number {
    const first = bytes[start] ?? 0;
    if (first === QUOTE) return this.#stringEnd(bytes, start);
    let end = start + 1;
    if (PUNCTUATION.has(first)) return end;
    while (end < bytes.length && !PUNCTUATION.has(bytes[end] ?? 0) && !isWhiteSpace(bytes[end] ?? 0)) end++;
    return end;
  }

  #stringEnd(bytes: Uint8Array, start: number): number {
    for (let at = start + 1; at < bytes.length; at++) {
      const byte = bytes[at] ?? 0;
      if (byte === QUOTE) return at + 1;
      if (byte < 0x20) throw this.#invalid(`unescaped control character ${this.#position(bytes, at)}`);
      if (byte !== BACKSLASH) continue;
      if (!ESCAPE.test(String.fromCharCode(...bytes.subarray(at + 1, at + 6)))) {
        throw this.#invalid(`invalid escape ${this.#position(bytes, at)}`);
      }
      at++;
    }
    throw this.#invalid(`unterminated string ${this.#position(bytes, start)}`);
  }

  /** Advances the grammar by one token. Returns false if the token is not allowed here. */
  #accept(bytes: Uint8Array, start: number, end: number): boolean {
    const expected = this.#expected;
    const isValueExpected = expected === "value" || expected === "firstValue";
    const isInArray = String.fromCharCode(this.#brackets[this.#depth - 1] ?? 0) === "[";
    const token = String.fromCharCode(bytes[start] ?? 0);
    switch (token) {
      case "{":
      case "[":
        if (!isValueExpected) return false;
        this.#open(token);
        return this.#expect(token === "[" ? "firstValue" : "firstKey");
      case "}":
      case "]":
        if (isInArray !== (token === "]") || !(expected === "commaOrEnd" || expected.startsWith("first"))) return false;
        this.#depth--;
        return this.#endValue();
      case ",":
        return expected === "commaOrEnd" && this.#expect(isInArray ? "value" : "key");
      case ":":
        return expected === "colon" && this.#expect("value");
      case '"':
        return expected === "key" || expected === "firstKey" ? this.#expect("colon") : isValueExpected && this.#endValue();
      default:
        return isValueExpected && this.#isLiteral(decode(bytes, start, end)) && this.#endValue();
    }
  }

  #isLiteral(token: string): boolean {
    return LITERAL.test(token) || (this.#acceptsNotFinite && NOT_FINITE.test(token));
  }

  #open(bracket: string): void {
    if (this.#depth === this.#brackets.length) this.#brackets = Buffer.concat([this.#brackets], this.#depth * 2);
    this.#brackets[this.#depth++] = bracket.charCodeAt(0);
  }

  #endValue(): true {
    return this.#expect(this.#depth === 0 ? "nothing" : "commaOrEnd");
  }

  #expect(expected: Expected): true {
    this.#expected = expected;
    return true;
  }

  #position(bytes: Uint8Array, at: number): string {
    const column = decode(bytes, 0, at).length + 1;
    return this.#line === this.#firstLine ? `at column ${column}` : `at line ${this.#line}, column ${column}`;
  }

  #invalid(reason: string): InvalidInput {
    const subject = this.#line === this.#firstLine ? `line ${this.#line}` : `the value that starts on line ${this.#firstLine}`;
    return new InvalidInput(`${subject} is not valid JSON: ${reason}`, this.#remedy());
  }

  #remedy(): InputRemedy {
    return this.#line === this.#firstLine ? { kind: "skip", lastLine: this.#line } : { kind: "correct", line: this.#firstLine };
  }
}

function isWhiteSpace(byte: number): boolean {
  return byte === 0x20 || byte === 0x09 || byte === 0x0d;
}

function decode(bytes: Uint8Array, start: number, end: number): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString();
}
