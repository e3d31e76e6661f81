import { expect, test } from "bun:test";
import { findExportNames } from "../../../src/cli/import/input/exported-row.ts";
import { streamDirectoryOf } from "../../../src/cli/import/sources.ts";

const COLUMNS = ["pico_timestamp", "pico_key", "key_binary", "headers", "value", "value_binary", "pico_date"];

test("an export that a query engine has saved again is recognized by its prefixed columns", () => {
  const nameOf = findExportNames(COLUMNS, "the file");
  expect([nameOf?.("timestamp"), nameOf?.("key"), nameOf?.("value")]).toEqual(["pico_timestamp", "pico_key", "value"]);
});

test("a field beside the prefixed column is not taken for the record's key", () => {
  expect(() => findExportNames([...COLUMNS, "key"], "the file")).toThrow('also "key", which is not part of a record');
});

test.each(["date", "pico_date"])("the files in directories of %s belong to the stream above them", (day) => {
  expect(streamDirectoryOf({ name: `lake/orders/${day}=2030-01-31/a.parquet` })).toBe("lake/orders");
});
