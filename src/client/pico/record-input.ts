/** Pico records as programs write them. Each function keeps all of its input, or throws `bad_request` with the remedy. */

import { RECORD_HEADERS_MAX, REQUEST_BYTES_MAX } from "../../domain/limits.ts";
import type { NewRecord, RecordHeader } from "../../engine/records/record.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { toEventTimeMs } from "../../wire/event-time.ts";
import {
  type BytesInput,
  binaryOf,
  checkText,
  describeValue,
  invalidInput,
  isPlainObject,
  JSON_REMEDY,
  rejectDataInOptions,
  remedyFor,
  TEXT_REMEDY,
  viewBytes,
} from "../core/arguments/input.ts";
import { encodeJson, listOfValues } from "../core/arguments/json-input.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import { warnIfRecordsShareId } from "./repeated-ids.ts";

/** A header of a record to append. A string value is stored as UTF-8. */
export interface PicoHeaderInput {
  readonly name: string;
  /** @default null */
  readonly value?: BytesInput | null;
}

/** What a record has apart from its body. */
export interface PicoRecordFields {
  /** Null means no key, which differs from an empty key. @default null */
  readonly key?: BytesInput | null;
  /** Up to 256. Their order and duplicates are preserved. */
  readonly headers?: readonly PicoHeaderInput[];
}

/** When something happened: a `Date`, milliseconds since 1970, or RFC 3339 text with its zone. */
export type EventTimeInput = Date | number | string;

/**
 * A record to append: a body alone, an object with a key, headers, body and event time, or a record that was read. If that has no
 * event time, its timestamp becomes one.
 */
export type PicoRecordInput =
  | BytesInput
  | (PicoRecordFields & {
      /** Null makes the record a tombstone, which differs from an empty body. @default null */
      readonly body?: BytesInput | null;
      /** When it happened. Kafka's consumers get it as the record's timestamp. @default null */
      readonly eventTimeMs?: EventTimeInput | null | undefined;
    });

/** The key, headers and event time of records whose bodies are JSON values. Each is the same for all values, or a function of the value. */
export interface JsonRecordOptions<Value = unknown> {
  /** @default null */
  readonly key?: BytesInput | null | ((value: Value) => BytesInput | null);
  /** Up to 256 for each record. There are none by default. */
  readonly headers?: readonly PicoHeaderInput[] | ((value: Value) => readonly PicoHeaderInput[]);
  /** When it happened. @default null */
  readonly eventTimeMs?: EventTimeInput | null | undefined | ((value: Value) => EventTimeInput | null);
}

const RECORD_MEMBERS: readonly string[] = ["key", "headers", "body"];
/** The names of the event time in the client and in a JSON page. */
const EVENT_TIME_MEMBERS: readonly string[] = ["eventTimeMs", "event_time"];
/** A record that was read also has these numbers. */
const POSITION_MEMBERS: readonly string[] = ["seq", "segment", "timestampMs"];
/** What programs call an event time by mistake. */
const OTHER_TIME_NAMES: readonly string[] = ["eventTime", "event_time_ms", "timestamp", "timestampMs", "time"];
const TIME_NAMES: readonly string[] = [...EVENT_TIME_MEMBERS, ...OTHER_TIME_NAMES];
const JSON_OPTIONS: readonly string[] = ["key", "headers", "eventTimeMs"];
const JSON_WRITE_OPTIONS: readonly string[] = [...JSON_OPTIONS, "signal"];
/** Those of a stream and of a topic, because a program may pass the same options to either. */
const APPEND_OPTIONS: readonly string[] = ["producer", "expectedTail", "close", "create", "partitions", "signal"];
const RECORD_FORM = "{ key, headers, body }";
const TIME_REMEDY = "give the record its time in eventTimeMs";
const HEADERS_FORM = '[{ name: "source", value: "shop" }]';

