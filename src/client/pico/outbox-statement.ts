/**
 * Builds the statement that inserts records into the outbox. It sends no request, so it works while PicoMQ is down.
 *
 * Whatever the table cannot hold is rejected here, because a failed statement would abort the application's whole transaction.
 */

import { OUTBOX_ROW_BYTES_MAX } from "../../domain/limits.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { binaryOf, describeValue, invalidInput, remedyFor, TEXT_REMEDY } from "../core/arguments/input.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import { toAppendedRecord, toNewRecord } from "./record-input.ts";

/** An `INSERT` for the application to run in its own Postgres transaction. It has no effect until then. */
export interface OutboxStatement {
  /** With `values`, this makes the statement an argument for `query` of `pg`. */
  readonly text: string;
  /** The parameters of `text`. */
  readonly values: string[];
  /** The same statement as the arguments of a template tag, as in `sql(...template)` of postgres.js, Bun or Drizzle. */
  readonly template: readonly [strings: TemplateStringsArray, ...values: string[]];
}

/** A header of a record in the outbox. Its value must be text, and cannot be null. */
export interface OutboxHeader {
  readonly name: string;
  readonly value: string;
}

/** Like `PicoRecordFields`, but only text. */
export interface OutboxRecordFields {
  /** Null means no key, which differs from an empty key. @default null */
  readonly key?: string | null;
  /** Up to 256, each with a name of its own. Their order is not preserved. */
  readonly headers?: readonly OutboxHeader[];
}

/** A body alone, or an object with a key, headers and body. A null or missing body makes the record a tombstone. */
export type OutboxRecord = string | (OutboxRecordFields & { readonly body?: string | null });

export interface OutboxRow {
  readonly stream: string;
  readonly key: string | null;
  readonly body: string | null;
  readonly headers: Readonly<Record<string, string>> | null;
}

/**
 * All rows travel in one parameter, because a statement can have only 65,535. It is declared as text, or postgres.js would encode it as
 * JSON a second time. The rows get their ids in the order of the list.
 */
const BEFORE_ROWS =
  "INSERT INTO pico_outbox (stream, key, body, headers) SELECT stream, key, body, headers FROM ROWS FROM (json_to_recordset(";
const AFTER_ROWS = "::text::json) AS (stream text, key text, body text, headers jsonb)) WITH ORDINALITY ORDER BY ordinality";

const BODY_REMEDY = "to store a value as JSON, pass JSON.stringify(value)";

export function toStatement(rows: readonly OutboxRow[]): OutboxStatement {
  const json = JSON.stringify(rows);
  const strings = Object.assign([BEFORE_ROWS, AFTER_ROWS], { raw: [BEFORE_ROWS, AFTER_ROWS] });
  // Bun's SQL tells a template from a plain array by this.
  Object.defineProperty(strings, "raw", { enumerable: false });
  return { text: `${BEFORE_ROWS}$1${AFTER_ROWS}`, values: [json], template: [strings, json] };
}

/** Converts the arguments of `outboxStatement` of a stream or topic. */
export function toRecordsStatement(stream: string, records: OutboxRecord | readonly OutboxRecord[], extra: unknown): OutboxStatement {
  if (extra !== undefined) throw invalidInput("outboxStatement takes no options; put them in each record, as in { key, headers, body }");
  if (!Array.isArray(records)) return toStatement([toRow(stream, records as OutboxRecord, "the record", toAppendedRecord)]);
  // Unlike `map`, this visits the holes of a sparse array.
  return toStatement(Array.from(records, (record: OutboxRecord, index) => toRow(stream, record, `record ${index}`, toAppendedRecord)));
}

/** Throws `bad_request` or `payload_too_large`. `subject` names the record in the error. */
export function toRow(stream: string, record: OutboxRecord, subject: string, check: typeof toNewRecord = toNewRecord): OutboxRow {
  rejectBytes(record, subject);
  const fields = typeof record === "string" ? { body: record } : record;
  if (!isObject(fields as unknown)) throw notText(record, subject, BODY_REMEDY);
  const key = toNullableText(fields.key, `the key of ${subject}`, TEXT_REMEDY);
  const body = toNullableText(fields.body, `the body of ${subject}`, BODY_REMEDY);
  // The checks of an append: unknown members, the form and number of the headers, and unpaired surrogates.
  if (check(record, subject).eventTimeMs !== undefined) {
    throw invalidInput(`${subject} has an event time, which the outbox cannot hold; put the time in the body or a header`);
  }
  const row = { stream, key, body, headers: toHeaderMap(fields.headers ?? [], subject) };

  const size = sizeOf(row);
  if (size <= OUTBOX_ROW_BYTES_MAX) return row;
  const remedy = "save the data in a table of your own, and send its id";
  throw new StreamError("payload_too_large", `${subject} has ${size} bytes, the limit of the outbox is ${OUTBOX_ROW_BYTES_MAX}; ${remedy}`);
}

/** Also rejects bytes that happen to be valid text, so that a program does not fail only on some of its data. */
export function rejectBytes(value: unknown, subject: string): void {
  if (binaryOf(value, subject) !== null)
    throw invalidInput(`${subject} is bytes, but the outbox holds only text; pass a string, such as their base64`);
}

function toHeaderMap(headers: readonly OutboxHeader[], subject: string): Record<string, string> | null {
  if (headers.length === 0) return null;
  const map = new Map<string, string>();
  for (const [index, { name, value }] of headers.entries()) {
    const at = `header ${index} of ${subject}`;
    if (map.has(name)) {
      throw invalidInput(
        `${subject} has the header ${JSON.stringify(name)} twice, but the outbox holds one value for each name; remove one`,
      );
    }
    map.set(toText(name, `the name of ${at}`, TEXT_REMEDY), toText(value, `the value of ${at}`, "in the outbox, every header needs one"));
  }
  return Object.fromEntries(map);
}

function toNullableText(value: unknown, subject: string, remedy: string): string | null {
  return value === null || value === undefined ? null : toText(value, subject, remedy);
}

function toText(value: unknown, subject: string, remedy: string): string {
  rejectBytes(value, subject);
  if (typeof value !== "string") throw notText(value, subject, remedy);
  if (value.includes("\0")) throw invalidInput(`${subject} has a NUL character, which Postgres cannot store; encode it as JSON or base64`);
  return value;
}

function notText(value: unknown, subject: string, remedy: string): StreamError {
  return invalidInput(`${subject} is ${describeValue(value)}, but must be a string; ${remedyFor(value, remedy)}`);
}

/** Counts as the table's constraint does. */
function sizeOf({ stream, key, body, headers }: OutboxRow): number {
  const textBytes = utf8Encoder.encode(`${stream}${key ?? ""}${body ?? ""}`).length;
  if (headers === null) return textBytes;
  // Postgres prints a space after each colon and comma.
  const spaces = 2 * Object.keys(headers).length - 1;
  return textBytes + utf8Encoder.encode(JSON.stringify(headers)).length + spaces;
}
