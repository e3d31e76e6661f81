import { expect, test } from "bun:test";
import { CLI_LINE_BYTES_MAX } from "../../../../src/cli/append/input-lines.ts";
import type { CsvDialect } from "../../../../src/cli/import/csv/csv-dialect.ts";
import { csvRows } from "../../../../src/cli/import/csv/csv-rows.ts";
import { RowJson } from "../../../../src/cli/import/csv/row-json.ts";

const STANDARD: CsvDialect = { delimiter: ",", escape: '"', isPadded: false };
const PADDED: CsvDialect = { ...STANDARD, isPadded: true };
const SPARK: CsvDialect = { ...STANDARD, escape: "\\" };
const UNQUOTED: CsvDialect = { ...STANDARD, escape: null };

/** Returns each row as its line and its cells, with `|` between them. */
function rowsOf(text: string, dialect: CsvDialect = STANDARD): string[] {
  const lines = text.split("\n").map((line) => Buffer.from(line));
  return Array.from(csvRows(lines, 1, dialect), ({ line, cells }) => [line, ...cells].join("|"));
}

test.each<[string, CsvDialect, string[]]>([
  ['"a,""b""",5" disk,""\n"c\nd",e\nf', STANDARD, ['1|a,"b"|5" disk|', "2|c\nd|e", "4|f"]],
  ['a,b\r"c\rd",e\nf', STANDARD, ["1|a|b", "1|c\rd|e", "2|f"]],
  ['a , " b, ""c"", " ,  "",d "e"', PADDED, ['1|a| b, "c", ||d "e"']],
  [String.raw`"C:\\","a\"b",c\\d\"`, SPARK, [String.raw`1|C:\|a"b|c\\d\"`]],
  ['"a,b"\n"', UNQUOTED, ['1|"a|b"', '2|"']],
  ['a→"b→c"', { ...STANDARD, delimiter: "→" }, ["1|a|b→c"]],
])("%j is split in the dialect %j", (text, dialect, rows) => {
  expect(rowsOf(text, dialect)).toEqual(rows);
});

test.each<[string, CsvDialect, string]>([
  ['a\n"b\nc"\n"d,e\nf', STANDARD, "line 4 opens a quote that is never closed"],
  ['a\n"b"c,d', STANDARD, "line 2 has a quoted cell that continues"],
  ['a\n"b,c\n"d",e\nf', STANDARD, "line 2 has a quoted cell that continues"],
  ['a\n"b" ,c', STANDARD, "line 2 has a quoted cell that continues"],
  ['a\nb,"c" ', STANDARD, "line 2 has a quoted cell that continues"],
  ['a, "b" c', PADDED, "line 1 has a quoted cell that continues"],
  ['"a""b"', SPARK, "line 1 has a quoted cell that continues"],
  [String.raw`"C:\temp"`, SPARK, "line 1 has a quoted cell that continues"],
])("%j is rejected in the dialect %j", (text, dialect, message) => {
  expect(() => rowsOf(text, dialect)).toThrow(message);
});

test("rows that cross the borders of chunks stay whole, and keep their line numbers", () => {
  const cells = [...Array.from({ length: 2000 }, (_, at) => `é"\n${"x".repeat(at % 200)}\n`), "long\n".repeat(50_000), "last"];
  let line = 1;
  const expected = cells.map((cell) => {
    const row = `${line}|${cell}|z`;
    line += cell.split("\n").length;
    return row;
  });
  expect(rowsOf(cells.map((cell) => `"${cell.replaceAll('"', '""')}",z`).join("\n"))).toEqual(expected);
});

test("an open quote is rejected at the size limit, before the rest of the file is read", () => {
  const filler = Buffer.alloc(1_000_000, "x");
  function* endlessLines(): Generator<Uint8Array> {
    yield* [Buffer.from("a"), Buffer.from('"b')];
    for (;;) yield filler;
  }
  expect(() => [...csvRows(endlessLines(), 1, STANDARD)]).toThrow(`the row on line 2 is longer than ${CLI_LINE_BYTES_MAX} bytes`);
});

test("members keep the order of the columns, whatever their names", () => {
  expect(new RowJson(["b", "2024", "1"]).format(["x", "y", "z"])).toBe('{"b":"x","2024":"y","1":"z"}');
  const json = new RowJson(["__proto__", "", "toJSON"]);
  expect(json.format(["x", "y", "z"])).toBe('{"__proto__":"x","column2":"y","toJSON":"z"}');
  expect(json.format(["", ""])).toBe('{"__proto__":"","toJSON":""}');
});
