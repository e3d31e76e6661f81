/**
 * How a message is stored as a record. Its body is the record's body, its group is the key, and each attribute is a header of the same
 * name, so that the other protocols read it naturally. The rest is in headers whose names have a colon, which no attribute's name has.
 *
 * Any protocol can append such headers, so reading a record never fails, whatever they hold.
 */

import type { NewRecord, RecordHeader } from "../../engine/records/record.ts";
import { decodeUtf8, EMPTY_BYTES } from "../../lib/bytes.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { tryParseBoundedJson } from "../../wire/bounded-json.ts";
import { SQS_ID_HEADER } from "../../wire/jobs.ts";
import { TICK_HEADERS } from "../../wire/queue-settings.ts";
import { type Attribute, isAttributeName, isAttributeType, isBinary } from "./message-attributes.ts";
import { FORBIDDEN_CHARACTER } from "./wire/protocol.ts";

export const SQS_HEADERS = {
  id: SQS_ID_HEADER,
  /** A JSON object with the type of each attribute that is not a plain `String`. */
  types: "sqs:types",
  deduplicationId: "sqs:deduplication-id",
  trace: "sqs:trace",
} as const;

/** Headers with this prefix steer a queue or come from the server. An attribute that has it is stored under `ESCAPE_PREFIX`. */
const RESERVED = /^pico-/i;
const ESCAPE_PREFIX = "sqs:attribute:";

/** Added to a message whose body SQS cannot carry as text. */
const BASE64_ATTRIBUTE: Attribute = { name: "pico.encoding", type: "String", value: Buffer.from("base64") };

export interface MessageContent {
  readonly body: Uint8Array;
  readonly groupId: string | null;
  readonly attributes: readonly Attribute[];
}

/** `texts` are further headers. Those that are null are left out. */
export function toRecord({ body, groupId, attributes }: MessageContent, texts: Readonly<Record<string, string | null>>): NewRecord {
  const headers = attributes.map(({ name, value }): RecordHeader => ({ name: RESERVED.test(name) ? ESCAPE_PREFIX + name : name, value }));
  const types = attributes.filter(({ type }) => type !== "String").map(({ name, type }) => [name, type]);
  if (types.length > 0) headers.push(textHeader(SQS_HEADERS.types, JSON.stringify(Object.fromEntries(types))));
  for (const name in texts) {
    const text = texts[name] ?? null;
    if (text !== null) headers.push(textHeader(name, text));
  }
  return { key: groupId === null ? null : Buffer.from(groupId), headers, body };
}

export function textHeader(name: string, text: string): RecordHeader {
  return { name, value: Buffer.from(text) };
}

/** Returns the body as SQS carries it, and the attributes. Headers that cannot be attributes are left out. */
export function fromRecord(record: NewRecord): { readonly body: string; readonly attributes: readonly Attribute[] } {
  const typesText = headerText(record, SQS_HEADERS.types);
  const types = typesText === null ? null : tryParseBoundedJson(typesText);
  const attributes = new Map<string, Attribute>();
  for (const { name: header, value } of record.headers) {
    const name = header.startsWith(ESCAPE_PREFIX) ? header.slice(ESCAPE_PREFIX.length) : header;
    if (value === null || value.length === 0 || RESERVED.test(header) || !isAttributeName(name)) continue;
    const declared = isObject(types) ? types[name] : undefined;
    const type = typeof declared === "string" && isAttributeType(declared) ? declared : "String";
    attributes.set(name, { name, type: isBinary(type) || textOf(value) !== null ? type : "Binary", value });
  }
  for (const attribute of tickAttributesOf(record)) attributes.set(attribute.name, attribute);
  const bytes = record.body ?? EMPTY_BYTES;
  const text = textOf(bytes);
  if (text === null) attributes.set(BASE64_ATTRIBUTE.name, BASE64_ATTRIBUTE);
  return { body: text ?? bytes.toBase64(), attributes: [...attributes.values()] };
}

/** These are the only reserved headers that a worker sees. They are message attributes, because SQS has a fixed set of system attributes. */
function tickAttributesOf(record: NewRecord): Attribute[] {
  const schedule = headerText(record, TICK_HEADERS.name) ?? "";
  const time = headerText(record, TICK_HEADERS.time) ?? "";
  const attributes: Attribute[] = [];
  if (schedule !== "") attributes.push({ name: TICK_HEADERS.name, type: "String", value: Buffer.from(schedule) });
  if (/^\d+$/.test(time)) attributes.push({ name: TICK_HEADERS.time, type: "Number", value: Buffer.from(time) });
  return attributes;
}

/** Returns the last header of this name, or null if there is none or it is not text. */
export function headerText({ headers }: NewRecord, name: string): string | null {
  return textOf(headers.findLast((header) => header.name === name)?.value ?? null);
}

/** Returns null unless the bytes are text that SQS can carry. */
export function textOf(bytes: Uint8Array | null): string | null {
  const text = bytes === null ? null : decodeUtf8(bytes);
  return text === null || FORBIDDEN_CHARACTER.test(text) ? null : text;
}
