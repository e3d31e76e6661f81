/** The stored bytes of a stream's row with an export. They must never change. */
import { expect, test } from "bun:test";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";
import { TopicFixture } from "../topic-fixture.ts";

const plan = { to: 9, key: "k", format: "jsonl", sizeBytes: 3 } as const;

test("a stream with an export has a row of version 4, and of version 5 with a table", () => {
  const files = { format: "parquet", intervalMs: 5, exportedOffset: 1, fileCount: 2, plan, flushIndex: 4, flushedIndex: 3, error: "x" };
  const settings = { contentType: "t", ttlSeconds: null, expiresAtMs: null };
  const ownership = { streamEpoch: 1, owner: null, deadlineMs: null, transfer: null };
  const entry = {
    streamId: 7,
    name: "/",
    settings,
    createdAtMs: 6,
    ...ownership,
    startOffset: 2,
    isClosed: false,
    fork: null,
    forkCount: 0,
    isDeleted: false,
    files,
  };
  const hex = "04012f01740000060100000200000000000000" + "01010501020109016b02030403010178";
  expect(encodeRowValue({ kind: "stream", entry }).toHex()).toBe(hex);
  expect(decodeRow("s7", Uint8Array.fromHex(hex))).toEqual({ kind: "stream", entry });

  const otherFiles = { isTable: false, exportedOffset: 8, fileCount: 1, plan: null };
  const columns = { schemaId: 1, nextColumnId: 102, list: [{ id: 101, name: "a", type: "long", path: "b", misfitCount: 3 }] };
  const table = { tableId: 5, version: 2, schemaId: 1, waiting: [{ key: "k", recordCount: 4, dueAtMs: 6 }], error: null };
  const withTable = { kind: "stream", entry: { ...entry, otherFiles, columns, table } };
  const extras = "1e00080100" + "1f01660165016102016203" + "2005020101016b040600" + "00";
  const tableHex = `05012f017400000601000002000000000000000101010501020109016b02030403010178${extras}`;
  expect(encodeRowValue(withTable).toHex()).toBe(tableHex);
  expect(decodeRow("s7", Uint8Array.fromHex(tableHex))).toEqual(withTable);

  const backfill = { id: 1, doneRecords: 4, remainingRecords: 9, staleVersion: 2, error: null };
  const withBackfill = { kind: "stream", entry: { ...withTable.entry, backfill } };
  expect(encodeRowValue(withBackfill).toHex()).toBe(`${tableHex.slice(0, -2)}2101040109020000`);
  expect(decodeRow("s7", encodeRowValue(withBackfill))).toEqual(withBackfill);

  const replacedColumns = [{ id: 101, type: "long", successorId: 102 }];
  const backfillDetails = { refillsAll: true, newColumnIds: [102], replacedColumns, abandonedKeys: ["k"] };
  const withDetails = { kind: "stream", entry: { ...withTable.entry, backfillDetails } };
  expect(encodeRowValue(withDetails).toHex()).toBe(`${tableHex.slice(0, -2)}280101660165026601016b00`);
  expect(decodeRow("s7", encodeRowValue(withDetails))).toEqual(withDetails);

  const withFormer = { kind: "stream", entry: { ...withTable.entry, formerColumns: [{ id: 101, type: "long", successorId: 102 }] } };
  expect(encodeRowValue(withFormer).toHex()).toBe(`${tableHex.slice(0, -2)}230165026600`);
  expect(decodeRow("s7", encodeRowValue(withFormer))).toEqual(withFormer);

  const withFields = { kind: "stream", entry: { ...withTable.entry, formerFields: [{ name: "a", path: "b", untilMs: 9 }] } };
  expect(encodeRowValue(withFields).toHex()).toBe(`${tableHex.slice(0, -2)}2401016101620900`);
  expect(decodeRow("s7", encodeRowValue(withFields))).toEqual(withFields);

  const withNames = { kind: "stream", entry: { ...withTable.entry, standardNames: { prefixed: ["key"], isFrozen: true } } };
  expect(encodeRowValue(withNames).toHex()).toBe(`${tableHex.slice(0, -2)}2501036b65790100`);
  expect(decodeRow("s7", encodeRowValue(withNames))).toEqual(withNames);

  const pending = [{ id: 102, name: "a", type: "double", path: "b", misfitCount: 0 }];
  const withWidening = { kind: "stream", entry: { ...withTable.entry, widening: { columnIds: [101, 102], pending } } };
  expect(encodeRowValue(withWidening).toHex()).toBe(`${tableHex.slice(0, -2)}26026566016601610301620000`);
  expect(decodeRow("s7", encodeRowValue(withWidening))).toEqual(withWidening);
});

test.each(["t1", "s1"])("the row %s keeps its standard names, also without columns or a table", (key) => {
  const fixture = new TopicFixture();
  const plain = fixture.state.row(key) ?? expect.unreachable();
  const row = { ...plain, entry: { ...plain.entry, standardNames: { prefixed: ["key"], isFrozen: true } } };
  expect(decodeRow(key, encodeRowValue(row))).toEqual(row);
});
