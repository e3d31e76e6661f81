/** Counts the values of a JSON body without parsing it, to estimate the memory that its request takes. */

import { utf8Encoder } from "../../../lib/bytes.ts";
import { COMMA, QUOTE } from "../../../lib/encoding/ascii.ts";
import { END, JsonTokens } from "../../../lib/encoding/json-tokens.ts";

/** The fields that hold a job's own JSON, with the colon that follows a field's name. */
const JOB_FIELDS = ["result", "progress", "value"].map((name) => utf8Encoder.encode(`"${name}":`));

export interface ValueCounts {
  /** Each of these may name a stream, a partition, a queue or a job. */
  readonly requestValues: number;
  /** Those within a job's result, its progress or the value of a step. */
  readonly jobValues: number;
}

/** Counts the commas between values, and not those in strings. */
export function countValues(json: Uint8Array): ValueCounts {
  let requestValues = 0;
  let jobValues = 0;
  const tokens = new JsonTokens(json);
  /** The depth of the object whose field with a job's JSON is being read. */
  let jobDepth = Number.POSITIVE_INFINITY;
  for (let first = tokens.next(); first !== END; first = tokens.next()) {
    if (first === QUOTE && tokens.depth < jobDepth && isJobField(json, tokens.start)) jobDepth = tokens.depth;
    else if (first === COMMA && tokens.depth > jobDepth) jobValues += 1;
    else if (first === COMMA) {
      requestValues += 1;
      jobDepth = Number.POSITIVE_INFINITY;
    }
  }
  return { requestValues, jobValues };
}

function isJobField(json: Uint8Array, start: number): boolean {
  return JOB_FIELDS.some((field) => field.every((byte, at) => json[start + at] === byte));
}
