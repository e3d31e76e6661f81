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
const ID_FRAME_BYTES = 5;
const GUID_FRAME_BYTES = 17;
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

/**
 * Why a body could not be searched. `framed` means that it starts with a schema registry's frame and was not decoded, which also hides
 * its numbers and names from a search for text. The others concern only conditions.
 */
export type UnreadableReason = "too_large" | "not_json" | "framed";
/** A record that fails on its key or headers is a mismatch, whatever its body. */
export type FilterResult = "match" | "mismatch" | UnreadableReason;

/** Takes a record whose key and body are already decoded. */
export type RecordFilter = (record: EncodedRecord) => Steps<FilterResult>;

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
    const { body } = record;
    if (keys !== null && !keys.some((accepts) => accepts(record.key))) return "mismatch";
    if (!headers.every(({ name, accepts }) => record.headers.some((each) => each.name === name && accepts(each.value)))) return "mismatch";
    const isFramed = body !== null && startsWithFrame(body, 0, body.length);
    if (text !== "" && !(yield* containsText(record))) return isFramed ? "framed" : "mismatch";
    if (conditions.length === 0) return "match";
    if (body === null || body.length === 0) return "mismatch";
    if (isFramed) return "framed";
    if (body.length > PARSED_BYTES_MAX) return "too_large";
    const value = parseJson(lenientDecoder.decode(body), isExact);
    if (value === undefined) return "not_json";
    for (const holds of conditions) {
      if (body.length > STEP_BYTES) yield;
      if (!holds(value)) return "mismatch";
    }
    return "match";
  };
}

/**
 * Returns a test that rules out most stored records without copying them. It gives the result that the filter would give, or null to
 * leave the record to the filter, as it does with every match. It is not for records that have to be decoded.
 */
export function compileQuickTest({
  key,
  text = "",
  header,
  where,
}: FilterTerms): (cursor: RecordCursor) => Exclude<FilterResult, "match"> | null {
  const mayHaveKeyOrHeader = compilePieceSearch(key || header[0]?.split("=").at(-1) || "");
  const mayHaveText = compilePieceSearch(text);
  const conditions = where.map(parseCondition).map(compileCondition);
  const isExact = where.some(needsAllDigits);
  // A piece does not prove that the record has the key, header or text, without which it is a mismatch.
  const hasKeyOrHeader = key !== undefined || header.length > 0;
  const framed = hasKeyOrHeader ? null : "framed";
  const notJson = hasKeyOrHeader || text !== "" ? null : "not_json";
  return (cursor) => {
    if (cursor.sizeBytes > STEP_BYTES) return null;
    const { batch, extrasStart, metaEnd, bodyStart, bodyLength } = cursor;
    const { bytes } = batch;
    const bodyEnd = bodyStart + bodyLength;
    if (hasKeyOrHeader && !mayHaveKeyOrHeader(bytes, extrasStart, metaEnd)) return "mismatch";
    if (text !== "" && !mayHaveText(bytes, extrasStart, metaEnd) && !mayHaveText(bytes, bodyStart, bodyEnd)) {
      return startsWithFrame(bytes, bodyStart, bodyEnd) ? framed : "mismatch";
    }
    if (conditions.length === 0) return null;
    if (bodyLength <= 0) return "mismatch";
    if (startsWithFrame(bytes, bodyStart, bodyEnd)) return framed;
    const value = parseJson(lenientDecoder.decode(bytes.subarray(bodyStart, bodyEnd)), isExact);
    if (value === undefined) return notJson;
    return conditions.every((holds) => holds(value)) ? null : "mismatch";
  };
}

/** Returns the path of each condition as a column would have it, such as `event.@type`. An index is a step too: `items.0.sku`. */
export function pathsOf({ where }: Pick<FilterTerms, "where">): string[] {
  return where.map(parseCondition).map(({ steps }) => steps.join("."));
}

/** A frame is a zero byte and a positive 32-bit id, or a one and a GUID. */
export function startsWithFrame(bytes: Uint8Array, start: number, end: number): boolean {
  if (end - start < ID_FRAME_BYTES) return false;
  return bytes[start] === 0 ? (bytes[start + 1] ?? 0) < 0x80 : bytes[start] === 1 && end - start >= GUID_FRAME_BYTES;
}

function equalTo(text: string): (bytes: Uint8Array | null) => boolean {
  const wanted = utf8Encoder.encode(text);
  return (bytes) => bytes?.length === wanted.length && Buffer.compare(bytes, wanted) === 0;
}
