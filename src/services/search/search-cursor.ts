/** The state of a search between two requests, and its form as text: numbers with dashes between them. */
import { invalidField } from "../../wire/schema-check.ts";
import { OMISSION_REASONS, type OmissionCounts } from "./omissions.ts";

export interface SearchState {
  /** An estimate of `searched` at the end. */
  total: number;
  /** The number of the topic's partitions when the search began, which keeps their order fixed. */
  partitionCount: number;
  searched: number;
  /** The records that were passed but could not be read. */
  skipped: number;
  /** The segment's place in the order of the search. */
  rank: number;
  streamId: number;
  offset: number;
  /** The segment's tail when the search reached it, so that appends cannot prolong the search. It is 0 before that. */
  end: number;
  omissions: OmissionCounts;
}

const FIELDS = ["total", "partitionCount", "searched", "skipped", "rank", "streamId", "offset", "end"] as const;
/** Any node may continue a cursor, so their length is fixed. There is one more count than reasons, whose place a new reason can take. */
const COUNT_PLACES = 10;
const NUMBER = /^\d{1,15}$/;

export function startingState(total: number, partitionCount: number): SearchState {
  return { total, partitionCount, searched: 0, skipped: 0, rank: 0, streamId: 0, offset: 0, end: 0, omissions: {} };
}

export function encodeCursor(state: SearchState): string {
  const counts = OMISSION_REASONS.map((reason) => state.omissions[reason] ?? 0);
  const unused = Array<number>(COUNT_PLACES - counts.length).fill(0);
  return [...FIELDS.map((field) => state[field]), ...counts, ...unused].join("-");
}

/** Throws `bad_request`. */
export function decodeCursor(cursor: string): SearchState {
  const parts = cursor.split("-");
  if (parts.length !== FIELDS.length + COUNT_PLACES || !parts.every((part) => NUMBER.test(part))) {
    throw invalidField("parameter", "cursor", "the next field of a response", cursor);
  }
  const state = startingState(0, 1);
  for (const field of FIELDS) state[field] = Number(parts.shift());
  for (const reason of OMISSION_REASONS) state.omissions[reason] = Number(parts.shift());
  return state;
}
