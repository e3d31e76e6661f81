import { expect, test } from "bun:test";
import type { NewRecord } from "../../../src/engine/records/record.ts";
import { RecordCursor } from "../../../src/engine/records/record-batch-view.ts";
import { runInline } from "../../../src/lib/async/work-queue.ts";
import { decodeForFilter } from "../../../src/services/search/decoded-record.ts";
import { compileOmissionTest } from "../../../src/services/search/omissions.ts";
import { QuickTest } from "../../../src/services/search/quick-test.ts";
import { compileFilter, type FilterTerms, type RecordFilter } from "../../../src/services/search/record-filter.ts";
import { batchOf, withGaps } from "../../engine/records/record-fixtures.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { SearchCases } from "./search-cases.ts";

const CASE_COUNT = 800;
const RECORD_COUNT = 200;

/** Cuts the records into batches of random sizes, which may have gaps. */
function storedCursors(random: SeededRandom, records: readonly NewRecord[]): RecordCursor[] {
  const batches = [];
  for (let offset = 0; offset < records.length; ) {
    const count = 1 + random.below(random.pick([3, 100]));
    batches.push(batchOf(offset, 0, records.slice(offset, offset + count)));
    offset += count;
  }
  const stored = random.below(4) === 0 ? withGaps(batches, () => random.below(10) > 0) : batches;
  return stored.map((batch) => new RecordCursor(batch));
}

/** Returns a function that gives what a search reports for a record. */
function compileReport(terms: FilterTerms) {
  const omissionOf = compileOmissionTest(terms);
  return (filter: RecordFilter, cursor: RecordCursor): string => {
    const decoded = decodeForFilter(cursor.record(), null, false);
    const result = runInline(filter(decoded));
    return omissionOf({ ...decoded, isPayload: cursor.isReference }, result) ?? result;
  };
}

test("the quick test and learned layouts give the same results as the filter alone", () => {
  const quickResults = new Set<string | null>();
  let matchCount = 0;
  for (let seed = 0; seed < CASE_COUNT; seed++) {
    const random = new SeededRandom(seed);
    const cases = new SearchCases(random);
    const terms = cases.terms();
    const report = compileReport(terms);
    const filter = compileFilter(terms);
    const quickTest = new QuickTest(filter.parts);
    for (const cursor of storedCursors(random, cases.records(RECORD_COUNT))) {
      while (cursor.next()) {
        // A new filter has learned no layouts.
        const expected = report(compileFilter(terms), cursor);
        const quickResult = quickTest.resultOf(cursor);
        const actual = quickResult ?? report(filter, cursor);
        if (actual !== expected) {
          const body = new TextDecoder().decode(cursor.body() ?? undefined);
          throw new Error(`seed ${seed}: ${JSON.stringify(terms)} gave ${actual} instead of ${expected} at ${cursor.offset}: ${body}`);
        }
        quickResults.add(quickResult);
        if (actual === "match") matchCount += 1;
      }
    }
  }
  expect(quickResults).toEqual(new Set([null, "mismatch", "framed", "framed_key", "not_json", "unreadable_field", "unreadable_value"]));
  expect(matchCount).toBeGreaterThan((CASE_COUNT * RECORD_COUNT) / 50);
}, 300_000);
