import type { ColumnExtractor, ExtractedRecord } from "../../src/services/export/formats/column-extractor.ts";
import type { ColumnValue } from "../../src/services/values/column-values.ts";

/** Returns the values of each column. */
export function extractColumns(extractor: ColumnExtractor, records: readonly ExtractedRecord[]): (ColumnValue | null)[][] {
  const rows = records.map((record) => [...extractor.valuesOf(record)]);
  return (rows[0] ?? []).map((_, column) => rows.map((row) => row[column] ?? null));
}
