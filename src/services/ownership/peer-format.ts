/**
 * The encoding of the requests and replies between nodes (`peer-channel.ts`). It is never stored.
 *
 *     u8    version, 1
 *     text  the message as JSON, in which each `records` and `hashes` member is 0
 *           the values of those members, in the order in which they occur
 *
 * A request has the member `type`. A member named `error` is a `PicoError` or null.
 * The event times of records are the JSON member `eventTimes` next to `records`.
 */

import { JSON_VALUES_MAX } from "../../domain/limits.ts";
import { PackedBatch, PackedRecords } from "../../engine/records/packed-records.ts";
import type { NewRecord, StoredRecord } from "../../engine/records/record.ts";
import { isReference } from "../../engine/records/record-batch.ts";
import { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { type ErrorCode, type ErrorDetails, PicoError } from "../../lib/errors.ts";
import { readList, writeList } from "../../metadata/commands/field-format.ts";
import { checkJsonLimits } from "../../wire/bounded-json.ts";

const VERSION = 1;
const NEW_RECORDS = 1;
const STORED_RECORDS = 2;
const PACKED_RECORDS = 3;
/** Precedes a list with payload references, and is followed by one byte per record. Only a cluster that has payloads sends it. */
const REFERENCE_MARKS = 4;
/** A request may carry that of a client, which grows on the way, or a Kafka client's offsets for all partitions of a group. */
const REQUEST_VALUES_MAX = 4 * JSON_VALUES_MAX;

type Records = readonly NewRecord[] | readonly StoredRecord[] | PackedRecords;

export function encodePeerMessage(message: object): Uint8Array {
  const attachments: ((out: ByteWriter) => void)[] = [];
  const json = JSON.stringify(message, (member, value) => {
    if (member === "records") attachments.push((out) => writeRecords(out, value));
    else if (member === "hashes") attachments.push((out) => writeList<number>(out, value, (target, hash) => target.u32(hash)));
    else if (value instanceof PicoError) return { code: value.code, message: value.message, details: value.details };
    else if (Array.isArray(value?.records)) return withEventTimesMember(value);
    else return typeof value === "bigint" ? { bigint: value.toString() } : value;
    return 0;
  });
  const out = new ByteWriter(1024);
  out.u8(VERSION);
  out.text(json);
  for (const attach of attachments) attach(out);
  return out.written();
}

/** Throws `bad_request` if the JSON of a request is beyond the limits. A reply has none, because it may list all that its node has. */
export function checkPeerRequest(json: string): void {
  checkJsonLimits(json, "a request from another node", REQUEST_VALUES_MAX);
}

/** The message comes from a node of the cluster, so its shape is trusted. Records share memory with `bytes`. */
export function decodePeerMessage<Message>(bytes: Uint8Array, checkJson?: (json: string) => void): Message {
  const reader = new ByteReader(bytes, 0, bytes.length, "message from another node");
  const version = reader.u8();
  if (version !== VERSION)
    throw new PicoError("incompatible", `another node sent a message of version ${version}; upgrade PicoMQ`, { version });
  const json = reader.text();
  checkJson?.(json);
  const message: Message = JSON.parse(json, (member, value) => {
    if (member === "records") return readRecords(reader);
    if (member === "hashes") return readList(reader, (source) => source.u32());
    if (member === "error" && value !== null) return toError(value);
    if (value?.eventTimes !== undefined) return withoutEventTimesMember(value);
    return typeof value?.bigint === "string" ? BigInt(value.bigint) : value;
  });
  reader.expectEnd();
  return message;
}

interface RecordsHolder {
  readonly records: readonly StoredRecord[];
  readonly eventTimes?: readonly (number | null)[];
}

function withEventTimesMember(holder: RecordsHolder): RecordsHolder {
  if (holder.records.every(({ eventTimeMs }) => eventTimeMs === undefined)) return holder;
  return { ...holder, eventTimes: holder.records.map(({ eventTimeMs }) => eventTimeMs ?? null) };
}

function withoutEventTimesMember({ eventTimes, ...holder }: RecordsHolder): RecordsHolder {
  return { ...holder, records: holder.records.map((record, at) => ({ ...record, eventTimeMs: eventTimes?.[at] ?? undefined })) };
}

function toError({ code, message, details }: { code: ErrorCode; message: string; details: ErrorDetails }): PicoError {
  return new PicoError(code, message, details);
}

function writeRecords(out: ByteWriter, records: Records): void {
  if (records instanceof PackedRecords) {
    out.u8(PACKED_RECORDS);
    writeList(out, records.batches, writePackedBatch);
    return;
  }
  if (records.some(isReference)) {
    out.u8(REFERENCE_MARKS);
    out.lengthPrefixed(Uint8Array.from(records, (record) => Number(isReference(record))));
  }
  out.u8(records[0] !== undefined && "offset" in records[0] ? STORED_RECORDS : NEW_RECORDS);
  writeList<NewRecord | StoredRecord>(out, records, writeRecord);
}

function readRecords(reader: ByteReader): Records {
  const first = reader.u8();
  const marks = first === REFERENCE_MARKS ? reader.lengthPrefixed() : null;
  const kind = marks === null ? first : reader.u8();
  if (kind === PACKED_RECORDS) return new PackedRecords(readList(reader, readPackedBatch));
  const records = readList(reader, kind === STORED_RECORDS ? readStoredRecord : readRecord);
  return marks === null ? records : records.map((record, at) => (marks[at] === 1 ? { ...record, isReference: true } : record));
}

function writePackedBatch(out: ByteWriter, { length, meta, bodies }: PackedBatch): void {
  out.varint(length);
  out.lengthPrefixed(meta);
  out.lengthPrefixed(bodies);
}

function readPackedBatch(reader: ByteReader): PackedBatch {
  return new PackedBatch(reader.varint(), reader.lengthPrefixed(), reader.lengthPrefixed());
}

function writeRecord(out: ByteWriter, record: NewRecord | StoredRecord): void {
  out.nullableBytes(record.key);
  writeList(out, record.headers, (target, { name, value }) => {
    target.text(name);
    target.nullableBytes(value);
  });
  out.nullableBytes(record.body);
  if (!("offset" in record)) return;
  out.varint(record.offset);
  out.varint(record.timestampMs);
}

function readRecord(reader: ByteReader): NewRecord {
  return {
    key: reader.nullableBytes(),
    headers: readList(reader, (source) => ({ name: source.text(), value: source.nullableBytes() })),
    body: reader.nullableBytes(),
  };
}

function readStoredRecord(reader: ByteReader): StoredRecord {
  const { key, headers, body } = readRecord(reader);
  return { key, headers, body, offset: reader.varint(), timestampMs: reader.varint() };
}
