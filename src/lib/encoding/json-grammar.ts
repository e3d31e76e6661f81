/** Checks the order of the tokens of one JSON value (RFC 8259), without recursion. The caller checks the text of strings and literals. */
import { CLOSE_BRACE, CLOSE_BRACKET, COLON, COMMA, OPEN_BRACE, OPEN_BRACKET, QUOTE } from "./ascii.ts";

/** What may come next. Each is a bit, so that one test covers several. */
const NOTHING = 0;
const VALUE = 1;
const KEY = 2;
const KEY_SEPARATOR = 4;
const ITEM_SEPARATOR = 8;
const END_OF_ARRAY = 16;
const END_OF_OBJECT = 32;

export class JsonGrammar {
  /** The deepest nesting of the value so far. */
  deepest = 0;
  #expected = VALUE;
  /** For each open array or object, `END_OF_ARRAY` or `END_OF_OBJECT`. */
  #ends = new Uint8Array(32);
  #depth = 0;
  /** What may follow a value at this depth. */
  #afterValue = NOTHING;

  get isComplete(): boolean {
    return this.#expected === NOTHING;
  }

  /** Advances by the token that starts with this character. Returns false if it is not allowed here. */
  accept(first: number): boolean {
    if (first === QUOTE) return this.#advance(KEY, KEY_SEPARATOR) || this.#advance(VALUE, this.#afterValue);
    if (first === COLON) return this.#advance(KEY_SEPARATOR, VALUE);
    if (first === COMMA) return this.#advance(ITEM_SEPARATOR, this.#allows(END_OF_ARRAY) ? VALUE : KEY);
    if (first === OPEN_BRACE) return this.#open(KEY, END_OF_OBJECT);
    if (first === OPEN_BRACKET) return this.#open(VALUE, END_OF_ARRAY);
    if (first === CLOSE_BRACE) return this.#close(END_OF_OBJECT);
    if (first === CLOSE_BRACKET) return this.#close(END_OF_ARRAY);
    return this.#advance(VALUE, this.#afterValue);
  }

  /** Expects another value. */
  restart(): void {
    this.#expected = VALUE;
    this.#depth = 0;
    this.deepest = 0;
    this.#afterValue = NOTHING;
  }

  #open(item: number, end: number): boolean {
    if (!this.#advance(VALUE, item | end)) return false;
    if (this.#depth === this.#ends.length) {
      const grown = new Uint8Array(2 * this.#depth);
      grown.set(this.#ends);
      this.#ends = grown;
    }
    this.#ends[this.#depth++] = end;
    this.deepest = Math.max(this.deepest, this.#depth);
    this.#afterValue = ITEM_SEPARATOR | end;
    return true;
  }

  #close(end: number): boolean {
    if (!this.#allows(end)) return false;
    this.#depth -= 1;
    this.#afterValue = this.#depth === 0 ? NOTHING : ITEM_SEPARATOR | (this.#ends[this.#depth - 1] ?? NOTHING);
    this.#expected = this.#afterValue;
    return true;
  }

  #advance(token: number, next: number): boolean {
    if (!this.#allows(token)) return false;
    this.#expected = next;
    return true;
  }

  #allows(token: number): boolean {
    return (this.#expected & token) !== 0;
  }
}