/** The result shares memory with the input, so encode it immediately. */
export function toNewRecord(input: PicoRecordInput, subject = "the record"): NewRecord {
  const body = typeof input === "string" ? viewBytes(input, subject, JSON_REMEDY) : binaryOf(input, subject);
  if (body !== null) return checkSize({ key: null, headers: [], body }, subject);
  const given: unknown = input;
  if (!isObject(given) || !(isPlainObject(given) || RECORD_MEMBERS.some((name) => name in given)) || given instanceof Response) {
    const remedy = remedyFor(given, Array.isArray(given) ? `pass each record by itself, or ${JSON_REMEDY}` : JSON_REMEDY);
    throw invalidInput(`${subject} is ${describeValue(given)}, but must be a string, bytes or ${RECORD_FORM}; ${remedy}`);
  }
  for (const name of Object.keys(given)) {
    if (RECORD_MEMBERS.includes(name) || isEventTime(given, name) || isDispensable(given, name)) continue;
    const isTime = OTHER_TIME_NAMES.includes(name) && given.body !== undefined;
    const remedy = isTime ? TIME_REMEDY : `a record is ${RECORD_FORM}, so put the data in body; ${JSON_REMEDY}`;
    throw invalidInput(`${subject} has the member ${JSON.stringify(name)}, which would not be stored; ${remedy}`);
  }
  const record = {
    key: toNullable(given.key, `the key of ${subject}`, TEXT_REMEDY),
    headers: toHeaders(given.headers ?? [], subject),
    body: toNullable(given.body, `the body of ${subject}`, JSON_REMEDY),
  };
  // A record that was read gets a new timestamp, so its old one would otherwise be lost.
  const eventTime = given.eventTimeMs ?? given.event_time ?? given.timestampMs ?? null;
  return checkSize(eventTime === null ? record : { ...record, eventTimeMs: toEventTime(eventTime, subject, wasRead(given)) }, subject);
}

/** Like `toNewRecord`, for a record that the program gives to a stream or topic, and not to a queue. */
export function toAppendedRecord(input: PicoRecordInput, subject?: string): NewRecord {
  const record = toNewRecord(input, subject);
  warnIfRecordsShareId(record);
  return record;
}

/** Converts the argument of an `append`. Throws unless every record is valid, so that no part of the batch is sent. */
export function toNewRecords(records: PicoRecordInput | readonly PicoRecordInput[]): NewRecord[] {
  if (!Array.isArray(records)) return [toAppendedRecord(records as PicoRecordInput)];
  if (records.length === 0) throw invalidInput("an append needs a record; to close a stream or topic use close()");
  // Unlike `map`, this visits the holes of a sparse array.
  return Array.from(records, (record: PicoRecordInput, index) => toAppendedRecord(record, `record ${index}`));
}

/** For the calls that take whole records. Others take the key and headers as options, so this mistake is easy to make. */
export function rejectRecordInOptions(options: unknown): void {
  rejectDataInOptions(options, RECORD_MEMBERS, `put it in each record, as in ${RECORD_FORM}`);
  rejectDataInOptions(options, TIME_NAMES, TIME_REMEDY);
}

/** Checks the options of an `append`. */
export function checkAppendOptions(options: unknown): void {
  rejectRecordInOptions(options);
  rejectUnknownOptions(options, appendOptionNames(options));
}

/** Checks the options of a `jsonProducer`, which has many that do not concern its records. */
export function checkJsonProducerOptions(options: unknown): void {
  rejectDataInOptions(options, [...OTHER_TIME_NAMES, "event_time"], TIME_REMEDY);
}

/** For a call that cannot store an event time. */
export function rejectEventTime(options: unknown, remedy: string): void {
  rejectDataInOptions(options, TIME_NAMES, remedy);
}

/** An append that creates its stream may name the content type that the stream gets anyway, as `checkCreatingAppend` ensures. */
function appendOptionNames(options: unknown): readonly string[] {
  return isObject(options) && options.create === true ? [...APPEND_OPTIONS, "contentType"] : APPEND_OPTIONS;
}

function rejectUnknownOptions(options: unknown, names: readonly string[]): void {
  if (!isObject(options)) return;
  const unknown = Object.keys(options).find((name) => !names.includes(name) && (options[name] ?? null) !== null);
  if (unknown !== undefined) throw invalidInput(`this call has no option ${JSON.stringify(unknown)}; use ${names.join(", ")}`);
}

/** Converts the arguments of a producer's `write` or `append`. */
export function toProducedRecord(input: PicoRecordInput, extra: unknown): NewRecord {
  rejectRecordInOptions(extra);
  return toAppendedRecord(input);
}

/** Converts the arguments of an `appendJson`. */
export function toJsonRecords<Value>(values: Value | readonly Value[], options: JsonRecordOptions<Value>): NewRecord[] {
  rejectDataInOptions(options, ["body"], "the value is the body");
  rejectUnknownOptions(options, [...JSON_OPTIONS, ...appendOptionNames(options)]);
  return listOfValues(values).map((value) => toJsonRecord(value as Value, options ?? {}));
}

