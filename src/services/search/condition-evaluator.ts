/** Decides whether a JSON body meets conditions. It finds fields as typed columns do. See docs/reference/conditions.md. */
import { unquote } from "../../lib/encoding/json-text.ts";
import { isBlank } from "../values/column-values.ts";
import { FieldFinder, type FieldValues, type PathStep } from "../values/field-finder.ts";
import { compileComparison, type Misfit } from "./condition-order.ts";
import type { Condition, Operator } from "./condition-parser.ts";
import { compileContains } from "./text-folding.ts";

const INDEX = /^(?:0|[1-9]\d{0,8})$/;
/** Each level takes a few frames of the stack. */
const DEPTH_MAX = 1000;

export type Verdict = "match" | "mismatch" | Misfit;
/** Takes the JSON of any value but an array. */
type Test = (json: string) => Verdict;

const ACCEPTS: Readonly<Record<Exclude<Operator, "~">, (order: number) => boolean>> = {
  "=": (order) => order === 0,
  // The caller negates this, because no item of an array may be equal.
  "!=": (order) => order === 0,
  "<": (order) => order < 0,
  "<=": (order) => order <= 0,
  ">": (order) => order > 0,
  ">=": (order) => order >= 0,
};

export class ConditionEvaluator {
  readonly #finder = new FieldFinder({ entersArrays: true, depthMax: DEPTH_MAX });
  /** Reads only a body that has a path twice, such as `{"a.b":1,"a":{"b":2}}`. The condition's own spelling then counts. */
  readonly #exactFinder = new FieldFinder({ entersArrays: true, depthMax: DEPTH_MAX, splitsNames: false });
  #text = "";
  #isDecoded = false;
  /** For each condition, whether the body of the latest `read` meets it. */
  readonly tests: readonly (() => Verdict)[];

  constructor(conditions: readonly Condition[]) {
    this.tests = conditions.map((condition) => {
      const spellings = spellingsOf(condition.steps);
      const anyFields = spellings.map((steps) => this.#finder.addSteps(steps));
      const exactFields = spellings.map((steps) => this.#exactFinder.addSteps(steps));
      const test = compileTest(condition, () => this.#isDecoded);
      const isNegated = condition.operator === "!=";
      return () => {
        const fields = this.#finder.hasRepeatedField && hasValue(this.#text, exactFields) ? exactFields : anyFields;
        const verdict = testValues(this.#text, fields, test);
        if (!isNegated) return verdict;
        return verdict !== "match" && hasValue(this.#text, fields) ? "match" : "mismatch";
      };
    });
  }

  /** Returns why the body cannot be read, or null if it can. */
  read(body: string, isDecoded = false): "not_json" | "too_large" | null {
    this.#text = body;
    this.#isDecoded = isDecoded;
    if (!this.#finder.find(body)) return this.#finder.isTooDeep ? "too_large" : "not_json";
    if (this.#finder.hasRepeatedField) this.#exactFinder.find(body);
    return null;
  }
}

/** People write `.items.0` for an item of an array, and `.years[2030]` for a field of an object. */
function spellingsOf(steps: readonly PathStep[]): (readonly PathStep[])[] {
  const asIndexes = steps.map((step) => (INDEX.test(String(step)) ? Number(step) : step));
  const others = [asIndexes, steps.map(String)].filter((other) => other.some((step, at) => step !== steps[at]));
  return [steps, ...others];
}

function hasValue(text: string, fields: readonly FieldValues[]): boolean {
  return testValues(text, fields, () => "match") === "match";
}

/** One value that matches is enough. Otherwise, one that could not be compared leaves the result in doubt. */
function testValues(text: string, fields: readonly FieldValues[], test: Test): Verdict {
  let result: Verdict = "mismatch";
  for (const { start, end, itemBounds, itemBoundCount } of fields) {
    const verdict = testValue(text, start, end, test);
    if (verdict === "match") return verdict;
    if (verdict !== "mismatch") result = verdict;
    for (let at = 0; at < itemBoundCount; at += 2) {
      const itemVerdict = testValue(text, itemBounds[at] ?? 0, itemBounds[at + 1] ?? 0, test);
      if (itemVerdict === "match") return itemVerdict;
      if (itemVerdict !== "mismatch") result = itemVerdict;
    }
  }
  return result;
}

function testValue(text: string, start: number, end: number, test: Test): Verdict {
  return start === end || text[start] === "[" ? "mismatch" : test(text.slice(start, end));
}

function compileTest(condition: Condition, isDecoded: () => boolean): Test {
  const { operator, value } = condition;
  if (operator === "~") {
    const contains = compileContains(value);
    return (json) => {
      const hasText = json === "null" ? value === "null" : json[0] !== "{" && contains(unquote(json));
      return hasText ? "match" : "mismatch";
    };
  }
  const { order, misfitOf } = compileComparison(condition);
  const accepts = ACCEPTS[operator];
  return (json) => {
    const position = json[0] === "{" ? Number.NaN : order(json, isDecoded());
    if (!Number.isNaN(position)) return accepts(position) ? "match" : "mismatch";
    return json === "null" || isBlank(json) ? "mismatch" : (misfitOf(json) ?? "mismatch");
  };
}
