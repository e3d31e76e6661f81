/** Records that may be large, in the read formats of the Pico protocol. The bytes are those that the encoders of whole records give. */

import { isUtf8 } from "node:buffer";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { ByteWriter, EMPTY_BYTES, utf8Encoder } from "../../../lib/bytes.ts";
import { fieldsOf, type RecordDecoder, typesOf } from "../../../services/schemas/record-decoder.ts";
import { encodePicoBinaryRecord } from "../../../wire/pico-binary-batch.ts";
import { base64Chunks, CHUNK_BYTES, type Chunks } from "./chunks.ts";
import { jsonStringChunks } from "./json-string.ts";
import { encodePicoJsonRecord, encodePositionMembers } from "./pico-json-batch.ts";

/** The length of the body ends a binary record that has an empty one. */
const BODY_LENGTH_BYTES = 4;

/** Like `encodePicoJsonRecord`. `opening` and `closing` replace the braces, so the caller can add members. */
export function* picoJsonRecordChunks(record: StoredRecord, opening = "{", closing = "}"): Chunks {
  // A claim check is always small, and has a member of its own.
  if (record.isReference === true || sizeOf(record) <= CHUNK_BYTES) {
    yield utf8Encoder.encode(`${opening}${encodePicoJsonRecord(record).slice(1, -1)}${closing}`);
    return;
  }
  yield utf8Encoder.encode(`${opening}${encodePositionMembers(record)}`);
  if (record.key !== null) yield* memberChunks("key", record.key);
  for (const [index, { name, value }] of record.headers.entries()) {
    yield utf8Encoder.encode(`${index === 0 ? ',"headers":[' : ","}{"name":${JSON.stringify(name)}`);
    yield* memberChunks("value", value);
    yield utf8Encoder.encode(index === record.headers.length - 1 ? "}]" : "}");
  }
  yield* memberChunks("body", record.body);
  yield utf8Encoder.encode(closing);
}

/** Like `encodePicoBinaryRecord`. The body is not copied. */
export function picoBinaryRecordParts(record: StoredRecord, withEventTime = false): readonly Uint8Array[] {
  const { body } = record;
  const out = new ByteWriter();
  encodePicoBinaryRecord(out, { ...record, body: body === null ? null : EMPTY_BYTES }, withEventTime);
  if (body === null) return [out.written()];
  out.patchU32(out.length - BODY_LENGTH_BYTES, body.length);
  return [out.written(), body];
}

/** A member that follows another one. */
function* memberChunks(name: string, bytes: Uint8Array | null): Chunks {
  if (bytes === null) {
    yield utf8Encoder.encode(`,"${name}":null`);
  } else if (isUtf8(bytes)) {
    yield utf8Encoder.encode(`,"${name}":`);
    yield* jsonStringChunks([bytes]);
  } else {
    yield utf8Encoder.encode(`,"${name}_b64":"`);
    yield* base64Chunks([bytes]);
    yield utf8Encoder.encode('"');
  }
}

function sizeOf({ key, headers, body }: StoredRecord): number {
  return headers.reduce((sum, { value }) => sum + (value?.length ?? 0), (key?.length ?? 0) + (body?.length ?? 0));
}

export type PageRecord = { readonly segmentId?: number; readonly record: StoredRecord };

/** A JSON array of records that `decoder` has loaded. `mode` is the `decode` parameter of a read. */
export function* decodedChunks(records: readonly PageRecord[], decoder: RecordDecoder, mode: "true" | "text" | "fields"): Chunks {
  const described = new Set<unknown>();
  function* member(name: string, json: Uint8Array): Chunks {
    yield utf8Encoder.encode(`,"${name}":`);
    yield* mode === "true" ? [json] : jsonStringChunks([json]);
  }
  function* members(record: StoredRecord): Chunks {
    const [key, body] = [decoder.decode(record, "key"), decoder.decode(record, "body")];
    const problem = body?.problem ?? key?.problem;
    if (problem !== undefined) yield utf8Encoder.encode(`,"decode_error":${JSON.stringify(problem)}`);
    if (key?.json !== undefined) yield* member("decoded_key", key.json);
    if (mode === "fields" && key?.hidesText) yield utf8Encoder.encode(',"decoded_key_hides_text":true');
    if (body?.json === undefined) return;
    yield* member("decoded", body.json);
    if (mode !== "fields") return;
    if (body.hidesText) yield utf8Encoder.encode(',"decoded_hides_text":true');
    const withTypes = decoder.decode(record, "body", "fullAndShort")?.json;
    yield* withTypes === undefined ? [utf8Encoder.encode(',"decoded_with_types":null')] : member("decoded_with_types", withTypes);
    if (described.has(body.shape) && described.has(body.typeNames)) return;
    described.add(body.shape).add(body.typeNames);
    yield utf8Encoder.encode(`,"decoded_fields":${JSON.stringify(fieldsOf(body.shape))},"decoded_types":${JSON.stringify(typesOf(body))}`);
  }
  yield utf8Encoder.encode("[");
  for (const [index, { segmentId, record }] of records.entries()) {
    yield* picoJsonRecordChunks(record, `${index === 0 ? "" : "},"}{${segmentId === undefined ? "" : `"segment":${segmentId},`}`, "");
    yield* members(record);
  }
  yield utf8Encoder.encode(records.length === 0 ? "]" : "}]");
}
