/**
 * Finds the JSON values that a body is made of, in steps for the work queue. Each is reported as a range of the body, so that its bytes can be
 * stored as they were sent. All functions throw `bad_request` at the first invalid byte, and may have reported values before that.
 */
import { isUtf8 } from "node:buffer";
import type { Steps } from "../../../lib/async/work-queue.ts";
import { CARRIAGE_RETURN, CLOSE_BRACE, isJsonWhiteSpace, LINE_FEED, OPEN_BRACE, OPEN_BRACKET } from "../../../lib/encoding/ascii.ts";
import { invalidBody, isPicoError } from "../../../lib/errors.ts";
import { CHECK_ONLY, describeUnexpected, JsonScanner, STEP_BYTES } from "./json-scanner.ts";
import { BYTE_ORDER_MARK, notUtf8, startOfJson } from "./json-split.ts";

/** `number` counts from 1: the lines of the body, including blank ones, or else its values. */
export type OnValue = (start: number, end: number, number: number) => void;

/** Is asked about a line just before that is checked and reported. True saves the check, for a caller that parses the line anyway. */
export type IsKnownValid = (start: number, end: number, number: number) => boolean;

export type ValueFinder = (body: Uint8Array, onValue: OnValue, isKnownValid?: IsKnownValid) => Steps<void>;

export type BatchShape = "array" | "sequence";

/** Reports each line that is not blank, without its line ending. A byte order mark is left out too, also where files were concatenated. */
export function* findLines(body: Uint8Array, onValue: OnValue, isKnownValid?: IsKnownValid): Steps<void> {
  const isAllUtf8 = isUtf8(body);
  let number = 0;
  let start = 0;
  let end = 0;
  const invalid = (at: number) => {
    const problem = describeUnexpected(body.subarray(start, end), at - start);
    const lacksLineEnds = body[at - 1] === CLOSE_BRACE && body[at] === OPEN_BRACE && !body.includes(LINE_FEED);
    const cause = lacksLineEnds ? "; curl -d @FILE removes the line ends, so use --data-binary @FILE" : "";
    return invalidBody(`line ${number} is not JSON: ${problem}; put one whole JSON value on each line${cause}`);
  };
  const scanner = new JsonScanner(body, 0, { ...CHECK_ONLY, invalid });
  let pauseAt = STEP_BYTES;
  for (let next = 0; next < body.length; ) {
    number += 1;
    const lineFeed = body.indexOf(LINE_FEED, next);
    start = hasByteOrderMark(body, next) ? next + BYTE_ORDER_MARK.length : next;
    end = lineFeed < 0 ? body.length : lineFeed;
    next = end + 1;
    if (end > start && body[end - 1] === CARRIAGE_RETURN) end -= 1;
    if (!isAllUtf8 && !isUtf8(body.subarray(start, end))) throw notUtf8(body, `line ${number}`);
    if (skipSpace(body, start, end) < end) {
      if (isKnownValid?.(start, end, number) !== true) {
        scanner.restart(start, end);
        while (!scanner.step()) yield;
      }
      onValue(start, end, number);
    }
    if (next < pauseAt) continue;
    pauseAt = next + STEP_BYTES;
    yield;
  }
}

/** Reports each element of an array, each of several objects in a row, or else the body's only value, without the white space around it. */
export function* findElements(body: Uint8Array, onValue: OnValue): Steps<void> {
  let from = startOfJson(body);
  let number = 0;
  const report = (to: number): void => {
    const start = skipSpace(body, from, to);
    let end = to;
    while (end > start && isJsonWhiteSpace(body[end - 1] ?? 0)) end -= 1;
    if (end === start) return;
    number += 1;
    onValue(start, end, number);
  };
  const onArrayMark = (at: number): void => {
    report(at);
    from = at + 1;
  };
  const onNextValue = (at: number): void => {
    report(at);
    from = at;
  };
  const invalid = (at: number) => invalidBody(`body is not JSON: ${describeUnexpected(body, at)}, in line ${lineNumberAt(body, at)}`);
  const scanner = new JsonScanner(body, from, { arrayDepth: 1, onArrayMark, onNextValue, invalid });
  while (!scanner.step()) yield;
  report(body.length);
}

/** Reports the whole body, which must be one value. */
export function* findWholeValue(body: Uint8Array, onValue: OnValue): Steps<void> {
  const scanner = new JsonScanner(body, startOfJson(body), CHECK_ONLY);
  while (!scanner.step()) yield;
  onValue(0, body.length, 1);
}

/** Returns what kind of batch the body may be meant as, or null if it is one value that is not an array, or is not JSON. Never throws. */
export function* findBatchShape(body: Uint8Array): Steps<BatchShape | null> {
  let hasNextValue = false;
  const onNextValue = (): void => {
    hasNextValue = true;
  };
  try {
    const scanner = new JsonScanner(body, startOfJson(body), { ...CHECK_ONLY, onNextValue });
    while (!scanner.step() && !hasNextValue) yield;
  } catch (error) {
    if (!isPicoError(error)) throw error;
    return hasNextValue ? "sequence" : null;
  }
  if (hasNextValue) return "sequence";
  return firstTokenOf(body) === OPEN_BRACKET ? "array" : null;
}

/** Returns the first byte from `start` on that is neither white space nor part of a leading byte order mark. */
export function firstTokenOf(body: Uint8Array, start = 0): number | undefined {
  return body[skipSpace(body, hasByteOrderMark(body, start) ? start + BYTE_ORDER_MARK.length : start, body.length)];
}

/** A position after the body's final line feed counts as part of the last line. */
function lineNumberAt(body: Uint8Array, position: number): number {
  const end = Math.min(position, body.length - 1);
  let number = 1;
  for (let at = 0; at < end; at++) if (body[at] === LINE_FEED) number += 1;
  return number;
}

function hasByteOrderMark(body: Uint8Array, at: number): boolean {
  return body[at] === BYTE_ORDER_MARK[0] && body[at + 1] === BYTE_ORDER_MARK[1] && body[at + 2] === BYTE_ORDER_MARK[2];
}

function skipSpace(body: Uint8Array, start: number, end: number): number {
  let at = start;
  while (at < end && isJsonWhiteSpace(body[at] ?? 0)) at += 1;
  return at;
}
