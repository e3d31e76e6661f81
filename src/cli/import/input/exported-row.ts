/** Turns a row of an exported file back into its record. Other programs may have filtered or rewritten the file. */

import { type Column, exportedName, prefixedAmong, RECORD_COLUMNS, STANDARD_NAMES } from "../../../domain/standard-columns.ts";
import type { RecordHeader } from "../../../engine/records/record.ts";
import { assert } from "../../../lib/assert.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { isObject } from "../../../lib/encoding/json-value.ts";
import { decodeBase64, decodeBlobText, toExportedTimeMs } from "./converted-cells.ts";
import { InvalidFile } from "./invalid-file.ts";
import { type FileRow, type ImportFormat, ORIGIN_COLUMNS, type ReadContext, type RecordOrigin, type RowPosition } from "./reader.ts";

/** What a query must select at least. Some programs cannot write lists or binary data as CSV. */
const ESSENTIAL_COLUMNS = [...ORIGIN_COLUMNS, "key", "value"] as const;
/** An export's own JSON Lines have a `T` before the time. */
const SQL_TIME_START = /^"\d{4}-\d\d-\d\d /;

/** Bytes, a time, or JSON text. */
export type Cell = Uint8Array | Date | string;

/** Returns undefined if the file lacks the column. */
export type FileCellOf = (column: Column) => Cell | undefined;

/** The same, with `"null"` for a missing column. */
type CellOf = (column: Column) => Cell;

/** Returns what a standard column is called in one file. */
export type NameOf = (column: Column) => string;

/** Returns null unless these are the columns of an export. Throws if it has further columns, whose values an import would lose. */
export function findExportNames(columns: readonly string[], subject: string, isLiteral = false): NameOf | null {
  const prefixed = prefixedAmong(columns);
  const nameOf: NameOf = (column) => exportedName(column, prefixed);
  const has = (column: Column): boolean => columns.includes(nameOf(column));
  const isComplete = RECORD_COLUMNS.every(has);
  if (!isComplete && (isLiteral || !ESSENTIAL_COLUMNS.every(has))) return null;
  const known = STANDARD_NAMES.map((name) => exportedName(name, prefixed));
  const extra = columns.find((column) => !known.includes(column));
  if (extra === undefined) return nameOf;
  if (!isComplete) return null;
  throw new InvalidFile(
    `${subject} has the columns of an export and also ${JSON.stringify(extra)}, which is not part of a record; remove it`,
  );
}

/** Call for a file that `findExportNames` has not recognised. A query may have made it of an export, and shuffled the rows. */
export function noteUnrecognisedExport(columns: readonly string[], context: ReadContext): void {
  if (context.isLiteral || !columns.includes("segment") || !columns.includes("seq")) return;
  context.note(
    "has some columns of an export, but counts as plain rows, which become JSON objects in the order of the file; " +
      `to restore the records and their order, save exactly the columns ${ESSENTIAL_COLUMNS.join(", ")}, or all of the export's`,
  );
}

/** Reads the rows of one file, in their order. */
export class ExportedRows {
  /** Set by the first value that cannot be DuckDB's text of a blob. All values of a file have one type. */
  #hasTextValues = false;
  /** Set by the first cell of a `_binary` column that is DuckDB's text of a blob, and cannot be base64. */
  #hasBlobText = false;
  /** Null before the first row. */
  #lacksColumns: boolean | null = null;

  constructor(
    private readonly context: Pick<ReadContext, "isLiteral" | "pathSegment">,
    private readonly format: ImportFormat,
  ) {}

