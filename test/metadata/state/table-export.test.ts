/** The names of a table's files say which of them a backfill has done, so their form is a stored format. */
import { expect, test } from "bun:test";
import { backfillMark, isStaleFile } from "../../../src/metadata/state/table-export.ts";

const backfillOf = (id: number) => ({ id, doneRecords: 0, remainingRecords: null, staleVersion: 1, error: null });

// Release 0.4.0 wrote these names, the first before its backfill with the id 2.
test.each([
  ["1-0-70da4c9f8420ddc3.parquet", true],
  ["1-1-b2-34187beaefbed36d.parquet", false],
  ["merged-b2-da980d62894384cc.parquet", false],
])("whether the file %s of 0.4.0 is stale for its backfill is %p, and it is for any later one", (name, isStale) => {
  const key = `_iceberg/s/adf890d1-4/data/2026-12-29/${name}`;
  expect([2, 3, 23].map((id) => isStaleFile(key, backfillOf(id)))).toEqual([isStale, true, true]);
});

test("a new file gets the mark that 0.4.0 looks for", () => {
  expect([backfillMark(undefined), backfillMark(backfillOf(2))]).toEqual(["", "-b2"]);
});
