/**
 * Encodes records as JSON Lines: one object per record, with binary data in base64. Every line has every column, because readers infer
 * the columns from the first lines.
 *
 * The body can be recovered without knowing the content type: it is `value_binary` if that is set, else the text of a string `value`,
 * else the JSON text of any other `value`. A JSON body that this rule would change (a string, `null`, or one with line breaks or
 * surrounding white space) is in both columns.
 */
import type { RecordHeader } from "../../../engine/records/record.ts";
import { decodeUtf8, EMPTY_BYTES, utf8Encoder } from "../../../lib/bytes.ts";
import { toJsonLine } from "../../../lib/encoding/json-text.ts";
import { KIB } from "../../../lib/units.ts";
import { type FileRecord, fitsValueType, splitText, type ValueType, valueTypeOf } from "./columns.ts";
import type { EncoderOptions, FileEncoder } from "./encoder.ts";

const CHUNK_CHARACTERS = 256 * KIB;

export class JsonLinesEncoder implements FileEncoder {
  readonly #segment: number;
  readonly #valueType: ValueType;
  #lines = "";

  constructor({ contentType, segment }: EncoderOptions) {
    this.#segment = segment;
    this.#valueType = valueTypeOf(contentType);
  }

  get bufferedBytes(): number {
    return 2 * this.#lines.length;
  }

  add(record: FileRecord): Uint8Array {
    const { offset, timestampMs, eventTimeMs, key, headers, body, payload, decodedKey } = record;
    const decodedBody = record.hasHalfSurrogate ? null : record.decodedBody;
    this.#lines +=
      `{"segment":${this.#segment},"seq":${offset},"timestamp":${timeOf(timestampMs)},` +
      `${textMembers("key", key, decodedKey)},"headers":[${headers.map(headerObject).join(",")}],${this.#valueMembers(body, decodedBody)},` +
      `"payload_key":${JSON.stringify(payload?.objectKey ?? null)},"payload_size":${payload?.sizeBytes ?? null},` +
      `"payload_sha256":${JSON.stringify(payload?.sha256 ?? null)},"event_time":${timeOf(eventTimeMs)}}\n`;
    return this.#lines.length >= CHUNK_CHARACTERS ? this.flush() : EMPTY_BYTES;
  }

  flush(): Uint8Array {
    const bytes = utf8Encoder.encode(this.#lines);
    this.#lines = "";
    return bytes;
  }

  finish(): Uint8Array {
    return this.flush();
  }

  #valueMembers(body: Uint8Array | null, decoded: FileRecord["decodedBody"]): string {
    if (decoded !== undefined) return `"value":${decoded && decodeUtf8(decoded)},"value_binary":${base64Of(body)}`;
    if (this.#valueType === "text") return textMembers("value", body);
    const text = this.#valueType === "json" && body !== null && fitsValueType(body, "json") ? decodeUtf8(body) : null;
    if (text === null) return `"value":null,"value_binary":${base64Of(body)}`;
    const line = toJsonLine(text);
    const isRecoverable = line === text && line !== "null" && !line.startsWith('"');
    return `"value":${line},"value_binary":${base64Of(isRecoverable ? null : body)}`;
  }
}

function headerObject({ name, value }: RecordHeader): string {
  return `{"name":${JSON.stringify(name)},${textMembers("value", value)}}`;
}

function textMembers(name: string, bytes: Uint8Array | null, decoded?: Uint8Array | null): string {
  const { text, binary } = splitText(bytes, decoded);
  return `"${name}":${JSON.stringify(text)},"${name}_binary":${base64Of(binary)}`;
}

function timeOf(ms: number | undefined): string {
  return ms === undefined ? "null" : `"${new Date(ms).toISOString()}"`;
}

function base64Of(bytes: Uint8Array | null): string {
  return bytes === null ? "null" : `"${bytes.toBase64()}"`;
}
