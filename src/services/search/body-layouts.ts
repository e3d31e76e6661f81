/**
 * Speeds up conditions on bodies that differ only in their values, as most bodies of a stream do.
 *
 * A body's layout is its JSON without the strings, numbers, booleans and nulls that are values. Once `FieldFinder` has read a body, a
 * regular expression is derived from it that matches exactly the valid JSON of that layout, and captures the values in the places where
 * the finder had found them. That is about three times as fast as the finder.
 *
 * Invariants: a body that matches is valid JSON, and has its fields in the same places as the sample. Every pattern can match a text in
 * only one way, so it takes linear time. Any other body is left to the finder.
 */
import { assert } from "../../lib/assert.ts";
import { KIB } from "../../lib/units.ts";

const SPACE = String.raw`[ \t\r\n]*`;
const PLAIN_TEXT = String.raw`[^"\\\0-\x1f]*`;
const ESCAPED_STRING = String.raw`"${PLAIN_TEXT}(?:\\(?:["\\/bfnrt]|u[\da-fA-F]{4})${PLAIN_TEXT})+"`;
const NUMBER = String.raw`-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?`;
/** A string without escapes has a choice of its own, which is faster. */
const SCALAR = `(?:"${PLAIN_TEXT}"|${NUMBER}|true|false|null|${ESCAPED_STRING})`;
/** The names, scalars and brackets of valid JSON. */
const TOKEN = /"(?:[^"\\]|\\.)*"|[\w.+-]+|[[\]{}]/g;

/** Neither compiling nor matching can pause, so these bound their time. */
const BODY_LENGTH_MAX = 16 * KIB;
const TOKENS_MAX = 512;
const PATTERN_LENGTH_MAX = 16 * KIB;
const LAYOUTS_MAX = 8;
/** Of the bodies that match no layout, one in this many is a sample. */
const SAMPLE_INTERVAL = 16;
/** Trying the layouts only costs time if bodies vary too much. So it ends once misses are ahead of matches by this many. */
const EXCESS_MISSES_MAX = 512;
/**
 * A pattern that fails near the end of a body takes longer than the finder does. So the layouts are also given up once those that failed
 * have been tried on this many characters more than the matches make up for.
 */
const EXCESS_LENGTH_MAX = 128 * KIB;
const FAILURES_PER_MATCH = 2;

/** For each condition, the positions in a body at which its values start. */
export type ValueStarts = readonly (readonly number[])[];

interface Layout {
  readonly pattern: RegExp;
  /** For each condition, the groups that capture its values. */
  readonly groups: readonly (readonly number[])[];
}

export interface LayoutMatch {
  readonly captures: readonly string[];
  readonly groups: Layout["groups"];
}

export class BodyLayouts {
  readonly #layouts: Layout[] = [];
  /** Compiling takes as long as reading hundreds of bodies, so it waits for a second sample of the layout. */
  readonly #sampledSources = new Set<string>();
  #missCount = 0;
  #excessMisses = 0;
  #excessLength = 0;

  /** With `hasIndexes`, a path may name an item of an array. The length of every array is then part of a layout. */
  constructor(private readonly hasIndexes: boolean) {}

  /** Whether `learn` should get the body that has just matched no layout. */
  get needsSample(): boolean {
    return this.#missCount % SAMPLE_INTERVAL === 0 && this.#layouts.length < LAYOUTS_MAX && !this.#isGivenUp;
  }

