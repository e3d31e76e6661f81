/**
 * A page of a topic-wide read, and its two encodings. The binary one is version 2 of the batch format: version 1 with a u32 segment
 * id before each record's sequence number.
 */

import { ByteReader, utf8Decoder } from "../../lib/bytes.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { readEventTime } from "../../wire/pico-binary-batch.ts";
import { malformed } from "../core/errors/stream-error.ts";
import type { Page } from "../core/stream/stream-handle.ts";
import { parseJson, readInteger } from "../core/values.ts";
import { type PicoHeader, PicoRecord, readJsonRecord } from "./records.ts";

const BINARY_VERSION = 2;

type RecordFields = Pick<PicoRecord, "seq" | "timestampMs" | "key" | "headers" | "body"> &
  Partial<Pick<PicoRecord, "payload" | "eventTimeMs" | "decoded">>;

/** A record read from a topic. Its `seq` counts within its segment. */
export class TopicRecord extends PicoRecord {
  /** @internal */
  constructor(
    /** The id of the segment or partition that holds the record. */
    readonly segment: number,
    { seq, timestampMs, key, headers, body, payload, eventTimeMs, decoded }: RecordFields,
  ) {
    super(seq, timestampMs, key, headers, body, payload, eventTimeMs, decoded);
  }
}

/** `next` is an opaque position that also identifies the topic, so `streamTag` is always null. */
export interface TopicPage extends Page<string> {
  /** Records of any segments, oldest first. Each key's records are in order, within a page and across pages. */
  readonly records: readonly TopicRecord[];
}

/** The records are copies, so retaining one does not retain the page. Throws `malformed_answer`. */
export function readBinaryTopicPage(body: Uint8Array): TopicRecord[] {
  if (body[0] !== BINARY_VERSION) throw malformed(`invalid version ${body[0]} of a topic's page: expected ${BINARY_VERSION}`);
  const reader = new ByteReader(body, 1, body.length, "binary page");
  try {
    const records: TopicRecord[] = [];
    for (let left = reader.u32(); left > 0; left--) {
      const segment = reader.u32();
      const seq = reader.u64();
      const timestampMs = reader.u64();
      const eventTimeMs = readEventTime(reader);
      records.push(
        new TopicRecord(segment, {
          seq,
          timestampMs,
          eventTimeMs,
          key: readField(reader),
          headers: readHeaders(reader),
          body: readField(reader),
        }),
      );
    }
    reader.expectEnd();
    return records;
  } catch (error) {
    throw malformed("the response is not a valid page of records", error);
  }
}

function readHeaders(reader: ByteReader): PicoHeader[] {
  const headers: PicoHeader[] = [];
  for (let left = reader.u32(); left > 0; left--)
    headers.push({ name: utf8Decoder.decode(reader.bytes(reader.u32())), value: readField(reader) });
  return headers;
}

/** A length of -1 means null. Read as unsigned, any other negative length exceeds the page. */
function readField(reader: ByteReader): Uint8Array | null {
  const length = reader.u32();
  return length === 0xffff_ffff ? null : reader.copy(length);
}

/** Throws `malformed_answer`. */
export function readJsonTopicPage(text: string): TopicRecord[] {
  const items = parseJson(text);
  if (!Array.isArray(items) || !items.every(isObject)) throw malformed("the event is not an array of records");
  return items.map((item) => new TopicRecord(readInteger(item, "segment"), readJsonRecord(item)));
}
