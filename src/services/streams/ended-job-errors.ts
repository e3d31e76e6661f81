/**
 * Hides a worker's errors in dead letters and finished jobs from a web page, whose token may cover them through a prefix.
 *
 * A queue can append these records to any stream or topic, and they outlive the queue and its settings. So each is known by what the
 * queue has stored in it: a dead letter by its header, and a finished job by its reference, which begins with a hash of the queue's name.
 *
 * A token that may view a queue on that stream gets the errors, because the queue's routes would return them to it anyway.
 */
import type { StoredRecord } from "../../engine/records/record.ts";
import type { RecordBatchView } from "../../engine/records/record-batch-view.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { isJson } from "../../lib/encoding/json-text.ts";
import { HIDDEN_ERROR, parseRef, refPrefixOf } from "../../wire/jobs.ts";
import { DEAD_LETTER_HEADERS } from "../../wire/queue-settings.ts";
import { type Grant, mayViewConsumers } from "../auth/grant.ts";
import { PageRewriter } from "./rewritten-page.ts";

const JSON_STRING = String.raw`"[^"\\]*(?:\\[^][^"\\]*)*"`;
const FINISHED_JOB_START = Buffer.from('{"queue":"');
/** Matches a finished job (`queues/finished/finished-format.ts`) up to the end of its error. */
const FINISHED_JOB_ERROR = new RegExp(
  String.raw`^(?<beforeError>\{"queue":(?<queue>${JSON_STRING}),"ref":"(?<ref>[^"]*)","outcome":"\w+","attempts":\d+(?:,"\w+AtMs":[\d.]+)+,"error":)${JSON_STRING}`,
);
/** A job that has succeeded in the end has the error of its last failed attempt. */
const HIDDEN_MEMBER = JSON.stringify("an attempt has failed");
const ERROR_HEADER_NAME = Buffer.from(DEAD_LETTER_HEADERS.error);
const HIDDEN_HEADER = { name: DEAD_LETTER_HEADERS.error, value: utf8Encoder.encode(HIDDEN_ERROR) };

export const withoutEndedJobErrors = new PageRewriter((record) => withoutErrorMember(withoutErrorHeader(record)), mayHaveEndedJobs);

/** `name` is that of a stream or topic, and not of a segment. `grant` is null if auth is off. */
export function hidesEndedJobErrors(grant: Grant | null, name: string): boolean {
  return grant !== null && !mayViewConsumers(grant, name);
}

/** Every batch that a page reads is checked, and a search of its bytes is much faster than decoding its records. */
function mayHaveEndedJobs({ bytes, start, byteLength }: RecordBatchView): boolean {
  const batch = Buffer.from(bytes.buffer, bytes.byteOffset + start, byteLength);
  return batch.includes(ERROR_HEADER_NAME) || batch.includes(FINISHED_JOB_START);
}

function withoutErrorHeader(record: StoredRecord): StoredRecord {
  if (!record.headers.some(({ name }) => name === HIDDEN_HEADER.name)) return record;
  return { ...record, headers: record.headers.map((header) => (header.name === HIDDEN_HEADER.name ? HIDDEN_HEADER : header)) };
}

function withoutErrorMember(record: StoredRecord): StoredRecord {
  const { body } = record;
  if (body === null || !FINISHED_JOB_START.equals(body.subarray(0, FINISHED_JOB_START.length))) return record;
  const json = Buffer.from(body).toString();
  const match = FINISHED_JOB_ERROR.exec(json);
  const { beforeError, queue = "", ref = "" } = match?.groups ?? {};
  if (match === null || !isReferenceOf(queue, ref)) return record;
  return { ...record, body: utf8Encoder.encode(beforeError + HIDDEN_MEMBER + json.slice(match[0].length)) };
}

/** `quotedQueue` is the queue's name as JSON. */
function isReferenceOf(quotedQueue: string, ref: string): boolean {
  return isJson(quotedQueue) && parseRef(ref)?.prefix === refPrefixOf(JSON.parse(quotedQueue));
}
