/** Decides whether a record matches a search. A filter is only ever compared, never run as code or as a regular expression. */
import type { RecordCursor } from "../../engine/records/record-batch-view.ts";
import type { Steps } from "../../lib/async/work-queue.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { MIB } from "../../lib/limits.ts";
import type { EncodedRecord } from "../schemas/record-decoder.ts";
import { compilePieceSearch, compileTextSearch, STEP_BYTES } from "./byte-search.ts";
import { compileCondition, needsAllDigits, parseJson } from "./condition-evaluator.ts";
import { parseCondition } from "./condition-parser.ts";

const TERMS_MAX = 16;
const TERM_CHARACTERS_MAX = 1024;
/** Parsing cannot pause, so a larger body would hold up other requests. */
const PARSED_BYTES_MAX = MIB;
const lenientDecoder = new TextDecoder();

/** A record must match all of them. */
export interface FilterTerms {
  readonly key?: string | undefined;
  readonly text?: string | undefined;
  /** `name` or `name=value`. */
  readonly header: readonly string[];
  /** Conditions such as `.total > 100`. */
  readonly where: readonly string[];
}

/** Takes a record whose key and body are already decoded. Returns null if the body is too large to tell. */
export type RecordFilter = (record: EncodedRecord) => Steps<boolean | null>;

/** Throws `bad_request`. */
export function compileFilter({ key, text = "", header, where }: FilterTerms): RecordFilter {
  if (header.length + where.length > TERMS_MAX || [text, ...where].some(({ length }) => length > TERM_CHARACTERS_MAX)) {
    throw new PicoError("bad_request", `a search may have ${TERMS_MAX} conditions of ${TERM_CHARACTERS_MAX} characters; shorten it`);
  }
  // A string key that has a schema is decoded to JSON, with quotes.
  const keys = key === undefined ? null : [key, JSON.stringify(key)].map(equalTo);
  const headers = header.map((term) => {
    const [name, value] = term.split(/=(.*)/s);
    return { name, accepts: value === undefined ? () => true : equalTo(value) };
  });
  const containsText = compileTextSearch(text);
  const conditions = where.map(parseCondition).map(compileCondition);
  const isExact = where.some(needsAllDigits);
  return function* (record) {
    if (keys !== null && !keys.some((accepts) => accepts(record.key))) return false;
    if (!headers.every(({ name, accepts }) => record.headers.some((each) => each.name === name && accepts(each.value)))) return false;
    if (text !== "" && !(yield* containsText(record))) return false;
    if (conditions.length === 0) return true;
    if (record.body === null) return false;
    if (record.body.length > PARSED_BYTES_MAX) return null;
    const value = parseJson(lenientDecoder.decode(record.body), isExact);
    for (const holds of conditions) {
      if (record.body.length > STEP_BYTES) yield;
      if (!holds(value)) return false;
    }
    return true;
  };
}

/** Returns a test that rules out most stored records before they are decoded. Conditions are tested on the body alone. */
export function compileQuickTest({ key, text, header, where }: FilterTerms): (cursor: RecordCursor) => boolean {
  const occursIn = compilePieceSearch(text || key || header[0]?.split("=").at(-1) || "");
  const hasPiece = ({ batch: { bytes }, extrasStart, metaEnd, bodyStart, bodyLength }: RecordCursor): boolean =>
    occursIn(bytes, extrasStart, metaEnd) || (Boolean(text) && occursIn(bytes, bodyStart, bodyStart + bodyLength));
  const conditions = where.map(parseCondition).map(compileCondition);
  const isExact = where.some(needsAllDigits);
  const meetsConditions = (cursor: RecordCursor): boolean => {
    const value = parseJson(lenientDecoder.decode(cursor.body() ?? undefined), isExact);
    return conditions.every((holds) => holds(value));
  };
  return (cursor) => cursor.sizeBytes > STEP_BYTES || (hasPiece(cursor) && (conditions.length === 0 || meetsConditions(cursor)));
}

function equalTo(text: string): (bytes: Uint8Array | null) => boolean {
  const wanted = utf8Encoder.encode(text);
  return (bytes) => bytes?.length === wanted.length && Buffer.compare(bytes, wanted) === 0;
}
