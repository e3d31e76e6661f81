/**
 * Records as JSON, in (Pico 4.2) and out (Pico 7). Bytes that are UTF-8 stand as a string under their
 * name, others as base64 under `<name>_b64`; null stays null, and differs from empty.
 */
import { isUtf8 } from "node:buffer";
import type { NewRecord, RecordHeader, StoredRecord } from "../../engine/records/record.ts";
import { utf8Decoder, utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { BATCH_HEADERS_MAX, BATCH_RECORDS_MAX, RECORD_HEADERS_MAX } from "../../lib/limits.ts";
import { base64Pieces, cutBytes, type Pieces } from "./chunks.ts";
import { BYTE_ORDER_MARK, findMemberArrays } from "./json-split.ts";
import { checkBatchMembers, checkHeaderMembers, checkRecordMembers } from "./pico-json-members.ts";
import { runAtOnce, type Steps } from "./work-queue.ts";

const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;
/**
 * The batch and its list; each record with all that one has where it is read, and both forms of key and body; each header with name
 * and both forms of its value.
 */
const VALUES_MAX = 2 + 8 * BATCH_RECORDS_MAX + 4 * BATCH_HEADERS_MAX;
const HEADERS_FORM = '[{"name":"t","value":"ab"}]';

/** The records of a batch body, at least one. Throws `bad_request` that names the wrong field. */
export function decodePicoJsonBatch(body: Uint8Array): NewRecord[] {
  return runAtOnce(picoJsonBatchSteps(body));
}

/** The same in steps, for the work queue. */
export function* picoJsonBatchSteps(body: Uint8Array): Steps<NewRecord[]> {
  const arrays = yield* findMemberArrays(body, VALUES_MAX);
  const batch = yield* parseOutline(body, arrays);
  const cuts = isObject(batch) && Array.isArray(batch.records) ? arrays[Number(batch.records[0])] : undefined;
  if (!isObject(batch) || cuts === undefined) throw refusal("batch must be an object with a list named records");
  checkBatchMembers(batch);
  const records: NewRecord[] = [];
  let headerCount = 0;
  for (let piece = 1; piece < cuts.length; piece++) {
    const values = JSON.parse(`[${utf8Decoder.decode(body.subarray((cuts[piece - 1] ?? 0) + 1, cuts[piece]))}]`) as unknown[];
    for (const value of values) {
      if (records.length === BATCH_RECORDS_MAX) {
        throw refusal(`records holds more than ${BATCH_RECORDS_MAX} records, the limit per request; send fewer at a time`);
      }
      const record = decodeRecord(value, records.length);
      records.push(record);
      headerCount += record.headers.length;
    }
    if (headerCount > BATCH_HEADERS_MAX) {
      throw refusal(`records holds more than ${BATCH_HEADERS_MAX} headers, the limit per request; send fewer records at a time`);
    }
    yield;
  }
  if (records.length === 0) throw refusal("records is empty, at least one record is needed");
  return records;
}

/** Parses the body with each of `arrays` replaced by `[its index]`, which leaves little to parse. */
function* parseOutline(body: Uint8Array, arrays: readonly (readonly number[])[]): Steps<unknown> {
  let text = "";
  let from = body[0] === BYTE_ORDER_MARK[0] ? BYTE_ORDER_MARK.length : 0;
  for (const [index, cuts] of arrays.entries()) {
    text += `${utf8Decoder.decode(body.subarray(from, cuts[0]))}[${index}]`;
    from = (cuts.at(-1) ?? 0) + 1;
    yield;
  }
  return JSON.parse(text + utf8Decoder.decode(body.subarray(from))) as unknown;
}

/** One record as a JSON object. */
export function encodePicoJsonRecord(record: StoredRecord): string {
  return `${encodeBodyless(record)}${encodeBytes("body", record.body)}}`;
}

/** The same with the body in pieces. */
export function* picoJsonRecordPieces(record: StoredRecord): Pieces {
  const { body } = record;
  yield utf8Encoder.encode(encodeBodyless(record));
  if (body === null) {
    yield utf8Encoder.encode('"body":null}');
  } else if (isUtf8(body)) {
    yield utf8Encoder.encode('"body":"');
    // Holds back the bytes of a character that goes on in the next piece.
    const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
    for (const piece of cutBytes(body)) {
      yield utf8Encoder.encode(JSON.stringify(decoder.decode(piece, { stream: true })).slice(1, -1));
    }
    yield utf8Encoder.encode('"}');
  } else {
    yield utf8Encoder.encode('"body_b64":"');
    yield* base64Pieces([body]);
    yield utf8Encoder.encode('"}');
  }
}

/** All before the body. */
function encodeBodyless(record: StoredRecord): string {
  let text = `{"seq":${record.offset},"timestamp":${record.timestampMs}`;
  if (record.key !== null) text += `,${encodeBytes("key", record.key)}`;
  if (record.headers.length > 0) text += `,"headers":[${record.headers.map(encodeHeader).join(",")}]`;
  return `${text},`;
}

function decodeRecord(value: unknown, index: number): NewRecord {
  const at = `records[${index}]`;
  if (!isObject(value)) throw refusal(`${at} is not an object`);
  checkRecordMembers(value, at);
  return {
    key: decodeBytes(value.key, value.key_b64, `${at}.key`),
    headers: decodeHeaders(value.headers, at),
    body: decodeBytes(value.body, value.body_b64, `${at}.body`),
  };
}

function decodeHeaders(value: unknown, at: string): RecordHeader[] {
  if (value === undefined || value === null) return [];
  if (!Array.isArray(value)) throw refusal(`${at}.headers must be a list: ${HEADERS_FORM}`);
  if (value.length > RECORD_HEADERS_MAX) {
    throw refusal(`${at}.headers holds ${value.length} headers, the limit is ${RECORD_HEADERS_MAX} a record`);
  }
  return value.map((header: unknown, index) => {
    const place = `${at}.headers[${index}]`;
    if (!isObject(header) || typeof header.name !== "string") throw refusal(`${place}.name must be a string, as in ${HEADERS_FORM}`);
    if (!header.name.isWellFormed()) throw refusal(`${place}.name holds half a surrogate pair`);
    checkHeaderMembers(header, place);
    return { name: header.name, value: decodeBytes(header.value, header.value_b64, `${place}.value`) };
  });
}

/** Base64 wins over text; both absent or null is null. */
function decodeBytes(text: unknown, base64: unknown, at: string): Uint8Array | null {
  if (base64 !== undefined && base64 !== null) {
    if (typeof base64 !== "string") throw refusal(`${at}_b64 is not a string`);
    return decodeBase64(base64, at);
  }
  if (text === undefined || text === null) return null;
  if (typeof text !== "string") throw refusal(`${at} is not a string; other bytes go into ${at}_b64`);
  if (!text.isWellFormed()) throw refusal(`${at} holds half a surrogate pair, which has no UTF-8`);
  return utf8Encoder.encode(text);
}

/** Standard alphabet with padding (RFC 4648, 4), and nothing between. */
function decodeBase64(text: string, at: string): Uint8Array {
  try {
    if (BASE64.test(text)) return Uint8Array.fromBase64(text, { alphabet: "base64", lastChunkHandling: "strict" });
  } catch {
    // Wrong padding or stray bits: refused below like a wrong character.
  }
  throw refusal(`${at}_b64 is not base64 in the standard alphabet with padding`);
}

function encodeHeader(header: RecordHeader): string {
  return `{"name":${JSON.stringify(header.name)},${encodeBytes("value", header.value)}}`;
}

function encodeBytes(name: string, bytes: Uint8Array | null): string {
  if (bytes === null) return `"${name}":null`;
  // Looked at first: the exception of a decoder costs ten times as much as all the rest, and a page may hold 65,536 such records.
  return isUtf8(bytes) ? `"${name}":${JSON.stringify(utf8Decoder.decode(bytes))}` : `"${name}_b64":"${bytes.toBase64()}"`;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function refusal(message: string): PicoError {
  return new PicoError("bad_request", message, { what: "body" });
}
