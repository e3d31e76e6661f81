import { expect, test } from "bun:test";
import { formatOfName, isDataName } from "../../../src/cli/import/file-format.ts";

test.each([
  ["orders.parquet", "parquet"],
  ["orders.ndjson", "jsonl"],
  ["ORDERS.TSV", "csv"],
  ["orders.csv.gz", "csv"],
  ["orders.json.ZST", "jsonl"],
  ["orders.csv.bak", null],
  ["exports.csv/orders", null],
] as const)("the name %s gives the format %s", (path, format) => {
  expect(formatOfName(path)).toBe(format);
});

test("archives and the parts of Spark and Hive count as data, but notes and backups do not", () => {
  const data = ["orders.zip", "out/part-00000", "out/000000_0", "orders.jsonl.1"];
  const others = ["README.md", "orders.csv.bak", "part-00000/notes.txt"];
  expect([...data, ...others].filter(isDataName)).toEqual(data);
});
