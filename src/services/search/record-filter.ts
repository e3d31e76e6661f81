/** Decides whether a record matches a search. A filter is only ever compared, never run as code, and no character of it has a special meaning in a pattern. */
import { spellingsOfKey } from "../../domain/key-spellings.ts";
import type { Steps } from "../../lib/async/work-queue.ts";
import { equalBytes, utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { MIB } from "../../lib/units.ts";
import { compileTextSearch, type SearchedRecord, STEP_BYTES } from "./byte-search.ts";
import { ConditionEvaluator, type Verdict } from "./condition-evaluator.ts";
import { parseConditions } from "./condition-parser.ts";

const TERMS_MAX = 16;
const TERM_CHARACTERS_MAX = 1024;
/** Parsing cannot pause, so a larger body would hold up other requests. */
const PARSED_BYTES_MAX = MIB;
const ID_FRAME_BYTES = 5;
const GUID_FRAME_BYTES = 17;
/** A byte that is not UTF-8 spoils only the string that has it. */
export const lenientDecoder = new TextDecoder();
const NO_BYTES = new Uint8Array(0);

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

/** The parts of a filter. `quick-test.ts` is built from these alone, and never sees the terms. */
export interface FilterParts {
  /** The key must be one of these, or null for any key. */
  readonly keys: readonly Uint8Array[] | null;
  /** A record must have each of them. A null value stands for any. */
  readonly headers: readonly { readonly name: string; readonly value: Uint8Array | null }[];
  /** Empty if the search has none. */
  readonly text: string;
  readonly conditions: ConditionEvaluator;
}

export interface RecordFilter {
  /** Takes a record whose key and body are already decoded. One record must be finished before the next is started. */
  (record: FilteredRecord): Steps<FilterResult>;
  readonly parts: FilterParts;
}

/** Throws `bad_request`. */
export function compileFilter(terms: FilterTerms): RecordFilter {
  const parts = partsOf(terms);
  const { keys, headers, text, conditions } = parts;
  const containsText = text === "" ? null : compileTextSearch(text);
  function* filter(record: FilteredRecord): Steps<FilterResult> {
    const body = record.bodyWithTypes ?? record.body ?? NO_BYTES;
    if (keys !== null && !keys.some((key) => isEqual(record.key, key))) return "mismatch";
    for (const { name, value } of headers) {
      if (!record.headers.some((header) => header.name === name && (value === null || isEqual(header.value, value)))) return "mismatch";
    }
    if (containsText !== null && !(yield* containsText(record))) return resultWithoutText(body, 0, body.length);
    if (conditions.tests.length === 0) return "match";
    const unread = resultWithoutReading(body, 0, body.length) ?? conditions.read(lenientDecoder.decode(body), record.isDecoded);
    if (unread !== null) return unread;
    let result: Verdict = "match";
    for (const test of conditions.tests) {
      if (body.length > STEP_BYTES) yield;
      result = both(result, test);
    }
    return result;
  }
  return Object.assign(filter, { parts });
}

function partsOf({ key, text = "", header, where }: FilterTerms): FilterParts {
  const isTooLong = header.length + where.length > TERMS_MAX || [text, ...where].some(({ length }) => length > TERM_CHARACTERS_MAX);
  const conditions = isTooLong ? [] : where.flatMap(parseConditions);
  if (isTooLong || header.length + conditions.flatMap(({ operands }) => operands).length > TERMS_MAX) {
    const limit = `a search may have ${TERMS_MAX} conditions of ${TERM_CHARACTERS_MAX} characters, and each value of a list counts as one`;
    throw new PicoError("bad_request", `${limit}; shorten it`);
  }
  // A string key that has a schema is decoded to JSON, with quotes.
  const keys = key === undefined ? null : spellingsOfKey(utf8Encoder.encode(key));
  const headers = header.map((term) => {
    const [name = "", value] = term.split(/=(.*)/s);
    return { name, value: value === undefined ? null : utf8Encoder.encode(value) };
  });
  return { keys, headers, text, conditions: new ConditionEvaluator(conditions) };
}

/** The result for a record with this body that has the key and the headers, but not the text. */
export function resultWithoutText(bytes: Uint8Array, start: number, end: number): "framed" | "mismatch" {
  return startsWithFrame(bytes, start, end) ? "framed" : "mismatch";
}

/** The result of conditions for a body that they do not read, or null if they do. */
export function resultWithoutReading(bytes: Uint8Array, start: number, end: number): Exclude<FilterResult, "match"> | null {
  if (start === end) return "mismatch";
  if (startsWithFrame(bytes, start, end)) return "framed";
  return end - start > PARSED_BYTES_MAX ? "too_large" : null;
}

/** Adds one more condition to the verdict of the earlier ones. A mismatch is final, and a misfit leaves the result in doubt. */
export function both(earlier: Verdict, test: () => Verdict): Verdict {
  if (earlier === "mismatch") return earlier;
  const verdict = test();
  return verdict === "match" ? earlier : verdict;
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

function isEqual(bytes: Uint8Array | null, wanted: Uint8Array): boolean {
  return bytes !== null && equalBytes(bytes, wanted);
}
