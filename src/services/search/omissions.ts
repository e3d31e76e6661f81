/** What a search could not look at. It is counted and explained, so that "no match" never hides a record. */
import { runInline } from "../../lib/async/work-queue.ts";
import type { EncodedRecord } from "../schemas/record-decoder.ts";
import { compileFilter, type FilterResult, type FilterTerms, startsWithFrame } from "./record-filter.ts";

/** A cursor lists the counts in this order, so a new reason goes last. */
export const OMISSION_REASONS = [
  "undecodable",
  "too_large",
  "not_json",
  "framed",
  "framed_key",
  "payload",
  "open_transaction",
  "unreadable_field",
  "unreadable_value",
] as const;
export type OmissionReason = (typeof OMISSION_REASONS)[number];
export type OmissionCounts = Partial<Record<OmissionReason, number>>;

export interface Omission {
  readonly reason: OmissionReason;
  readonly count: number;
  /** A whole sentence for the user, with the count and any remedy. */
  readonly message: string;
}

const EXPLANATIONS: Readonly<Record<OmissionReason, string>> = {
  undecodable: "the key or body cannot be decoded with its schema",
  too_large: "a condition reads a body only up to 1 MiB and 1,000 levels of nesting; search for text instead",
  not_json: "the body is not JSON; search for text instead of a condition",
  framed: "the body is binary; if it is Avro or Protobuf with a schema id, run pico topic set NAME --value-format registry",
  framed_key: "the key is binary; if it is Avro or Protobuf with a schema id, run pico topic set NAME --key-format registry",
  payload: "the body is a payload in the object store, which a search does not open",
  open_transaction: "the search stopped at an open Kafka transaction; search again once it has ended",
  unreadable_field: "a field cannot be read as the number or time that the condition has; to look for its text, use ~ instead",
  unreadable_value:
    "a field is a number or a time, but the condition's value is not; write it as in .total = 1250.75 and .at >= 2030-01-31T12:00:00Z",
};

export function explainOmission(reason: OmissionReason): string {
  return EXPLANATIONS[reason];
}

export function listOmissions(counts: OmissionCounts, ownExplanations: Partial<typeof EXPLANATIONS> = {}): Omission[] {
  return OMISSION_REASONS.flatMap((reason): Omission[] => {
    const count = counts[reason] ?? 0;
    if (count === 0) return [];
    const records = `${count.toLocaleString("en-US")} ${count === 1 ? "record" : "records"}`;
    // The records behind an open transaction may yet be aborted, and are not counted one by one.
    const message = `skipped ${reason === "open_transaction" ? "up to " : ""}${records}: ${ownExplanations[reason] ?? EXPLANATIONS[reason]}`;
    return [{ reason, count, message }];
  });
}

export function addOmissions(counts: OmissionCounts, reason: OmissionReason, count = 1): void {
  counts[reason] = (counts[reason] ?? 0) + count;
}

/** A record that did not match, with its key and body decoded as far as that was possible. */
export interface UnmatchedRecord extends EncodedRecord {
  readonly isPayload: boolean;
  readonly hasDecodingProblem: boolean;
  readonly isKeyFramedByHeader?: boolean;
  readonly isBodyFramedByHeader?: boolean;
}

/** Returns a function that says why a record might have matched after all, or null if it certainly does not. */
export function compileOmissionTest(terms: FilterTerms): (record: UnmatchedRecord, result: FilterResult) => OmissionReason | null {
  const { key, text = "", header, where } = terms;
  const readsBodies = text !== "" || where.length > 0;
  const keyAndHeaderFilter = compileFilter({ key, header, where: [] });
  return (record, result) => {
    if (result === "match") return null;
    if (record.hasDecodingProblem) return "undecodable";
    if (record.isPayload && readsBodies && runInline(keyAndHeaderFilter(record)) === "match") return "payload";
    if (record.isBodyFramedByHeader && readsBodies && runInline(keyAndHeaderFilter(record)) === "match") return "framed";
    if (result !== "mismatch") return result;
    if (key !== undefined && record.isKeyFramedByHeader) return "framed_key";
    return record.key === null ? null : omissionOfKey(key !== undefined, record.key, 0, record.key.length);
  };
}

/** Says why a mismatch with this key might have matched after all. */
export function omissionOfKey(searchesKey: boolean, bytes: Uint8Array, start: number, end: number): "framed_key" | null {
  return searchesKey && startsWithFrame(bytes, start, end) ? "framed_key" : null;
}
