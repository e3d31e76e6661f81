/** Decides whether a JSON body meets conditions. It finds fields as typed columns do. See docs/reference/conditions.md. */
import { unquote } from "../../lib/encoding/json-text.ts";
import { isBlank } from "../values/column-values.ts";
import { FieldFinder, type FieldValues, type PathStep } from "../values/field-finder.ts";
import { BodyLayouts, type LayoutMatch } from "./body-layouts.ts";
import type { Condition, Operator } from "./condition.ts";
import { compileComparison, type Misfit, type SingleCondition } from "./condition-order.ts";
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

/** Where the finders keep the values of one condition's path. */
interface PathFields {
  readonly any: readonly FieldValues[];
  readonly exact: readonly FieldValues[];
}

export class ConditionEvaluator {
  readonly #finder = new FieldFinder({ entersArrays: true, depthMax: DEPTH_MAX });
  /** Reads only a body that has a path twice, such as `{"a.b":1,"a":{"b":2}}`. The condition's own spelling then counts. */
  readonly #exactFinder = new FieldFinder({ entersArrays: true, depthMax: DEPTH_MAX, splitsNames: false });
  readonly #paths: PathFields[] = [];
  readonly #layouts: BodyLayouts;
  #text = "";
  #isDecoded = false;
  /** Null if the finders have read the latest body. */
  #match: LayoutMatch | null = null;
  /** For each condition, whether the body of the latest `read` meets it. */
  readonly tests: readonly (() => Verdict)[];

  constructor(conditions: readonly Condition[]) {
    this.#layouts = new BodyLayouts(conditions.some(({ steps }) => steps.some((step) => typeof step === "number" || INDEX.test(step))));
    this.tests = conditions.map((condition, at) => {
      const spellings = spellingsOf(condition.steps);
      const path = {
        any: spellings.map((steps) => this.#finder.addSteps(steps)),
        exact: spellings.map((steps) => this.#exactFinder.addSteps(steps)),
      };
      this.#paths.push(path);
      const testAll = (test: Test): Verdict =>
        this.#match === null ? testValues(this.#text, this.#fieldsOf(path), test) : testCaptures(this.#match, at, test);
      const { operator, operands } = condition;
      const test = operands.map((operand) => compileTest({ ...operand, operator }, () => this.#isDecoded)).reduce(eitherTest);
      if (operator !== "!=") return () => testAll(test);
      return () => (testAll(test) !== "match" && testAll(acceptAny) === "match" ? "match" : "mismatch");
    });
  }

  /** Returns why the body cannot be read, or null if it can. */
  read(body: string, isDecoded = false): "not_json" | "too_large" | null {
    this.#text = body;
    this.#isDecoded = isDecoded;
    this.#match = this.#layouts.match(body);
    if (this.#match !== null) return null;
    if (!this.#finder.find(body)) return this.#finder.isTooDeep ? "too_large" : "not_json";
    if (this.#finder.hasRepeatedField) this.#exactFinder.find(body);
    if (this.#layouts.needsSample) this.#layouts.learn(body, () => this.#paths.map((path) => startsOf(body, this.#fieldsOf(path))));
    return null;
  }

  #fieldsOf({ any, exact }: PathFields): readonly FieldValues[] {
    return this.#finder.hasRepeatedField && testValues(this.#text, exact, acceptAny) === "match" ? exact : any;
  }
}

/** People write `.items.0` for an item of an array, and `.years[2030]` for a field of an object. */
function spellingsOf(steps: readonly PathStep[]): (readonly PathStep[])[] {
  const asIndexes = steps.map((step) => (INDEX.test(String(step)) ? Number(step) : step));
  const others = [asIndexes, steps.map(String)].filter((other) => other.some((step, at) => step !== steps[at]));
  return [steps, ...others];
}

function acceptAny(): Verdict {
  return "match";
}

/** Calls `visit` with the bounds of each value other than an array, until it returns true. */
function visitValues(text: string, fields: readonly FieldValues[], visit: (start: number, end: number) => boolean): void {
  const ends = (start: number, end: number): boolean => start < end && text[start] !== "[" && visit(start, end);
  for (const { start, end, itemBounds, itemBoundCount } of fields) {
    if (ends(start, end)) return;
    for (let at = 0; at < itemBoundCount; at += 2) if (ends(itemBounds[at] ?? 0, itemBounds[at + 1] ?? 0)) return;
  }
}

function startsOf(text: string, fields: readonly FieldValues[]): number[] {
  const starts: number[] = [];
  visitValues(text, fields, (start) => {
    starts.push(start);
    return false;
  });
  return starts;
}

function testValues(text: string, fields: readonly FieldValues[], test: Test): Verdict {
  let result: Verdict = "mismatch";
  visitValues(text, fields, (start, end) => {
    result = either(result, test(text.slice(start, end)));
    return result === "match";
  });
  return result;
}

function testCaptures({ captures, groups }: LayoutMatch, conditionAt: number, test: Test): Verdict {
  let result: Verdict = "mismatch";
  for (const group of groups[conditionAt] ?? []) result = either(result, test(captures[group] ?? ""));
  return result;
}

/** One value that matches is enough. Otherwise, one that could not be compared leaves the result in doubt. */
function either(earlier: Verdict, verdict: Verdict): Verdict {
  return earlier === "match" || verdict === "mismatch" ? earlier : verdict;
}

function eitherTest(first: Test, second: Test): Test {
  return (json) => either(first(json), second(json));
}

function compileTest(condition: SingleCondition, isDecoded: () => boolean): Test {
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
