/**
 * The requests of the benchmark in each protocol. Bodies without keys are encoded once, and pages are counted instead of decoded,
 * so that the load generator spends little CPU on each record.
 */

import { toBytes } from "../../client/core/arguments/input.ts";
import { malformed } from "../../client/core/errors/stream-error.ts";
import { queryOf } from "../../client/core/stream/stream-path.ts";
import { readFlag, requireText } from "../../client/http/headers.ts";
import type { HttpResponse } from "../../client/http/transport.ts";
import { PAGE_BYTES_MAX } from "../../domain/limits.ts";
import type { NewRecord } from "../../engine/records/record.ts";
import { ByteReader, utf8Encoder } from "../../lib/bytes.ts";
import { QUOTE } from "../../lib/encoding/ascii.ts";
import { DURABLE_STREAMS_HEADERS, PICO_BINARY_BATCH_TYPE, PICO_HEADERS } from "../../wire/header-names.ts";
import { encodePicoBinaryAppend } from "../../wire/pico-binary-batch.ts";
import type { BenchSettings } from "./settings.ts";

export interface CountedPage {
  /** Has a fraction if the server cuts a stream of bytes within a record. */
  readonly records: number;
  readonly next: string;
  readonly isUpToDate: boolean;
}

export interface Wire {
  readonly streamType: string;
  readonly appendHeaders: Readonly<Record<string, string>>;
  /** `first` is the number of records that were sent to the stream before. */
  appendBody(first: number): Uint8Array<ArrayBuffer>;
  /** `from` is the `next` of the previous page, or null for the first. */
  readQuery(from: string | null): string;
  /** Throws `malformed_answer`. */
  countPage(response: HttpResponse): CountedPage;
}

const BYTES_TYPE = "application/octet-stream";

export function createWire(settings: BenchSettings, records: RecordSource): Wire {
  return settings.client.protocol === "pico" ? picoWire(settings, records) : durableStreamsWire(settings);
}

/** Returns the records of one append. `first` is the number of records that were sent to the stream before. */
export type RecordSource = (first: number) => NewRecord[];

export function createRecordSource({ recordBytes, batch, keys }: BenchSettings): RecordSource {
  const body = new Uint8Array(recordBytes);
  const keyOf = (index: number) => (keys === 0 ? null : utf8Encoder.encode(`key-${index % keys}`));
  return (first) => Array.from({ length: batch }, (_, at) => ({ key: keyOf(first + at), headers: [], body }));
}

function picoWire({ recordBytes, keys, shape }: BenchSettings, records: RecordSource): Wire {
  const encode = (first: number) => toBytes(encodePicoBinaryAppend(records(first)));
  const constant = keys === 0 ? encode(0) : null;
  const [parameter, header] = shape === null ? ["seq", PICO_HEADERS.nextSeq] : ["position", PICO_HEADERS.position];
  return {
    streamType: BYTES_TYPE,
    appendHeaders: { "content-type": PICO_BINARY_BATCH_TYPE },
    appendBody: (first) => constant ?? encode(first),
    readQuery: (from) => queryOf({ ...(from === null ? { seq: 0 } : { [parameter]: from }), format: "binary", bytes: PAGE_BYTES_MAX }),
    countPage: ({ headers, body }) => ({
      records: countBinaryPage(body, recordBytes),
      next: requireText(headers, header),
      isUpToDate: readFlag(headers, PICO_HEADERS.upToDate),
    }),
  };
}

/** The pages of streams and of topics both start with a version byte and a 32-bit count. */
function countBinaryPage(body: Uint8Array, recordBytes: number): number {
  if (body.length === 0) return 0;
  const count = body.length < 5 ? Number.NaN : new ByteReader(body, 1, body.length, "binary page").u32();
  if (count * recordBytes < body.length) return count;
  throw malformed("the response is not a valid page of records");
}

/** Only a JSON stream takes several records in one append. */
function durableStreamsWire({ recordBytes, batch }: BenchSettings): Wire {
  const text = "x".repeat(recordBytes);
  const streamType = batch === 1 ? BYTES_TYPE : "application/json";
  const constant = toBytes(batch === 1 ? text : JSON.stringify(new Array<string>(batch).fill(text)));
  return {
    streamType,
    appendHeaders: { "content-type": streamType },
    appendBody: () => constant,
    readQuery: (from) => queryOf({ offset: from ?? "-1" }),
    countPage: ({ headers, body }) => ({
      records: batch === 1 ? body.length / recordBytes : countStrings(body, recordBytes),
      next: requireText(headers, DURABLE_STREAMS_HEADERS.nextOffset),
      isUpToDate: readFlag(headers, DURABLE_STREAMS_HEADERS.upToDate),
    }),
  };
}

/** Counts the strings of a JSON array, each of `length` bytes. Servers differ in the white space between them. */
function countStrings(body: Uint8Array, length: number): number {
  let count = 0;
  for (let at = body.indexOf(QUOTE); at !== -1; at = body.indexOf(QUOTE, at + length + 2)) {
    if (body[at + length + 1] !== QUOTE) throw malformed("the response has a value that was not appended");
    count += 1;
  }
  return count;
}
