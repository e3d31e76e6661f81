/** Turns the arguments of `send` into a record. */

import type { NewRecord } from "../../../engine/records/record.ts";
import { decodeUtf8, utf8Encoder } from "../../../lib/bytes.ts";
import { isCopyId, JOB_HEADERS, MOVE_HEADERS } from "../../../wire/jobs.ts";
import { MESSAGE_HEADERS, QUEUE_DELAY_MS_MAX, QUEUE_MESSAGE_ID_BYTES_MAX, QUEUE_SETTINGS } from "../../../wire/queue-settings.ts";
import { binaryOf, invalidInput } from "../../core/input.ts";
import { encodeJson } from "../../core/json-input.ts";
import { checkOptionNames } from "../../core/option-names.ts";
import type { CallOptions } from "../../core/options.ts";
import { checkInteger } from "../../group/options.ts";
import { type PicoHeaderInput, type PicoRecordFields, toNewRecord } from "../../pico/record-input.ts";
import { withOwnNames } from "../core/passed-on-headers.ts";
import { type Tracing, withTraceHeaders } from "../core/tracing.ts";

/** The options of `PicoQueue.send`. `delayMs` and `deliverAt` cannot be combined. */
export interface SendOptions extends PicoRecordFields, CallOptions {
  /** Delays the message by up to 30 days. It counts from the call, on this machine's clock. */
  readonly delayMs?: number;
  /** Delays the message until this time, a date or milliseconds since 1970. A time in the past means no delay. */
  readonly deliverAt?: Date | number;
  /** The message is dropped if one with this id was sent within the queue's `deduplicationMs`. */
  readonly id?: string;
  /** The message is dropped if an earlier one with this name still waits for its first delivery. One that is running drops nothing. */
  readonly unique?: string;
  /** Replaces the queue's `attemptsMax` for this job. */
  readonly attemptsMax?: number;
  /** Stores what the handler reports and returns, for `PicoJob.result`. @default false */
  readonly output?: boolean;
}

/** The options that describe the job, and not the call. */
export const JOB_OPTION_NAMES = [
  "key",
  "headers",
  "delayMs",
  "deliverAt",
  "id",
  "unique",
  "attemptsMax",
  "output",
] satisfies (keyof SendOptions)[];
const OPTION_NAMES = [...JOB_OPTION_NAMES, "signal"];

/** Throws `bad_request`. */
export function toMessageRecord(value: unknown, options: SendOptions, nowMs: number, tracing: Tracing = {}): NewRecord {
  checkOptionNames("send", options, OPTION_NAMES);
  const body = binaryOf(value, "the message") ?? encodeJson(value);
  const { key = null, headers = [], delayMs, deliverAt } = options;
  const steering = steeringHeaders(options, nowMs);
  // `toNewRecord` reports headers that are not a list.
  if (!Array.isArray(headers)) return toNewRecord({ key, headers, body }, "the message");
  const given = withoutReplacedHeaders(headers, options);
  const own = withOwnNames(given, () => {
    // The header of a delay has another time in each attempt, so the content has the option instead.
    const timing = { name: MESSAGE_HEADERS.deliverAt, value: `${delayMs} ${Number(deliverAt)}` };
    return toNewRecord({ key, headers: [...given, timing], body }, "the message");
  });
  return toNewRecord({ key, headers: [...withTraceHeaders(own, tracing), ...steering], body }, "the message");
}

/**
 * Leaves out the headers that an option replaces, and those of a move. Otherwise a chain of jobs that each pass their headers on would gain
 * headers until it has too many.
 */
function withoutReplacedHeaders<Header extends PicoHeaderInput>(headers: readonly Header[], options: SendOptions): Header[] {
  if (headers.length === 0) return [];
  const replacements = new Map<string, unknown>([
    [MESSAGE_HEADERS.deliverAt, options.delayMs ?? options.deliverAt],
    [MESSAGE_HEADERS.messageId, options.id],
    [JOB_HEADERS.unique, options.unique],
    [JOB_HEADERS.attemptsMax, options.attemptsMax],
    [JOB_HEADERS.output, options.output],
  ]);
  return withoutMoveHeaders(headers).filter((header) => replacements.get(header?.name) === undefined);
}

