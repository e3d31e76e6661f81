/** Runs a filter as a search does. */
import { runInline } from "../../../src/lib/async/work-queue.ts";
import type { EncodedRecord } from "../../../src/services/schemas/record-decoder.ts";
import { decodeForFilter } from "../../../src/services/search/decoded-record.ts";
import { compileOmissionTest } from "../../../src/services/search/omissions.ts";
import { QuickTest } from "../../../src/services/search/quick-test.ts";
import { compileFilter, type FilterResult, type FilterTerms } from "../../../src/services/search/record-filter.ts";
import { batchOf, plainRecord } from "../../engine/records/record-fixtures.ts";

/** Returns the filter's result for each record. Throws if the quick test disagrees with it. */
export function resultsOf(given: Partial<FilterTerms>, records: readonly EncodedRecord[]): FilterResult[] {
  const terms = { header: [], where: [], ...given };
  const filter = compileFilter(terms);
  const omissionOf = compileOmissionTest(terms);
  const quickTest = new QuickTest(compileFilter(terms).parts);
  const batch = batchOf(0, 0, records);
  const cursor = batch.cursorAt(0);
  return records.map((record, offset) => {
    if (offset > 0) cursor.next();
    const result = runInline(filter(record));
    const reported = omissionOf({ ...decodeForFilter(record, null, false), isPayload: false }, result) ?? result;
    const quickResult = quickTest.resultOf(cursor) ?? reported;
    if (quickResult !== reported) throw new Error(`${JSON.stringify(terms)} gave ${quickResult} and ${reported} for record ${offset}`);
    return result;
  });
}

/** Returns the bodies that match. */
export function matching(terms: Partial<FilterTerms>, bodies: readonly string[]): string[] {
  const results = resultsOf(terms, bodies.map(plainRecord));
  return bodies.filter((_, at) => results[at] === "match");
}
