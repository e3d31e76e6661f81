/** Prints a job's JSON without rounding its numbers. */
import { parseExactJson } from "../../lib/encoding/exact-json.ts";
import { depthOf, toJsonLine } from "../../lib/encoding/json-text.ts";

/** Stored results and steps may be deep enough to overflow the stack. */
const PARSED_DEPTH_MAX = 1000;

/** Returns valid JSON on one line, and without spaces unless it is too deep to be parsed and printed again. */
export function compactJson(json: string): string {
  return depthOf(json) > PARSED_DEPTH_MAX ? toJsonLine(json) : JSON.stringify(parseExactJson(json));
}
