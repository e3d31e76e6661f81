/**
 * Parses JSON that comes from outside the node. `JSON.parse` cannot pause, and builds up to a hundred bytes for each byte of text, so a
 * limit on the size of a request is not enough. JSON that is only stored, such as a record or a job's result, has no such limits, and must
 * be inspected as text (`lib/encoding/json-text.ts`).
 */
import { JSON_DEPTH_MAX, JSON_VALUES_MAX } from "../domain/limits.ts";
import { COLON, QUOTE } from "../lib/encoding/ascii.ts";
import { END, isLiteral, isOpening, JsonTokens } from "../lib/encoding/json-tokens.ts";
import { tryParseJson } from "../lib/encoding/json-value.ts";
import { invalidBody } from "../lib/errors.ts";

/** Returns the limit that the text exceeds and the remedy, to follow a subject such as "the body", or null if it is safe to parse. */
export function findJsonExcess(text: string, valuesMax: number = JSON_VALUES_MAX): string | null {
  if (text.length <= valuesMax && !hasManyBrackets(text)) return null;
  const tokens = new JsonTokens(text);
  let count = 0;
  for (let first = tokens.next(); first !== END; first = tokens.next()) {
    if (first === QUOTE || isOpening(first) || isLiteral(first)) count += 1;
    // The string before a colon was a name, and not a value.
    else if (first === COLON) count -= 1;
    if (count > valuesMax) return `has more than ${valuesMax} JSON values; send fewer at a time`;
    if (tokens.depth > JSON_DEPTH_MAX)
      return `is nested more than ${JSON_DEPTH_MAX} levels deep; flatten it, or send that part as a string`;
  }
  return null;
}

/** Throws `bad_request` about `subject` if the text is beyond the limits. */
export function checkJsonLimits(text: string, subject: string, valuesMax: number = JSON_VALUES_MAX): void {
  const excess = findJsonExcess(text, valuesMax);
  if (excess !== null) throw invalidBody(`${subject} ${excess}`);
}

/** Throws `bad_request` about `subject` if the text is beyond the limits, and `SyntaxError` if it is not JSON. */
export function parseBoundedJson(text: string, subject: string): unknown {
  checkJsonLimits(text, subject);
  return JSON.parse(text);
}

/** Returns undefined if the text is not JSON, or is beyond the limits. */
export function tryParseBoundedJson(text: string): unknown {
  return findJsonExcess(text) === null ? tryParseJson(text) : undefined;
}

/** Whether the text could be too deep. This is much faster than reading its tokens, which ordinary requests are spared. */
function hasManyBrackets(text: string): boolean {
  if (text.length <= JSON_DEPTH_MAX) return false;
  let count = 0;
  for (const bracket of ["[", "{"]) {
    for (let at = text.indexOf(bracket); at >= 0; at = text.indexOf(bracket, at + 1)) if (++count > JSON_DEPTH_MAX) return true;
  }
  return false;
}
