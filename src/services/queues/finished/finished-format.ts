/**
 * The records of a stream of finished jobs, which `docs/reference/finished-jobs.md` describes. Pure.
 *
 * The JSON is put together as text, because parsing and printing a body or a result would round its numbers. White space stays too,
 * so that a job can be sent again with the same bytes.
 */
import type { NewRecord, StoredRecord } from "../../../engine/records/record.ts";
import { decodeUtf8 } from "../../../lib/bytes.ts";
import { DEPTH_MAX, depthOf, isPortableJson } from "../../../lib/encoding/json-text.ts";
import { formatRef, type JobOrigin, MOVE_HEADERS, PARENT_HEADER, refPrefixOf } from "../../../wire/jobs.ts";
import { FINISHED_VALUE_BYTES_MAX, MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";
import { firstOriginOf, headerText } from "../message-format.ts";
import type { FinishedRow } from "../state/record.ts";

/** Escapes can make a text six times as long, and a batch must fit a request to a node with little memory, which takes 4 MiB. */
const QUOTED_BYTES_MAX = 1.5 * FINISHED_VALUE_BYTES_MAX;

/** A job's result as JSON text. The text is null if the result cannot be read. */
export interface Result {
  readonly text: string | null;
}

export class FinishedFormat {
  readonly #refPrefix: string;
  readonly #opening: string;

  constructor(private readonly queue: string) {
    this.#refPrefix = refPrefixOf(queue);
    this.#opening = `{"queue":${JSON.stringify(queue)}`;
  }

  /** `sent` is the job as it was sent, or null if its record is gone. */
  ofJob(row: FinishedRow, origin: JobOrigin, sent: StoredRecord | null, result: Result | undefined): NewRecord {
    let json = `${this.#opening},"ref":"${formatRef(this.#refPrefix, origin)}","outcome":"${row.outcome}"`;
    json += `,"attempts":${row.attempts},"sentAtMs":${origin.timestampMs}`;
    if (row.startedAtMs > 0) json += `,"startedAtMs":${row.startedAtMs}`;
    json += `,"endedAtMs":${row.endedAtMs}`;
    if (row.error !== null) json += `,"error":${JSON.stringify(row.error)}`;
    if (row.duplicateOf !== null) json += `,"duplicateOf":"${formatRef(this.#refPrefix, row.duplicateOf)}"`;
    if (sent !== null && sent.headers.length > 0) json += this.#membersOfHeaders(sent);
    if (row.outcome !== "lost") json += memberOfBody(sent);
    if (result !== undefined) json += memberOfResult(result);
    // Headers such as `pico-deliver-at` would steer a queue that reads these records.
    const headers = sent?.headers.filter(({ name }) => !name.startsWith("pico-")) ?? [];
    return { key: sent?.key ?? null, headers, body: Buffer.from(`${json}}`) };
  }

  /** Returns the one record for jobs whose references are not known. */
  ofCount({ outcome, endedAtMs }: FinishedRow, count: number): NewRecord {
    const json = JSON.stringify({ queue: this.queue, outcome, attempts: 0, endedAtMs, count });
    return { key: null, headers: [], body: Buffer.from(json) };
  }

  #membersOfHeaders(sent: StoredRecord): string {
    const firstOrigin = firstOriginOf(this.queue, sent);
    // A moved job is looked for by the id that its sender gave it, and not by that of its copy.
    const id = headerText(sent, firstOrigin === null ? MESSAGE_HEADERS.messageId : MOVE_HEADERS.firstMessageId);
    const parent = headerText(sent, PARENT_HEADER);
    let json = "";
    if (id) json += `,"id":${JSON.stringify(id)}`;
    if (parent) json += `,"parent":${JSON.stringify(parent)}`;
    if (firstOrigin !== null) json += `,"firstRef":"${formatRef(this.#refPrefix, firstOrigin)}"`;
    return json;
  }
}

function memberOfBody(sent: StoredRecord | null): string {
  if (sent === null || sent.isReference === true || (sent.body?.length ?? 0) > FINISHED_VALUE_BYTES_MAX) return ',"bodyOmitted":true';
  if (sent.body === null) return "";
  const text = decodeUtf8(sent.body);
  if (text !== null && canBeMember(text)) return `,"body":${text}`;
  const quoted = text === null ? null : JSON.stringify(text);
  if (quoted !== null && Buffer.byteLength(quoted) <= QUOTED_BYTES_MAX) return `,"bodyText":${quoted}`;
  return `,"bodyBase64":"${Buffer.from(sent.body).toString("base64")}"`;
}

function memberOfResult({ text }: Result): string {
  const isCopied = text !== null && Buffer.byteLength(text) <= FINISHED_VALUE_BYTES_MAX && canBeMember(text);
  return isCopied ? `,"result":${text}` : ',"resultOmitted":true';
}

/** A failed parse is slow, and most texts that are not JSON show that at their start. */
const JSON_START = /^\s*(?:[[{"]|(?:-?\d[\d.eE+-]*|true|false|null)\s*$)/;

/** Any other text could forge members such as `outcome`, or make the whole record unreadable for a search or a table. */
function canBeMember(text: string): boolean {
  return JSON_START.test(text) && isPortableJson(text) && (text.length < 2 * DEPTH_MAX || depthOf(text) < DEPTH_MAX);
}
