import { expect, test } from "bun:test";
import { RowSorter } from "../../../../src/cli/import/exports/row-sorter.ts";
import { AWKWARD_RECORDS } from "../../../support/awkward-records.ts";
import { shuffled } from "../exported-rows.ts";

test("rows from many runs are merged in order, with every byte and their event times", () => {
  const large = { key: null, headers: [], body: new Uint8Array(100_000).fill(7) };
  const records = [...AWKWARD_RECORDS, large, ...AWKWARD_RECORDS];
  const rows = records.map((record, at) => ({
    ...record,
    origin: { timestampMs: Math.floor(at / 6), segment: Math.floor(at / 2) % 3, seq: at },
    eventTimeMs: at % 2 === 0 ? at : undefined,
  }));
  using sorter = new RowSorter(200);
  for (const row of shuffled(rows)) sorter.add({ ...row, unit: "row", number: 1 }, row.origin);
  const runs = sorter.finish();
  expect(runs.length).toBeGreaterThan(3);
  expect([...sorter.merge(runs)].map(({ unit: _unit, number: _number, run: _run, ...row }) => row)).toEqual(rows);
});
