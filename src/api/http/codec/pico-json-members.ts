/**
 * Finds members of a Pico JSON batch that would be dropped. A member whose value is null is ignored, and so is one that only describes
 * a record that was read.
 */

import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { invalidBody, type PicoError } from "../../../lib/errors.ts";
import { isTooSmallForMs } from "../../../wire/event-time.ts";
import { isWholeNumber } from "../../../wire/json-object.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { TIMESTAMP_MS_MAX } from "../../../wire/rfc3339.ts";
import { DeadLetters, SharedReceived } from "../../../wire/schemas/queues.ts";
import { PicoRecord } from "../../../wire/schemas/records.ts";

const RECORD_DATA = ["key", "key_b64", "headers", "body", "body_b64"];
/** A record read from a page also has `seq` and its times. */
const RECORD_MEMBERS: ReadonlySet<string> = new Set([...RECORD_DATA, "seq", "timestamp", "event_time"]);
/** What a read says about a record. */
const READ_MEMBERS: ReadonlySet<string> = new Set(Object.keys(PicoRecord.properties));
/** What a queue says about a job, which always includes its `ref`. */
const JOB_MEMBERS: ReadonlySet<string> = new Set(
  [SharedReceived.properties.messages.items, DeadLetters.properties.messages.items].flatMap(({ properties }) => Object.keys(properties)),
);
/** Such as `eventTime`, `timestamp_ms` and `created_at`. */
const TIME_NAME = /time|date|^ts$|_at$/i;
const HEADER_MEMBERS: ReadonlySet<string> = new Set(["name", "value", "value_b64"]);
const BATCH_MEMBERS: ReadonlySet<string> = new Set(["records"]);
/** A longer name is not a misspelling of any member. */
const NAME_LENGTH_MAX = 16;

export function checkBatchMembers(batch: JsonObject): void {
  for (const name of unknownMembers(batch, BATCH_MEMBERS)) {
    if (resembles(name, "records") && typeof batch[name] === "object") throw unknown("batch", name, 'put all records in "records"');
    if (RECORD_DATA.includes(name) || name === "event_time") throw unknown("batch", name, 'it belongs in each element of "records"');
    if (TIME_NAME.test(name)) throw unknown("batch", name, 'give each record its time in "event_time"');
  }
}

export function checkRecordMembers(record: JsonObject, at: string): void {
  for (const name of unknownMembers(record, RECORD_MEMBERS)) {
    const meant = RECORD_DATA.find((member) => resembles(name, member));
    if (meant !== undefined && !hasValue(record, meant.replace("_b64", ""))) throw unknown(at, name, `did you mean "${meant}"?`);
    if (record.body === undefined && record.body_b64 === undefined) throw unknown(at, name, missing("body"));
  }
}

/** Whether the record's position and times are as a read gives them. A record with its sender's own `seq` can look the same. */
export function wasRead({ seq, timestamp, event_time: eventTime }: JsonObject): boolean {
  const isServerTime = isWholeNumber(timestamp, 0, TIMESTAMP_MS_MAX) && !isTooSmallForMs(timestamp);
  return isWholeNumber(seq) && isServerTime && isWholeNumber(eventTime ?? 0);
}

function describesRead(record: JsonObject, name: string): boolean {
  return (typeof record.ref === "string" ? JOB_MEMBERS : READ_MEMBERS).has(name) && wasRead(record);
}

/** For a record of an append, which has passed `checkRecordMembers`. */
export function rejectDroppedMembers(record: JsonObject, at: string, hasTicket: boolean): void {
  for (const name in record) {
    if (record[name] === null || RECORD_DATA.includes(name) || name === "event_time") continue;
    if ((name === "payload" && hasTicket) || describesRead(record, name)) continue;
    if (TIME_NAME.test(name)) throw unknown(at, name, 'give the record its time in "event_time"');
    throw unknown(at, name, 'a record has "key", "headers", "body" and "event_time", so put other data in its body or a header');
  }
}

export function checkHeaderMembers(header: JsonObject, at: string): void {
  for (const name of unknownMembers(header, HEADER_MEMBERS)) {
    const meant = ["value", "value_b64"].find((member) => resembles(name, member));
    if (meant !== undefined && !hasValue(header, "value")) throw unknown(at, name, `did you mean "${meant}"?`);
    if (header.value === undefined && header.value_b64 === undefined) throw unknown(at, name, missing("value"));
    throw unknown(at, name, 'a header has only "name", and "value" or "value_b64"');
  }
}

function unknownMembers(object: JsonObject, known: ReadonlySet<string>): string[] {
  return Object.keys(object).filter((name) => !known.has(name) && object[name] !== null);
}

/** Whether the member is set, as text or as base64. */
function hasValue(object: JsonObject, member: string): boolean {
  return (object[member] ?? object[`${member}_b64`] ?? null) !== null;
}

/** Ignores letter case, separators, a plural, swapped letters and, in a long member, one missing letter. */
function resembles(name: string, member: string): boolean {
  if (name.length > NAME_LENGTH_MAX || name[0]?.toLowerCase() !== member[0]) return false;
  const given = lettersOf(name);
  const wanted = lettersOf(member);
  if (given === wanted) return true;
  return wanted.length > 5 && [...wanted].some((_, at) => wanted.slice(0, at) + wanted.slice(at + 1) === given);
}

function lettersOf(name: string): string {
  const stem = name
    .toLowerCase()
    .replace("base64", "b64")
    .replace(/[-_ ]|s$/g, "");
  return [...stem].sort().join("");
}

function missing(member: string): string {
  return `put the data in "${member}" (text) or "${member}_b64" (base64), or send "${member}": null to store none`;
}

function unknown(at: string, name: string, remedy: string): PicoError {
  return invalidBody(`${at} has the unknown member ${quoteInput(name)}, which would be dropped; ${remedy}`);
}
