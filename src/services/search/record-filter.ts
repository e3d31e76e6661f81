/** Decides whether a record matches a search. A filter is only ever compared, never run as code, and no character of it has a special meaning in a pattern. */
import { isAscii } from "node:buffer";
import type { RecordBatchView, RecordCursor } from "../../engine/records/record-batch-view.ts";
import type { Steps } from "../../lib/async/work-queue.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { MIB } from "../../lib/units.ts";
import { compileTextSearch, type SearchedRecord, STEP_BYTES } from "./byte-search.ts";
import { ConditionEvaluator, type Verdict } from "./condition-evaluator.ts";
import type { Misfit } from "./condition-order.ts";
import { parseConditions } from "./condition-parser.ts";
import { compilePlainSearch, compileSearchChoice } from "./piece-search.ts";

const TERMS_MAX = 16;
const TERM_CHARACTERS_MAX = 1024;
/** Parsing cannot pause, so a larger body would hold up other requests. */
const PARSED_BYTES_MAX = MIB;
const ID_FRAME_BYTES = 5;
const GUID_FRAME_BYTES = 17;
/** A byte that is not UTF-8 spoils only the string that has it. */
const lenientDecoder = new TextDecoder();

/** A record must match all of them. */
export interface FilterTerms {
  readonly key?: string | undefined;
  readonly text?: string | undefined;
  /** `name` or `name=value`. */
  readonly header: readonly string[];
  /** Conditions such as `.total > 100`. */
  readonly where: readonly string[];
  /** Whether the records are those of finished jobs (`job-bodies.ts`). */
  readonly isOfJobs?: boolean;
}

/**
 * Why a body could not be searched. `framed` means that it starts with a schema registry's frame and was not decoded, which also hides
 * its numbers and names from a search for text. The others concern only conditions.
 */
export type UnreadableReason = "too_large" | "not_json" | "framed";
/** A record that fails on its key or headers is a mismatch, whatever its body. */
export type FilterResult = Verdict | UnreadableReason;

export interface FilteredRecord extends SearchedRecord {
  /** What conditions read instead of the body, if one of them names `@type`. */
  readonly bodyWithTypes?: Uint8Array | undefined;
  /** Whether a schema gave the body. Its numbers are then exact, and never the long print of a double. */
  readonly isDecoded?: boolean;
}

/** Takes a record whose key and body are already decoded. One record must be finished before the next is started. */
export type RecordFilter = (record: FilteredRecord) => Steps<FilterResult>;

