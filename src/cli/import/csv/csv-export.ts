/** Reads the rows of an export that a query engine has saved as CSV. */
import type { Column } from "../../../domain/standard-columns.ts";
import { isJson } from "../../../lib/encoding/json-text.ts";
import { ExportedRows, findExportNames, noteUnrecognisedExport } from "../input/exported-row.ts";
import { InvalidFile } from "../input/invalid-file.ts";
import type { FileRow, ReadContext } from "../input/reader.ts";
import { type CsvDialect, quotedLength } from "./csv-dialect.ts";
import type { CsvRow } from "./csv-rows.ts";

/** DuckDB writes a list of structs, and puts a member in quotes only if it has special characters. */
const MEMBER = String.raw`('(?:[^'\\]|\\.)*'|[^',{}]*)`;
const HEADER = new RegExp(String.raw`\{'name': ${MEMBER}, 'value': ${MEMBER}, 'value_binary': ${MEMBER}\}(?:, |$)`, "gsy");
/** What DuckDB makes of JSON that it has read as a struct, and pandas of bytes. */
const CHANGED_BODY = /^\{'[^']*': .*\}$|^b'.*'$/s;

/** Returns null unless the header is that of an export. Throws `InvalidFile`, and so does the returned function. */
export function exportedCsvReader(header: readonly string[], dialect: CsvDialect, context: ReadContext): ((row: CsvRow) => FileRow) | null {
  if (context.isPlain) return null;
  // Some databases write names in upper case, and pandas adds an index without a name.
  const names = header.map((name) => name.toLowerCase());
  const nameOf = findExportNames(names.filter(Boolean), "the file");
  if (nameOf === null) {
    noteUnrecognisedExport(names, context);
    return null;
  }
  const rows = new ExportedRows(context, "csv");
  let hasNoted = false;
  return (row) => {
    const cells = withNulls(row, dialect);
    const textOf = (column: Column): string | null => cells[names.indexOf(nameOf(column))] ?? null;
    if (!hasNoted && CHANGED_BODY.test(textOf("value") ?? "")) {
      hasNoted = true;
      context.note(`line ${row.line} has a value that the conversion to CSV seems to have changed; to keep the bodies, import Parquet`);
    }
    const cellOf = (column: Column): string | undefined => {
      if (!names.includes(nameOf(column))) return undefined;
      const text = textOf(column);
      if (column === "headers") return headersAsJson(text, row.line);
      // Some programs quote every cell, so an empty text only counts in the columns that can hold one.
      const canBeEmpty = column === "key" || column === "value" || (column === "value_binary" && !textOf("value"));
      return text === "" && !canBeEmpty ? "null" : JSON.stringify(text);
    };
    return rows.read(cellOf, { unit: "line", number: row.line });
  };
}

/** An empty cell is null, unless it is in quotes. */
function withNulls({ cells, raw = "" }: CsvRow, dialect: CsvDialect): (string | null)[] {
  const { delimiter } = dialect;
  const empty = `${delimiter}""`;
  if (dialect.escape !== '"' || !(raw.startsWith('""') || raw.includes(empty))) return cells.map((cell) => cell || null);
  let at = 0;
  return cells.map((cell) => {
    const isQuoted = raw[at] === '"';
    at += (isQuoted ? quotedLength(cell) : cell.length) + delimiter.length;
    return isQuoted ? cell : cell || null;
  });
}

function headersAsJson(text: string | null, line: number): string {
  if (text === null || text === "") return "null";
  if (isJson(text)) return text;
  const list = text.slice(1, -1);
  const matches = [...list.matchAll(HEADER)];
  // Python writes the same form with other rules, and always has a None in it.
  const isComplete =
    matches.map(([whole]) => whole).join("") === list && !matches.some(([, , , binary]) => /^(?:None|b')/.test(binary ?? ""));
  if (matches.length === 0 || !isComplete) {
    throw new InvalidFile(`line ${line} has headers in an unknown form; save that column as JSON, or the file as Parquet`);
  }
  return JSON.stringify(
    matches.map(([, name, value, binary]) => ({ name: unquote(name), value: unquote(value), value_binary: unquote(binary) })),
  );
}

function unquote(member = "NULL"): string | null {
  if (member === "NULL") return null;
  return member.startsWith("'") ? member.slice(1, -1).replace(/\\(.)/gs, "$1") : member;
}
