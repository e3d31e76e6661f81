/**
 * Decides whether a JSON body meets conditions. It reads the body as typed columns do, and a condition's value stands in for the type of
 * the column: a number, a time, a boolean, or text. See docs/reference/conditions.md.
 */
import { parseEpoch, parseTime, toBoolean, unquote } from "../values/column-values.ts";
import { commonTime } from "../values/common-values.ts";
import { FieldFinder, type FieldValues, type PathStep } from "../values/field-finder.ts";
import { compareNumbers, compareTexts, compareWithinMicrosecond, numberOf } from "../values/value-order.ts";
import type { Condition, Operator } from "./condition-parser.ts";
import { compileContains } from "./text-folding.ts";

/** A number as people type it, such as `.5` or `5.`. */
const TYPED_NUMBER = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(e[+-]?\d+)?$/i;
/** A postal code or a telephone number. */
const CODE = /^(?:\+|0\d)/;
const YEAR = /^\d{4}$/;
const STARTS_LIKE_DATE = /^\d{4}-\d\d/;
const INDEX = /^(?:0|[1-9]\d{0,8})$/;

/** Takes the JSON of a string, number, boolean or null. */
type Test = (json: string) => boolean;
/** Like `Test`, and is negative if the field is below the condition's value. It is NaN if the two cannot be compared. */
type Order = (json: string) => number;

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
  readonly #finder = new FieldFinder({ entersArrays: true });
  #text = "";
  /** For each condition, whether the body of the latest `read` meets it. */
  readonly tests: readonly (() => boolean)[];

  constructor(conditions: readonly Condition[]) {
    this.tests = conditions.map((condition) => {
      const fields = spellingsOf(condition.steps).map((steps) => this.#finder.addSteps(steps));
      const test = compileTest(condition);
      if (condition.operator === "!=") return () => hasValue(this.#text, fields, null) && !hasValue(this.#text, fields, test);
      return () => hasValue(this.#text, fields, test);
    });
  }

  /** Returns false if the body is not JSON. */
  read(body: string): boolean {
    this.#text = body;
    return this.#finder.find(this.#text);
  }
}

/** People write `.items.0` for an item of an array, and `.years[2030]` for a field of an object. */
function spellingsOf(steps: readonly PathStep[]): (readonly PathStep[])[] {
  const asIndexes = steps.map((step) => (INDEX.test(String(step)) ? Number(step) : step));
  const others = [asIndexes, steps.map(String)].filter((other) => other.some((step, at) => step !== steps[at]));
  return [steps, ...others];
}

/** Whether any value of the fields passes the test. An object passes none, and counts only if the test is null. */
function hasValue(text: string, fields: readonly FieldValues[], test: Test | null): boolean {
  for (const { start, end, itemBounds, itemBoundCount } of fields) {
    if (start < end && passes(text, start, end, test)) return true;
    for (let at = 0; at < itemBoundCount; at += 2) if (passes(text, itemBounds[at] ?? 0, itemBounds[at + 1] ?? 0, test)) return true;
  }
  return false;
}

function passes(text: string, start: number, end: number, test: Test | null): boolean {
  const first = text[start];
  return first !== "[" && (test === null || (first !== "{" && test(text.slice(start, end))));
}

function compileTest(condition: Condition): Test {
  const { operator, value } = condition;
  if (operator === "~") {
    const contains = compileContains(value);
    return (json) => (json === "null" ? value === "null" : contains(unquote(json)));
  }
  const order = timeOrder(value) ?? numberOrder(condition) ?? booleanOrder(condition) ?? textOrder(value);
  const accepts = ACCEPTS[operator];
  return (json) => accepts(order(json));
}

/** Like the two functions below, returns null if the value is not of its kind. */
function timeOrder(value: string): Order | null {
  const time = parseTime(value);
  if (time === null) return null;
  const byTime = instantOrder(time, value);
  const byText = dateTextOrder(value);
  return (json) => {
    const order = byTime(json);
    return Number.isNaN(order) ? byText(json) : order;
  };
}

function numberOrder({ operator, value, isQuoted }: Condition): Order | null {
  const [, sign, whole, fraction, exponent = ""] = TYPED_NUMBER.exec(value) ?? [];
  if (sign === undefined) return null;
  const text = `${sign}${whole || "0"}${fraction ? `.${fraction}` : ""}${exponent}`;
  const wanted = Number(text);
  const byText = textOrder(value);
  const isTextForStrings = isQuoted || (CODE.test(value) && (operator === "=" || operator === "!="));
  const epoch = parseEpoch(text);
  const byTime = epoch === null ? null : instantOrder(epoch, value);
  const otherOrder = YEAR.test(value) ? dateTextOrder(value) : byTime;
  return (json) => {
    if (isTextForStrings && json[0] === '"') return byText(json);
    const field = unquote(json);
    const rounded = numberOf(field);
    if (!Number.isNaN(rounded)) return rounded === wanted ? compareNumbers(field, text) : rounded - wanted;
    return field === value ? 0 : (otherOrder?.(json) ?? Number.NaN);
  };
}

function booleanOrder({ value, isQuoted }: Condition): Order | null {
  const wanted = isQuoted ? null : toBoolean(value);
  if (wanted === null) return null;
  const byText = textOrder(value);
  return (json) => {
    const field = toBoolean(json);
    return field === null ? byText(json) : Number(field) - Number(wanted);
  };
}

function textOrder(value: string): Order {
  return (json) => (json[0] === '"' ? compareTexts(unquote(json), value) : json === value ? 0 : Number.NaN);
}

/** Orders `2030-01` or `2030-01-31 12:00 CET`, but not a placeholder such as `n/a`. */
function dateTextOrder(value: string): Order {
  return (json) => {
    const field = unquote(json);
    return STARTS_LIKE_DATE.test(field) ? compareTexts(field, value) : Number.NaN;
  };
}

/** `value` is the text that gave the microseconds. */
function instantOrder(microseconds: bigint, value: string): Order {
  // Rounding changes only times that are centuries from those of `commonTime`.
  const rounded = Number(microseconds);
  return (json) => {
    let order = commonTime(json, 0, json.length) - rounded;
    if (Number.isNaN(order)) {
      const field = unquote(json);
      const time = parseTime(field) ?? parseEpoch(field);
      if (time !== null) order = Number(time - microseconds);
    }
    return order === 0 ? compareWithinMicrosecond(unquote(json), value) : order;
  };
}