  /** Throws `InvalidFile`. */
  read(fileCellOf: FileCellOf, position: RowPosition): FileRow {
    const cellOf: CellOf = (column) => fileCellOf(column) ?? "null";
    this.#lacksColumns ??= RECORD_COLUMNS.some((column) => fileCellOf(column) === undefined);
    if (cellOf("payload_key") !== "null") {
      throw invalidRow(position, "refers to a payload, which is not in the file; remove the rows whose payload_key is not null");
    }
    const isSqlText = !this.context.isLiteral && (this.format === "csv" || isSqlTime(cellOf("timestamp")));
    const binary = (column: string, value: unknown): Uint8Array | null => this.#binary(value, isSqlText, column, position);
    const header = (item: unknown): RecordHeader => {
      const { name, value = null, value_binary: bytes } = isObject(item) ? item : {};
      if (typeof name !== "string" || (value !== null && typeof value !== "string")) {
        throw invalidRow(position, 'has a header that is not of the form {"name": "a", "value": "b"}; correct it');
      }
      return { name, value: binary("header", bytes) ?? (value === null ? null : utf8Encoder.encode(value)) };
    };
    const headers = parsed(cellOf("headers")) ?? [];
    if (!Array.isArray(headers)) throw invalidRow(position, "has headers that are not a list; correct it");
    const value = cellOf("value");
    return {
      unit: position.unit,
      number: position.number,
      origin: this.#origin(cellOf, position),
      isConverted: isSqlText || this.#lacksColumns,
      key: binary("key_binary", parsed(cellOf("key_binary"))) ?? typedBytes(cellOf("key")),
      headers: headers.map(header),
      body: binary("value_binary", parsed(cellOf("value_binary"))) ?? (isSqlText ? this.#blobValue(value) : null) ?? typedBytes(value),
      eventTimeMs: timeOf(cellOf, "event_time", position),
    };
  }

  #origin(cellOf: CellOf, position: RowPosition): RecordOrigin {
    const segment = countOf(parsed(cellOf("segment")) ?? this.context.pathSegment, "segment", position);
    const seq = countOf(parsed(cellOf("seq")), "seq", position);
    const timestamp = timeOf(cellOf, "timestamp", position);
    if (segment !== undefined && seq !== undefined && timestamp !== undefined) return { segment, seq, timestampMs: timestamp };
    const missing = ORIGIN_COLUMNS.filter((column) => ({ segment, seq, timestamp })[column] === undefined);
    return { segment: segment ?? 0, seq: seq ?? 0, timestampMs: timestamp ?? 0, missing };
  }

  #binary(value: unknown, isSqlText: boolean, column: string, position: RowPosition): Uint8Array | null {
    if (value === null || value === undefined || value instanceof Uint8Array) return value ?? null;
    if (typeof value === "string") {
      // The decoder of base64 skips spaces.
      const base64 = this.#hasBlobText || (isSqlText && value.includes(" ")) ? null : decodeBase64(value);
      if (base64 !== null) return base64;
      const blob = isSqlText ? decodeBlobText(value) : null;
      this.#hasBlobText = blob !== null;
      if (blob !== null) return blob;
    }
    throw invalidRow(position, `has a ${column} that is not base64; correct it, or export the records again`);
  }

  /** Returns null unless the cell is a binary `value` that DuckDB has written as text. */
  #blobValue(cell: Cell): Uint8Array | null {
    if (this.#hasTextValues || cell === "null") return null;
    const blob = typeof cell === "string" && cell.startsWith('"') ? decodeBlobText(JSON.parse(cell)) : null;
    this.#hasTextValues = blob === null;
    return blob;
  }
}

/** Returns undefined for null. */
function countOf(value: unknown, column: Column, position: RowPosition): number | undefined {
  if (value === null) return undefined;
  const count = Number(value);
  if (Number.isSafeInteger(count) && count >= 0) return count;
  throw invalidRow(position, `has the ${column} ${JSON.stringify(value)}, which is not a whole number; correct it`);
}

/** Returns undefined for null. */
function timeOf(cellOf: CellOf, column: Column, position: RowPosition): number | undefined {
  const value = parsed(cellOf(column));
  if (value === null) return undefined;
  return toExportedTimeMs(value, (problem) => invalidRow(position, `has the ${column} ${JSON.stringify(value)}, which ${problem}`));
}

function isSqlTime(cell: Cell): boolean {
  return typeof cell === "string" && SQL_TIME_START.test(cell);
}

function invalidRow({ unit, number }: RowPosition, problem: string): InvalidFile {
  return new InvalidFile(`${unit} ${number} ${problem}`);
}

function parsed(cell: Cell): unknown {
  if (cell === "null") return null;
  return typeof cell === "string" ? JSON.parse(cell) : cell;
}

/** A string stands for its text, and any other JSON value for itself. */
function typedBytes(cell: Cell): Uint8Array | null {
  if (cell instanceof Uint8Array) return cell;
  assert(typeof cell === "string", "only a column of times has a Date");
  return cell === "null" ? null : utf8Encoder.encode(cell.startsWith('"') ? JSON.parse(cell) : cell);
}