/**
 * Leaves out what a move from a dead-letter queue adds to a job. A handler may pass its job's headers on, and the new jobs would then be
 * duplicates of each other, with the first reference of their parent. The outbox's creation time is the parent's too. Malformed headers
 * are kept, so that the caller reports them.
 */
export function withoutMoveHeaders<Header extends PicoHeaderInput>(headers: readonly Header[]): Header[] {
  const isIdOfCopy = (header: Header) => header?.name === MESSAGE_HEADERS.messageId && isCopyId(textOf(header));
  const isMoved = headers.some(isIdOfCopy);
  return Array.from(headers).filter((header) => {
    if (header?.name === MOVE_HEADERS.firstRef || header?.name === MOVE_HEADERS.previousRef) return false;
    if (header?.name === MESSAGE_HEADERS.createdAt) return false;
    if (header?.name === MESSAGE_HEADERS.deliverAt) return !isMoved || textOf(header) !== "0";
    return !isIdOfCopy(header);
  });
}

function textOf({ value }: PicoHeaderInput): string {
  if (typeof value === "string") return value;
  return value instanceof Uint8Array ? (decodeUtf8(value) ?? "") : "";
}

/** Throws `bad_request`. */
export function steeringHeaders(options: SendOptions, nowMs: number): PicoHeaderInput[] {
  const { delayMs, deliverAt, id, unique, attemptsMax, output } = options;
  const headers: PicoHeaderInput[] = [];
  if (delayMs !== undefined && deliverAt !== undefined) throw invalidInput("delayMs cannot be combined with deliverAt; use one of them");
  if (delayMs !== undefined) {
    if (typeof delayMs !== "number" || !(delayMs >= 0 && delayMs <= QUEUE_DELAY_MS_MAX)) {
      throw invalidInput(`invalid delayMs ${delayMs}: expected a number from 0 to ${QUEUE_DELAY_MS_MAX} (30 days)`);
    }
    // 0 must not become a delay if this machine's clock is ahead.
    headers.push({ name: MESSAGE_HEADERS.deliverAt, value: delayMs === 0 ? "0" : String(Math.ceil(nowMs + delayMs)) });
  }
  if (deliverAt !== undefined) {
    const atMs = deliverAt === null ? Number.NaN : Number(deliverAt);
    if (!(atMs >= 0 && atMs <= nowMs + QUEUE_DELAY_MS_MAX)) {
      throw invalidInput(`invalid deliverAt ${String(deliverAt)}: expected a Date or milliseconds since 1970, at most 30 days from now`);
    }
    headers.push({ name: MESSAGE_HEADERS.deliverAt, value: String(Math.ceil(atMs)) });
  }
  if (id !== undefined) headers.push({ name: MESSAGE_HEADERS.messageId, value: checkName("id", id) });
  if (unique !== undefined) headers.push({ name: JOB_HEADERS.unique, value: checkName("unique", unique) });
  if (attemptsMax !== undefined) {
    checkInteger("attemptsMax", attemptsMax, 1, QUEUE_SETTINGS.attemptsMax.type.max);
    headers.push({ name: JOB_HEADERS.attemptsMax, value: String(attemptsMax) });
  }
  if (output) headers.push({ name: JOB_HEADERS.output, value: "true" });
  return headers;
}

function checkName(option: string, name: unknown): string {
  if (typeof name === "string" && name !== "" && utf8Encoder.encode(name).length <= QUEUE_MESSAGE_ID_BYTES_MAX) return name;
  throw invalidInput(`option ${option} must be a string of 1 to ${QUEUE_MESSAGE_ID_BYTES_MAX} bytes`);
}
