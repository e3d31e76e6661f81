/** Runs a filter as a search does. */
import { runInline } from "../../../src/lib/async/work-queue.ts";
import type { EncodedRecord } from "../../../src/services/schemas/record-decoder.ts";
import { compileFilter, compileQuickTest, type FilterResult, type FilterTerms } from "../../../src/services/search/record-filter.ts";
import { batchOf, plainRecord } from "../../engine/records/record-fixtures.ts";

/** Returns the filter's result for each record. Throws if the quick test gives another. */
export function resultsOf(given: Partial<FilterTerms>, records: readonly EncodedRecord[]): FilterResult[] {
  const terms = { header: [], where: [], ...given };
  const filter = compileFilter(terms);
  const quickTest = compileQuickTest(terms);
  const batch = batchOf(0, 0, records);
  const cursor = batch.cursorAt(0);
  return records.map((record, offset) => {
    if (offset > 0) cursor.next();
    const result = runInline(filter(record));
    const quickResult = quickTest(cursor) ?? result;
    if (quickResult !== result) throw new Error(`${JSON.stringify(terms)} gave ${quickResult} and ${result} for record ${offset}`);
    return result;
  });
}

/** Returns the bodies that match. */
export function matching(terms: Partial<FilterTerms>, bodies: readonly string[]): string[] {
  const results = resultsOf(terms, bodies.map(plainRecord));
  return bodies.filter((_, at) => results[at] === "match");
}
