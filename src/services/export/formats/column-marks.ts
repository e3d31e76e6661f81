/**
 * A *mark* is one fact about the values that a typed column has met, from which the export can tell the user what to do. It holds no part
 * of a value. Marks are stored, so their texts are permanent. Pure.
 *
 * | mark | the column has met |
 * | --- | --- |
 * | `whole-N`, `scale-N` | a number that did not fit, with N digits before its point, or after it |
 * | `quoted` | a number in a string that did not fit a column of numbers without `autoWiden` |
 * | `text` | another string that did not fit |
 * | `nested` | an object or an array that did not fit |
 * | `other` | any other misfit in a JSON object, such as a boolean, a value at which the column's path ends early, or one that only the column had |
 * | `body` | a body that could not be read as a JSON object |
 * | `payload` | a record that refers to a payload, whose content is not exported |
 * | `unit-s`, `unit-ms`, `unit-us`, `unit-ns` | a number that it has read as a time in this unit |
 */

import { type ColumnType, DECIMAL_PRECISION_MAX, isNumberType } from "../../../domain/typed-column.ts";
import { digitsOf } from "../../../lib/encoding/decimal-text.ts";
import { unquote } from "../../../lib/encoding/json-text.ts";
import { EPOCH_UNITS } from "../../../wire/time-parser.ts";
import { isBareNumber } from "../../values/column-values.ts";

export type TimeUnit = (typeof EPOCH_UNITS)[number]["name"];
export type DigitKind = "whole" | "scale";
export type Mark = `${DigitKind}-${number}` | "quoted" | "text" | "nested" | "other" | "body" | "payload" | `unit-${TimeUnit}`;

export interface ColumnMarks {
  readonly columnId: number;
  readonly marks: readonly Mark[];
}

/** No decimal has this many digits, so larger counts need no marks of their own. */
const DIGITS_MAX = DECIMAL_PRECISION_MAX + 1;
const UNIT_MARKS = EPOCH_UNITS.map(({ name, end }) => ({ end, mark: `unit-${name}` as const }));

/** `json` is a value that a column of this type has rejected. A column of numbers that widens treats a number in a string like any other. */
export function marksOfMisfit(type: ColumnType, json: string, autoWiden = false): Mark[] {
  if (json[0] === "{" || json[0] === "[") return ["nested"];
  const number = digitsOf(unquote(json));
  if (number === null) return [json[0] === '"' ? "text" : "other"];
  if (!isBareNumber(json) && !isNumberType(type)) return ["text"];
  if (!isBareNumber(json) && !autoWiden) return ["quoted"];
  const bounded = (count: number): number => Math.min(Math.max(0, count), DIGITS_MAX);
  return [`whole-${bounded(number.point)}`, `scale-${bounded(number.digits.length - number.point)}`];
}

/** Adds the marks of a value that a `timestamp` column has accepted. This runs for every such value, so it leaves a date at once. */
export function addMarksOfTime(marks: Set<Mark>, text: string, start: number, end: number): void {
  const isString = text[start] === '"';
  if (isString && text[start + '"2000'.length] === "-") return;
  const json = text.slice(start, end);
  const value = Number(isString ? unquote(json) : json);
  const unit = UNIT_MARKS.find((each) => value < each.end);
  if (unit !== undefined) marks.add(unit.mark);
}

/** Returns the largest count of this kind among the marks, or null if they have none. */
export function digitCountIn(marks: readonly Mark[], kind: DigitKind): number | null {
  const counts = marks.flatMap((mark) => (mark.startsWith(`${kind}-`) ? [Number(mark.slice(kind.length + 1))] : []));
  return counts.length === 0 ? null : Math.max(...counts);
}

/** Leaves out repeats, and the counts of digits that a larger one includes. */
export function essentialMarks(marks: readonly Mark[]): Mark[] {
  const isOutgrown = (mark: Mark, kind: DigitKind) => mark.startsWith(`${kind}-`) && mark !== `${kind}-${digitCountIn(marks, kind)}`;
  return [...new Set(marks)].filter((mark) => !isOutgrown(mark, "whole") && !isOutgrown(mark, "scale"));
}
