/** Turns a row of an exported file back into its record. Other programs may have filtered or rewritten the file. */

import { type Column, exportedName, prefixedAmong, RECORD_COLUMNS, STANDARD_NAMES } from "../../../domain/standard-columns.ts";
import type { RecordHeader } from "../../../engine/records/record.ts";
import { assert } from "../../../lib/assert.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { isObject } from "../../../lib/encoding/json-value.ts";
import { decodeBase64, toExportedTimeMs } from "./converted-cells.ts";
import { InvalidFile } from "./invalid-file.ts";
import { type FileRow, type ImportFormat, ORIGIN_COLUMNS, type ReadContext, type RecordOrigin, type RowPosition } from "./reader.ts";

/** What a query must select at least. Some programs cannot write lists or binary data as CSV. */
const ESSENTIAL_COLUMNS = [...ORIGIN_COLUMNS, "key", "value"] as const;
/** What a record may have had beyond those. */
const OPTIONAL_COLUMNS = ["key_binary", "headers", "value_binary", "event_time"] as const;
const IF_NO_EXPORT = "if the file is not an export, rename its column value";
/** An export's own JSON Lines have a `T` before the time. */
const SQL_TIME_START = /^"\d{4}-\d\d-\d\d /;

/** A file has the names of an export's essential columns, but other things in them. */
export class NoExport extends InvalidFile {}

/** Bytes, a time, or JSON text. */
export type Cell = Uint8Array | Date | string;

/** Returns undefined if the file lacks the column. */
export type FileCellOf = (column: Column) => Cell | undefined;

/** The same, with `"null"` for a missing column. */
type CellOf = (column: Column) => Cell;

/** Returns what a standard column is called in one file. */
export type NameOf = (column: Column) => string;

/** Returns null unless these are the columns of an export. Throws if it has further columns, whose values an import would lose. */
export function findExportNames(columns: readonly string[], subject: string): NameOf | null {
  const prefixed = prefixedAmong(columns);
  const nameOf: NameOf = (column) => exportedName(column, prefixed);
  const has = (column: Column): boolean => columns.includes(nameOf(column));
  const isComplete = RECORD_COLUMNS.every(has);
  if (!isComplete && !ESSENTIAL_COLUMNS.every(has)) return null;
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
  const hasPositions = columns.includes("segment") && columns.includes("seq");
  const isSelection =
    columns.every((column) => STANDARD_NAMES.some((name) => name === column)) &&
    OPTIONAL_COLUMNS.some((column) => columns.includes(column));
  if (context.isPlain || !(hasPositions || isSelection)) return;
  context.note(
    "has some columns of an export, but counts as plain rows, which become JSON objects in the order of the file; " +
      "to restore the records and their order, save all columns of the export, and no others",
  );
}

/** Reads the rows of one file, in their order. */
export class ExportedRows {
  /** Null before the first row. */
  #lacksColumns: boolean | null = null;

  constructor(
    private readonly context: Pick<ReadContext, "pathSegment" | "binaryText" | "note">,
    private readonly format: ImportFormat,
  ) {}

  /** Throws `InvalidFile`. */
  read(fileCellOf: FileCellOf, position: RowPosition): FileRow {
    const isFirst = this.#lacksColumns === null;
    this.#lacksColumns ??= RECORD_COLUMNS.some((column) => fileCellOf(column) === undefined);
    if (!this.#lacksColumns) return this.#read(fileCellOf, position);
    if (isFirst) this.#noteLackingColumns(fileCellOf);
    try {
      return this.#read(fileCellOf, position);
    } catch (error) {
      if (error instanceof InvalidFile) error.message += `; ${IF_NO_EXPORT}`;
      throw error;
    }
  }

  #noteLackingColumns(fileCellOf: FileCellOf): void {
    const lacking = OPTIONAL_COLUMNS.filter((column) => fileCellOf(column) === undefined).join(", ");
    this.context.note(
      `counts as an export, so each body is only the column value; it lacks ${lacking}, so any data in those is lost; ${IF_NO_EXPORT}`,
    );
  }

  #read(fileCellOf: FileCellOf, position: RowPosition): FileRow {
    const cellOf: CellOf = (column) => fileCellOf(column) ?? "null";
    if (cellOf("payload_key") !== "null") {
      throw invalidRow(position, "refers to a payload, which is not in the file; remove the rows whose payload_key is not null");
    }
    const isSqlText = this.format === "csv" || isSqlTime(cellOf("timestamp"));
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
    const origin = this.#origin(cellOf, position);
    const value = cellOf("value");
    // A record without a body deletes its key in a compacted stream.
    if (value === "null" && fileCellOf("value_binary") === undefined) {
      throw invalidRow(position, "has no value, and the file lacks value_binary, which may have held it; save the file with that column");
    }
    const blobValue = (): Uint8Array | null => (isSqlText && typeof value === "string" ? this.context.binaryText.decodeValue(value) : null);
    return {
      unit: position.unit,
      number: position.number,
      origin,
      key: binary("key_binary", parsed(cellOf("key_binary"))) ?? typedBytes(cellOf("key")),
      headers: headers.map(header),
      body: binary("value_binary", parsed(cellOf("value_binary"))) ?? blobValue() ?? typedBytes(value),
      eventTimeMs: timeOf(cellOf, "event_time", position),
    };
  }

  #origin(cellOf: CellOf, position: RowPosition): RecordOrigin {
    const segment = this.#count(parsed(cellOf("segment")) ?? this.context.pathSegment, "segment", position);
    const seq = this.#count(parsed(cellOf("seq")), "seq", position);
    const timestamp = timeOf(cellOf, "timestamp", position);
    if (segment !== undefined && seq !== undefined && timestamp !== undefined) return { segment, seq, timestampMs: timestamp };
    const missing = ORIGIN_COLUMNS.filter((column) => ({ segment, seq, timestamp })[column] === undefined);
    return { segment: segment ?? 0, seq: seq ?? 0, timestampMs: timestamp ?? 0, missing };
  }

  #binary(value: unknown, isSqlText: boolean, column: string, position: RowPosition): Uint8Array | null {
    if (value === null || value === undefined || value instanceof Uint8Array) return value ?? null;
    if (typeof value === "string") {
      const bytes = isSqlText ? this.context.binaryText.decode(value, column) : decodeBase64(value);
      if (bytes !== null) return bytes;
    }
    throw invalidRow(position, `has a ${column} that is not base64; correct it, or export the records again`);
  }

  /** Returns undefined for null. */
  #count(value: unknown, column: Column, position: RowPosition): number | undefined {
    if (value === null) return undefined;
    const count = Number(value);
    if (Number.isSafeInteger(count) && count >= 0) return count;
    const error = invalidRow(position, `has the ${column} ${JSON.stringify(value)}, which is not a whole number; correct it`);
    throw this.#lacksColumns ? new NoExport(error.message) : error;
  }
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