/** A member of `own`, which is the second argument of a producer's call, replaces that of `defaults`. */
export function toJsonRecord<Value>(value: Value, defaults: JsonRecordOptions<Value>, own: JsonRecordOptions<Value> = {}): NewRecord {
  rejectDataInOptions(own, ["body"], "the value is the body");
  rejectUnknownOptions(own, JSON_WRITE_OPTIONS);
  const body = encodeJson(value);
  const { key: keyOption = defaults.key ?? null, headers: headersOption = defaults.headers ?? [] } = own ?? {};
  const key = typeof keyOption === "function" ? keyOption(value) : keyOption;
  // A misspelled member would otherwise cost every record its key, and so its order.
  if (key === undefined) throw invalidInput("the key function returned undefined; return a string or bytes, or null for no key");
  const headers = typeof headersOption === "function" ? headersOption(value) : headersOption;
  const { eventTimeMs: timeOption = defaults.eventTimeMs ?? null } = own ?? {};
  const eventTimeMs = typeof timeOption === "function" ? timeOption(value) : timeOption;
  if (eventTimeMs === undefined) throw invalidInput("the eventTimeMs function returned undefined; return a time, or null for none");
  return toAppendedRecord({ key, headers, body, eventTimeMs });
}

/** Without a body, the object is more likely a value that was meant to be stored as JSON than a tombstone. */
function isEventTime(record: Readonly<Record<string, unknown>>, name: string): boolean {
  return EVENT_TIME_MEMBERS.includes(name) && record.body !== undefined;
}

/** Whether it has the members of a `PicoRecord`, as a copy of one does too. A program's own record may also have a `seq` and a time. */
function wasRead({ seq, timestampMs, key, headers }: Readonly<Record<string, unknown>>): boolean {
  return Number.isInteger(seq) && Number.isInteger(timestampMs) && key !== undefined && Array.isArray(headers);
}

function toEventTime(time: unknown, subject: string, isExact: boolean): number {
  const invalid = (problem: string): Error => {
    const shown = typeof time === "string" ? JSON.stringify(time) : String(time);
    return invalidInput(`the event time of ${subject}, ${shown}, ${problem}`);
  };
  return time instanceof Date ? toEventTimeMs(time.getTime(), invalid, true) : toEventTimeMs(time, invalid, isExact);
}

/** True if nothing is lost without this member: it is undefined, or it only describes a record that was read. */
function isDispensable(record: Readonly<Record<string, unknown>>, name: string): boolean {
  const value = record[name];
  if (value === undefined) return true;
  if (record.body === undefined) return false;
  if (name === "payload") return value === null || (isObject(value) && typeof value.sha256 === "string" && record.body !== null);
  return value === null || (POSITION_MEMBERS.includes(name) && typeof value === "number" && wasRead(record));
}

function toHeaders(headers: unknown, subject: string): RecordHeader[] {
  if (!Array.isArray(headers)) {
    throw invalidInput(`the headers of ${subject} are ${describeValue(headers)}; pass a list such as ${HEADERS_FORM}`);
  }
  if (headers.length > RECORD_HEADERS_MAX) {
    throw invalidInput(`${subject} has ${headers.length} headers, the limit is ${RECORD_HEADERS_MAX}; move some into the body`);
  }
  // `Array.from` is slow even for an empty list.
  if (headers.length === 0) return [];
  return Array.from(headers, (header: unknown, index) => {
    const at = `header ${index} of ${subject}`;
    if (!isObject(header) || typeof header.name !== "string") throw invalidInput(`${at} needs a string as its name, as in ${HEADERS_FORM}`);
    const extra = Object.keys(header).find((name) => name !== "name" && name !== "value" && header[name] !== undefined);
    if (extra !== undefined) {
      throw invalidInput(`${at} has the member ${JSON.stringify(extra)}, which would not be stored; write it as in ${HEADERS_FORM}`);
    }
    return { name: checkText(header.name, `the name of ${at}`), value: toNullable(header.value, `the value of ${at}`, TEXT_REMEDY) };
  });
}

function toNullable(input: unknown, subject: string, remedy: string): Uint8Array | null {
  return input === null || input === undefined ? null : viewBytes(input, subject, remedy);
}

/** No server accepts a larger record, and its rejection would fail a producer. */
function checkSize(record: NewRecord, subject: string): NewRecord {
  const { key, headers, body } = record;
  const size = headers.reduce((sum, { value }) => sum + (value?.length ?? 0), (key?.length ?? 0) + (body?.length ?? 0));
  if (size <= REQUEST_BYTES_MAX) return record;
  throw new StreamError(
    "payload_too_large",
    `${subject} has ${size} bytes, the limit is at most ${REQUEST_BYTES_MAX}; use appendPayload()`,
  );
}
