/** Turns a row of an exported file back into its record. Other programs may have filtered or rewritten the file. */

import { type Column, exportedName, prefixedAmong, RECORD_COLUMNS, STANDARD_NAMES } from "../../../domain/standard-columns.ts";
import type { RecordHeader } from "../../../engine/records/record.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { isObject } from "../../../lib/encoding/json-value.ts";
import { InvalidFile } from "./invalid-file.ts";
import type { FileRow, RowPosition } from "./reader.ts";

/** Returns a cell as its bytes or as JSON text. A missing column is `"null"`. */
export type CellOf = (column: Column) => Uint8Array | string;

/** Returns what a standard column is called in one file. */
export type NameOf = (column: Column) => string;

/** Returns null unless these are the columns of an export. Throws if it has further columns, whose values an import would lose. */
export function findExportNames(columns: readonly string[], subject: string): NameOf | null {
  const prefixed = prefixedAmong(columns);
  const nameOf: NameOf = (column) => exportedName(column, prefixed);
  if (!RECORD_COLUMNS.every((column) => columns.includes(nameOf(column)))) return null;
  const known = STANDARD_NAMES.map((name) => exportedName(name, prefixed));
  const extra = columns.find((column) => !known.includes(column));
  if (extra === undefined) return nameOf;
  throw new InvalidFile(
    `${subject} has the columns of an export and also ${JSON.stringify(extra)}, which is not part of a record; remove it`,
  );
}

export function exportedRow(cellOf: CellOf, { unit, number }: RowPosition): FileRow {
  const invalid = (problem: string) => new InvalidFile(`${unit} ${number} ${problem}`);
  if (cellOf("payload_key") !== "null") {
    throw invalid("refers to a payload, which is not in the file; remove the rows whose payload_key is not null");
  }
  const binary = (column: string, value: unknown): Uint8Array | null => {
    if (value === null || value === undefined || value instanceof Uint8Array) return value ?? null;
    const bytes = typeof value === "string" ? decodeBase64(value) : null;
    if (bytes === null) throw invalid(`has a ${column} that is not base64; correct it, or export the records again`);
    return bytes;
  };
  const bytesOf = (column: "key" | "value"): Uint8Array | null =>
    binary(`${column}_binary`, parsed(cellOf(`${column}_binary`))) ?? typedBytes(cellOf(column));
  const header = (item: unknown): RecordHeader => {
    const { name, value = null, value_binary: bytes } = isObject(item) ? item : {};
    if (typeof name !== "string" || (value !== null && typeof value !== "string")) {
      throw invalid('has a header that is not of the form {"name": "a", "value": "b"}; correct it');
    }
    return { name, value: binary("header", bytes) ?? (value === null ? null : utf8Encoder.encode(value)) };
  };
  const headers = parsed(cellOf("headers")) ?? [];
  if (!Array.isArray(headers)) throw invalid("has headers that are not a list; correct it");
  const origin = {
    segment: Number(cellOf("segment")) || 0,
    timestampMs: Date.parse(String(parsed(cellOf("timestamp")))) || 0,
    seq: Number(cellOf("seq")) || 0,
  };
  return { unit, number, origin, key: bytesOf("key"), headers: headers.map(header), body: bytesOf("value") };
}

function parsed(cell: Uint8Array | string): unknown {
  return typeof cell === "string" ? JSON.parse(cell) : cell;
}

/** A string stands for its text, and any other JSON value for itself. */
function typedBytes(cell: Uint8Array | string): Uint8Array | null {
  if (typeof cell !== "string") return cell;
  return cell === "null" ? null : utf8Encoder.encode(cell.startsWith('"') ? JSON.parse(cell) : cell);
}

function decodeBase64(text: string): Uint8Array | null {
  try {
    return Uint8Array.fromBase64(text);
  } catch {
    return null;
  }
}
