/** Checks the order of the tokens of one JSON value (RFC 8259), without recursion. The caller checks the text of strings and literals. */
import { CLOSE_BRACE, CLOSE_BRACKET, COLON, COMMA, OPEN_BRACE, OPEN_BRACKET, QUOTE } from "./ascii.ts";

/** A `first…` token may also be the end of the array or object that has just opened. */
type Expected = "value" | "firstValue" | "key" | "firstKey" | "colon" | "commaOrEnd" | "nothing";

export class JsonGrammar {
  #expected: Expected = "value";
  /** For each open array or object, its opening bracket. */
  #brackets = new Uint8Array(32);
  #depth = 0;

  get isComplete(): boolean {
    return this.#expected === "nothing";
  }

  /** Advances by the token that starts with this character. Returns false if it is not allowed here. */
  accept(first: number): boolean {
    const expected = this.#expected;
    const isValueExpected = expected === "value" || expected === "firstValue";
    const isInArray = this.#depth > 0 && this.#brackets[this.#depth - 1] === OPEN_BRACKET;
    switch (first) {
      case OPEN_BRACE:
      case OPEN_BRACKET:
        return isValueExpected && this.#open(first);
      case CLOSE_BRACE:
        return !isInArray && (expected === "commaOrEnd" || expected === "firstKey") && this.#close();
      case CLOSE_BRACKET:
        return isInArray && (expected === "commaOrEnd" || expected === "firstValue") && this.#close();
      case COMMA:
        return expected === "commaOrEnd" && this.#expect(isInArray ? "value" : "key");
      case COLON:
        return expected === "colon" && this.#expect("value");
      case QUOTE:
        return expected === "key" || expected === "firstKey" ? this.#expect("colon") : isValueExpected && this.#endValue();
      default:
        return isValueExpected && this.#endValue();
    }
  }

  /** Expects another value. */
  restart(): void {
    this.#expected = "value";
    this.#depth = 0;
  }

  #open(bracket: number): true {
    if (this.#depth === this.#brackets.length) {
      const grown = new Uint8Array(2 * this.#depth);
      grown.set(this.#brackets);
      this.#brackets = grown;
    }
    this.#brackets[this.#depth++] = bracket;
    return this.#expect(bracket === OPEN_BRACKET ? "firstValue" : "firstKey");
  }

  #close(): true {
    this.#depth -= 1;
    return this.#endValue();
  }

  #endValue(): true {
    return this.#expect(this.#depth === 0 ? "nothing" : "commaOrEnd");
  }

  #expect(expected: Expected): true {
    this.#expected = expected;
    return true;
  }
}