  get #isGivenUp(): boolean {
    return this.#excessMisses >= EXCESS_MISSES_MAX || this.#excessLength >= EXCESS_LENGTH_MAX;
  }

  match(body: string): LayoutMatch | null {
    if (this.#isGivenUp) return null;
    if (body.length <= BODY_LENGTH_MAX) {
      for (const { pattern, groups } of this.#layouts) {
        const captures = pattern.exec(body);
        if (captures === null) {
          this.#excessLength += body.length;
          continue;
        }
        if (this.#excessMisses > 0) this.#excessMisses -= 1;
        this.#excessLength = Math.max(0, this.#excessLength - FAILURES_PER_MATCH * body.length);
        return { captures, groups };
      }
    }
    this.#missCount += 1;
    this.#excessMisses += 1;
    return null;
  }

  /** The body must be valid JSON. `startsOf` is only called if the body is small enough. */
  learn(body: string, startsOf: () => ValueStarts): void {
    if (body.length > BODY_LENGTH_MAX) return;
    const tokens = body.matchAll(TOKEN).take(TOKENS_MAX).toArray();
    if (tokens.length === TOKENS_MAX) return;
    const starts = startsOf();
    // A pattern that allows no spaces is faster.
    const space = /\s/.test(body.trim().replace(TOKEN, "")) ? SPACE : "";
    const writer = new PatternWriter(tokens, new Set(starts.flat()), this.hasIndexes, space);
    const source = `^${SPACE}${writer.value()}${SPACE}$`;
    if (source.length > PATTERN_LENGTH_MAX) return;
    if (this.#sampledSources.delete(source)) {
      const groups = starts.map((ofCondition) => ofCondition.map((start) => writer.capturedStarts.indexOf(start) + 1));
      this.#layouts.push({ pattern: new RegExp(source), groups });
    } else if (this.#sampledSources.size < EXCESS_MISSES_MAX / SAMPLE_INTERVAL) {
      this.#sampledSources.add(source);
    }
  }
}

/** Turns the tokens of a body into the pattern of its layout. */
class PatternWriter {
  /** Where the value of each group starts in the body, in the order of the groups. */
  readonly capturedStarts: number[] = [];
  #at = 0;

  constructor(
    private readonly tokens: readonly RegExpExecArray[],
    private readonly wantedStarts: ReadonlySet<number>,
    private readonly hasIndexes: boolean,
    /** The pattern of what may come between two tokens. */
    private readonly space: string,
  ) {}

  /** Consumes the tokens of the next value. */
  value(): string {
    const { text, start } = this.#take();
    const isWanted = this.wantedStarts.has(start);
    if (isWanted) this.capturedStarts.push(start);
    const pattern = text === "{" ? this.#object() : text === "[" ? this.#array() : SCALAR;
    return isWanted ? `(${pattern})` : pattern;
  }

  #object(): string {
    const members: string[] = [];
    while (!this.#takeIf("}")) members.push(`${RegExp.escape(this.#take().text)}${this.space}:${this.space}${this.value()}`);
    return this.#enclose("\\{", members.join(this.#comma), "\\}");
  }

  /** If the items have one layout and none has a wanted value, then no further item of that layout has one either. */
  #array(): string {
    const capturedCount = this.capturedStarts.length;
    const items: string[] = [];
    while (!this.#takeIf("]")) items.push(this.value());
    const [first] = items;
    const isUnwanted = !this.hasIndexes && this.capturedStarts.length === capturedCount;
    // Each level of arrays doubles the pattern.
    const repeats = isUnwanted && first !== undefined && first.length < PATTERN_LENGTH_MAX && items.every((item) => item === first);
    return this.#enclose("\\[", repeats ? `${first}(?:${this.#comma}${first})*` : items.join(this.#comma), "\\]");
  }

  #take(): { readonly text: string; readonly start: number } {
    const token = this.tokens[this.#at++];
    assert(token !== undefined, "a sample is valid JSON");
    return { text: token[0], start: token.index };
  }

  #takeIf(text: string): boolean {
    const isNext = this.tokens[this.#at]?.[0] === text;
    if (isNext) this.#at += 1;
    return isNext;
  }

  get #comma(): string {
    return `${this.space},${this.space}`;
  }

  #enclose(open: string, content: string, close: string): string {
    return (content === "" ? [open, close] : [open, content, close]).join(this.space);
  }
}