/** Throws `bad_request`. */
export function compileFilter({ key, text = "", header, where }: FilterTerms): RecordFilter {
  const isTooLong = header.length + where.length > TERMS_MAX || [text, ...where].some(({ length }) => length > TERM_CHARACTERS_MAX);
  const conditions = isTooLong ? [] : where.flatMap(parseConditions);
  if (isTooLong || header.length + conditions.length > TERMS_MAX) {
    throw new PicoError("bad_request", `a search may have ${TERMS_MAX} conditions of ${TERM_CHARACTERS_MAX} characters; shorten it`);
  }
  // A string key that has a schema is decoded to JSON, with quotes.
  const keys = key === undefined ? null : [key, JSON.stringify(key)].map(equalTo);
  const headers = header.map((term) => {
    const [name, value] = term.split(/=(.*)/s);
    return { name, accepts: value === undefined ? () => true : equalTo(value) };
  });
  const containsText = compileTextSearch(text);
  const evaluator = new ConditionEvaluator(conditions);
  return function* (record) {
    const body = record.bodyWithTypes ?? record.body;
    if (keys !== null && !keys.some((accepts) => accepts(record.key))) return "mismatch";
    if (!headers.every(({ name, accepts }) => record.headers.some((each) => each.name === name && accepts(each.value)))) return "mismatch";
    const isFramed = body !== null && startsWithFrame(body, 0, body.length);
    if (text !== "" && !(yield* containsText(record))) return isFramed ? "framed" : "mismatch";
    if (conditions.length === 0) return "match";
    if (body === null || body.length === 0) return "mismatch";
    if (isFramed) return "framed";
    if (body.length > PARSED_BYTES_MAX) return "too_large";
    const unreadable = evaluator.read(lenientDecoder.decode(body), record.isDecoded);
    if (unreadable !== null) return unreadable;
    let result: Verdict = "match";
    for (const test of evaluator.tests) {
      if (body.length > STEP_BYTES) yield;
      const verdict = test();
      if (verdict === "mismatch") return verdict;
      if (verdict !== "match") result = verdict;
    }
    return result;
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
  const mayHaveKeyOrHeader = compilePlainSearch(key || header[0]?.split("=").at(-1) || "");
  const chooseSearch = compileSearchChoice(text);
  const searchesOf = oncePerBatch(({ bytes, metaStart, bodiesStart, end }) => ({
    inMeta: chooseSearch(bytes, metaStart, bodiesStart),
    inBody: chooseSearch(bytes, bodiesStart, end),
  }));
  const mayHaveText = ({ batch, extrasStart, metaEnd, bodyStart, bodyLength }: RecordCursor): boolean => {
    const { inMeta, inBody } = searchesOf(batch);
    return inMeta(batch.bytes, extrasStart, metaEnd) || inBody(batch.bytes, bodyStart, bodyStart + bodyLength);
  };
  const bodyTextOf = makeBodyDecoder();
  const evaluator = new ConditionEvaluator(where.flatMap(parseConditions));
  // A piece does not prove that the record has the key, header or text, without which it is a mismatch.
  const hasKeyOrHeader = key !== undefined || header.length > 0;
  const framed = hasKeyOrHeader ? null : "framed";
  const hasOnlyConditions = !hasKeyOrHeader && text === "";
  return (cursor) => {
    if (cursor.sizeBytes > STEP_BYTES) return null;
    const { batch, extrasStart, metaEnd, bodyStart, bodyLength } = cursor;
    const { bytes } = batch;
    const bodyEnd = bodyStart + bodyLength;
    if (hasKeyOrHeader && !mayHaveKeyOrHeader(bytes, extrasStart, metaEnd)) return "mismatch";
    if (text !== "" && !mayHaveText(cursor)) return startsWithFrame(bytes, bodyStart, bodyEnd) ? framed : "mismatch";
    if (where.length === 0) return null;
    if (bodyLength <= 0) return "mismatch";
    if (startsWithFrame(bytes, bodyStart, bodyEnd)) return framed;
    const unreadable = evaluator.read(bodyTextOf(cursor));
    if (unreadable !== null) return hasOnlyConditions ? unreadable : null;
    let misfit: Misfit | null = null;
    for (const test of evaluator.tests) {
      const verdict = test();
      if (verdict === "mismatch") return verdict;
      if (verdict !== "match") misfit = verdict;
    }
    return hasOnlyConditions ? misfit : null;
  };
}

/** Decoding the bodies of a batch at once is faster than one by one. Only ASCII keeps their positions. */
function makeBodyDecoder(): (cursor: RecordCursor) => string {
  const asciiBodiesOf = oncePerBatch(({ bytes, bodiesStart, end }) => {
    const bodies = bytes.subarray(bodiesStart, end);
    return bodies.length <= PARSED_BYTES_MAX && isAscii(bodies) ? lenientDecoder.decode(bodies) : null;
  });
  return ({ batch, bodyStart, bodyLength }) => {
    const start = bodyStart - batch.bodiesStart;
    return (
      asciiBodiesOf(batch)?.slice(start, start + bodyLength) ??
      lenientDecoder.decode(batch.bytes.subarray(bodyStart, bodyStart + bodyLength))
    );
  };
}

/** Remembers the result for the latest batch. */
function oncePerBatch<T>(compute: (batch: RecordBatchView) => T): (batch: RecordBatchView) => T {
  let latest: { readonly batch: RecordBatchView; readonly result: T } | null = null;
  return (batch) => {
    if (latest?.batch !== batch) latest = { batch, result: compute(batch) };
    return latest.result;
  };
}

/** Returns the path of each condition as a column would have it, such as `event.@type`. An index is a step too: `items.0.sku`. */
export function pathsOf({ where }: Pick<FilterTerms, "where">): string[] {
  return where.flatMap(parseConditions).map(({ steps }) => steps.join("."));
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
