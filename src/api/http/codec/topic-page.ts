/** Encodes the records of a topic-wide read. They look like a stream's, and also name their segment. */

import type { StoredRecord } from "../../../engine/records/record.ts";
import type { Steps } from "../../../lib/async/work-queue.ts";
import type { Loan } from "../../../lib/buffer-pool.ts";
import { ByteWriter, utf8Encoder } from "../../../lib/bytes.ts";
import { KIB } from "../../../lib/units.ts";
import { sizeOf } from "../../../services/topics/segments/merge-runs.ts";
import { encodePicoBinaryRecord } from "../../../wire/pico-binary-batch.ts";
import { CHUNK_BYTES, type Chunks } from "./chunks.ts";
import { picoBinaryRecordParts, picoJsonRecordChunks } from "./large-records.ts";
import { binaryPageWriter } from "./page-encoding.ts";
import { encodePicoJsonRecord } from "./pico-json-batch.ts";

/** As version 1 (`pico-binary-batch.ts`), with a u32 segment id before each record. */
const BINARY_VERSION = 2;
/** One step of an encoder ends after this many records or body bytes. */
const STEP_RECORDS = 128;
const STEP_BYTES = 16 * KIB;

type Records = readonly { readonly segmentId: number; readonly record: StoredRecord }[];

export function* encodeTopicJson(records: Records): Steps<string> {
  const items: string[] = [];
  yield* visit(records, (segmentId, record) => void items.push(`{"segment":${segmentId},${encodePicoJsonRecord(record).slice(1)}`));
  return `[${items.join(",")}]`;
}

/** Like `encodeTopicJson`, for an oversized page. */
export function* topicJsonChunks(records: Records): Chunks {
  for (const [index, { segmentId, record }] of records.entries()) {
    yield* picoJsonRecordChunks(record, `${index === 0 ? "[" : ","}{"segment":${segmentId},`);
  }
  yield utf8Encoder.encode("]");
}

/** The parts share the memory of large bodies. */
export function* encodeTopicBinary(records: Records, withEventTimes = false, loan?: Loan): Steps<readonly Uint8Array[]> {
  const parts: Uint8Array[] = [];
  const copiedBytes = records.reduce((sum, { record }) => sum + (hasLargeBody(record) ? 0 : sizeOf(record)), 0);
  let out = binaryPageWriter(records.length, copiedBytes, loan);
  out.u8(BINARY_VERSION);
  out.u32(records.length);
  yield* visit(records, (segmentId, record) => {
    out.u32(segmentId);
    if (!hasLargeBody(record)) return encodePicoBinaryRecord(out, record, withEventTimes);
    parts.push(out.written(), ...picoBinaryRecordParts(record, withEventTimes));
    out = new ByteWriter();
  });
  return [...parts, out.written()];
}

function hasLargeBody({ body }: StoredRecord): boolean {
  return body !== null && body.length > CHUNK_BYTES;
}

/** The bodies, one after another. */
export function* encodeTopicRaw(records: Records): Steps<readonly Uint8Array[]> {
  const parts: Uint8Array[] = [];
  yield* visit(records, (_, { body }) => body !== null && parts.push(body));
  return parts;
}

function* visit(records: Records, add: (segmentId: number, record: StoredRecord) => unknown): Steps<void> {
  let count = 0;
  let bytes = 0;
  for (const { segmentId, record } of records) {
    add(segmentId, record);
    count += 1;
    bytes += record.body?.length ?? 0;
    if (count < STEP_RECORDS && bytes < STEP_BYTES) continue;
    count = 0;
    bytes = 0;
    yield;
  }
}
