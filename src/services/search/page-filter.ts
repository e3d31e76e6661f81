/** Finds the matches in one page of a search, and counts the records that cannot be searched. */

import type { PageSlice } from "../../engine/read/page-builder.ts";
import { copyRecord, type StoredRecord } from "../../engine/records/record.ts";
import type { RecordCursor } from "../../engine/records/record-batch-view.ts";
import { type Job, waitFor } from "../../lib/async/work-queue.ts";
import type { RecordDecoder } from "../schemas/record-decoder.ts";
import { isTypePath } from "../schemas/type-names.ts";
import { STEP_BYTES } from "./byte-search.ts";
import { decodeForFilter } from "./decoded-record.ts";
import { compileJobBodyTest } from "./job-bodies.ts";
import { addOmissions, compileOmissionTest, type OmissionCounts, type OmissionReason } from "./omissions.ts";
import { QuickTest } from "./quick-test.ts";
import { compileFilter, type FilterTerms, pathsOf, type RecordFilter } from "./record-filter.ts";

/** What a record costs in a step besides its bytes. */
const RECORD_COST_BYTES = 128;
/** What the quick test of a record costs in a step, as a share of what the filter costs. */
const QUICK_SHARE = 1 / 16;
const QUICK_SHARE_WITH_CONDITIONS = 1 / 3;

export interface PageSearch {
  readonly terms: FilterTerms;
  readonly untilMs: number | null;
  readonly matchesMax: number;
}

/** The first record of the page that was not searched. */
export interface EarlyEnd {
  readonly offset: number;
  readonly reason: "until" | "matches_max";
}

export class PageFilter {
  /** Copies, which stay valid when the page's memory is released. */
  readonly matches: StoredRecord[] = [];
  readonly omissions: OmissionCounts = {};
  skipped = 0;
  readBytes = 0;
  matchBytes = 0;
  readonly #filter: RecordFilter;
  readonly #omissionOf: ReturnType<typeof compileOmissionTest>;
  readonly #unreadJobBodyOf: ReturnType<typeof compileJobBodyTest> | null;
  readonly #quickTest: QuickTest | null;
  readonly #quickShare: number;
  readonly #needsTypes: boolean;
  #stepBytes = 0;

  constructor(
    private readonly search: PageSearch,
    /** Null if the records have no schemas. */
    private readonly decoder: RecordDecoder | null,
  ) {
    const { terms } = search;
    this.#filter = compileFilter(terms);
    this.#omissionOf = compileOmissionTest(terms);
    this.#unreadJobBodyOf = terms.isOfJobs ? compileJobBodyTest(terms) : null;
    this.#quickTest = decoder === null ? new QuickTest(this.#filter.parts) : null;
    this.#quickShare = terms.where.length > 0 ? QUICK_SHARE_WITH_CONDITIONS : QUICK_SHARE;
    this.#needsTypes = pathsOf(terms).some(isTypePath);
  }

  /** Returns null if it has searched all records. */
  *run(slices: readonly PageSlice[]): Job<EarlyEnd | null> {
    for (const { batch, from, to } of slices) {
      const cursor = batch.cursorAt(from);
      do {
        const stop = this.#passQuickly(cursor, to);
        if (stop === "until" || stop === "matches_max") return { offset: cursor.offset, reason: stop };
        if (this.#stepBytes >= STEP_BYTES) {
          this.#stepBytes = 0;
          yield;
        }
        if (stop === "candidate") yield* this.#applyFilter(cursor);
      } while (advance(cursor, to));
    }
    return null;
  }

  /**
   * Moves over the records that need no filter. The cursor stays on a record that does, on the first that must not be searched, or on the
   * last one of the step or of the slice. This loop is apart from the generator, which the runtime optimizes far less.
   */
  #passQuickly(cursor: RecordCursor, to: number): "candidate" | "passed" | EarlyEnd["reason"] {
    const { untilMs, matchesMax } = this.search;
    do {
      if (untilMs !== null && cursor.timestampMs >= untilMs) return "until";
      if (this.matches.length === matchesMax) return "matches_max";
      this.readBytes += cursor.sizeBytes;
      this.#stepBytes += (RECORD_COST_BYTES + cursor.sizeBytes) * this.#quickShare;
      if (this.#needsFilter(cursor)) return "candidate";
    } while (this.#stepBytes < STEP_BYTES && advance(cursor, to));
    return "passed";
  }

  #needsFilter(cursor: RecordCursor): boolean {
    const unread = this.#unreadJobBodyOf?.(cursor) ?? null;
    if (unread !== null) {
      this.#skip(unread.reason);
      if (!unread.mayMatchElsewhere) return false;
    }
    const result = this.#quickTest?.resultOf(cursor) ?? null;
    if (result === null) return true;
    if (result !== "mismatch") this.#skip(result);
    return false;
  }

  *#applyFilter(cursor: RecordCursor): Job<void> {
    const { decoder } = this;
    const record = cursor.record();
    if (decoder?.isNew(record)) yield* waitFor(decoder.load([record]));
    const decoded = decodeForFilter(record, decoder, this.#needsTypes);
    const result = yield* this.#filter(decoded);
    this.#stepBytes += RECORD_COST_BYTES + cursor.sizeBytes + decoded.decodedBytes;
    if (result === "match") {
      this.matches.push(copyRecord(record));
      this.matchBytes += cursor.sizeBytes;
      return;
    }
    const { key, headers, body, hasDecodingProblem, isKeyFramedByHeader, isBodyFramedByHeader } = decoded;
    const unmatched = { key, headers, body, isPayload: cursor.isReference, hasDecodingProblem, isKeyFramedByHeader, isBodyFramedByHeader };
    const reason = this.#omissionOf(unmatched, result);
    if (reason !== null) this.#skip(reason);
  }

  #skip(reason: OmissionReason): void {
    this.skipped += 1;
    addOmissions(this.omissions, reason);
  }
}

/** Returns false if the cursor is on the last record below the offset `to`. */
function advance(cursor: RecordCursor, to: number): boolean {
  return cursor.offset + 1 < to && cursor.next();
}
