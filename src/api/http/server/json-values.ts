/** Tells a job's own JSON in the body of a request from the rest, without parsing it. The server only stores the former. */

import { utf8Decoder, utf8Encoder } from "../../../lib/bytes.ts";
import { COMMA, QUOTE, SPACE } from "../../../lib/encoding/ascii.ts";
import { END, isOpening, JsonTokens } from "../../../lib/encoding/json-tokens.ts";

/** The names of the fields that hold a job's own JSON, with their quotes. That of progress has a list of such values. */
const PROGRESS_FIELD = utf8Encoder.encode('"progress"');
const JOB_FIELDS = [PROGRESS_FIELD, utf8Encoder.encode('"result"'), utf8Encoder.encode('"value"')];

export interface ValueCounts {
  /** Each of these may name a stream, a partition, a queue or a job. */
  readonly requestValues: number;
  /** These are only parsed: the values in a job's result, its progress or the value of a step, and all lists and objects. */
  readonly parsedValues: number;
}

/** Counts commas and opening brackets, to estimate the memory that a request takes. */
export function countValues(json: Uint8Array): ValueCounts {
  let requestValues = 0;
  let parsedValues = 0;
  const tokens = new JsonTokens(json);
  /** The depth of the object whose field with a job's JSON is being read. */
  let jobDepth = Number.POSITIVE_INFINITY;
  for (let first = tokens.next(); first !== END; first = tokens.next()) {
    if (first === QUOTE && tokens.depth < jobDepth && jobFieldAt(json, tokens) !== undefined) jobDepth = tokens.depth;
    else if (isOpening(first) || (first === COMMA && tokens.depth > jobDepth)) parsedValues += 1;
    else if (first === COMMA) {
      requestValues += 1;
      jobDepth = Number.POSITIVE_INFINITY;
    }
  }
  return { requestValues, parsedValues };
}

/** Returns the text of valid JSON in which each of a job's own values is empty, if it is a list or an object. */
export function withoutJobValues(json: Uint8Array): string {
  const outline = new Uint8Array(json);
  const tokens = new JsonTokens(json);
  /** The lists and objects that open at this depth belong to a job. */
  let valueDepth = Number.POSITIVE_INFINITY;
  let fieldDepth = 0;
  for (let first = tokens.next(); first !== END; first = tokens.next()) {
    if (isOpening(first) && tokens.depth === valueDepth) {
      const contentStart = tokens.end;
      while (tokens.depth >= valueDepth) tokens.next();
      outline.fill(SPACE, contentStart, tokens.start);
    } else if (tokens.depth < fieldDepth || (tokens.depth === fieldDepth && first === COMMA)) {
      valueDepth = Number.POSITIVE_INFINITY;
      fieldDepth = 0;
    } else if (first === QUOTE && fieldDepth === 0) {
      const field = jobFieldAt(json, tokens);
      if (field === undefined) continue;
      fieldDepth = tokens.depth;
      valueDepth = fieldDepth + (field === PROGRESS_FIELD ? 2 : 1);
    }
  }
  return utf8Decoder.decode(outline);
}

/** A string with such a name that is a value instead does no harm, because a comma or a closing bracket follows it. */
function jobFieldAt(json: Uint8Array, { start, end }: JsonTokens): Uint8Array | undefined {
  return JOB_FIELDS.find((field) => field.length === end - start && field.every((byte, at) => json[start + at] === byte));
}
