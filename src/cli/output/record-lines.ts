/** Prints records in the formats of `pico read` and `pico tail`. */

import { isUtf8 } from "node:buffer";
import { encodePicoJsonRecord } from "../../api/http/codec/pico-json-batch.ts";
import type { DecodedRecord, PicoRecord } from "../../client/pico/records.ts";
import { TopicRecord } from "../../client/pico/topic-page.ts";
import { ByteWriter, decodeUtf8, EMPTY_BYTES, utf8Encoder } from "../../lib/bytes.ts";
import { visitElements } from "../../lib/encoding/json-text.ts";
import type { DataChunk, ReadPage } from "../connection/stream-client.ts";
import { unsupported } from "../framework/format-error.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { toOutputLines, toPlainLine } from "../framework/terminal-text.ts";
import { escapeBinary, escapeField } from "./escaped-bytes.ts";

export const DELIMITER_NAMES = ["newline", "nul", "none"] as const;
type DelimiterName = (typeof DELIMITER_NAMES)[number];

export type RecordFormat =
  | { readonly kind: "plain" | "long" | "json" }
  /** A null delimiter is a newline wherever the end of a record is known. */
  | { readonly kind: "raw"; readonly delimiter: DelimiterName | null };

const DELIMITERS: Readonly<Record<DelimiterName, string>> = { newline: "\n", nul: "\0", none: "" };
/** Room for the position and the separators of a plain line. */
const LINE_EXTRA_BYTES = 16;

/** Resolves once the page is written. */
export async function printPage(self: ProgramProcess, page: ReadPage, format: RecordFormat): Promise<void> {
  const isTerminal = self.isOutputTerminal;
  const out = new ByteWriter(estimateBytes(page));
  if ("records" in page) for (const record of page.records) writeRecord(out, record, format, isTerminal);
  else writeChunk(out, page, format, isTerminal);
  await self.output.write(toOutputLines(out.written(), isTerminal));
  if (format.kind === "json" || !("records" in page)) return;
  for (const record of page.records) {
    if (record.decoded?.error !== undefined)
      self.errors.write(`pico: record ${positionOf(record)}: ${toPlainLine(record.decoded.error)}\n`);
  }
}

/** Returns the decoded key or body if there is one, and else the stored one. */
export function shownPart(record: PicoRecord, part: "key" | "body"): Uint8Array | null {
  const json = record.decoded?.[part];
  return json === undefined ? record[part] : utf8Encoder.encode(json);
}

/** Enough for the plain and raw formats, so that their buffer does not have to grow. */
function estimateBytes(page: ReadPage): number {
  if (!("records" in page)) return page.bytes.length;
  return page.records.reduce((total, { body }) => total + (body?.length ?? 0) + LINE_EXTRA_BYTES, 0);
}

function writeRecord(out: ByteWriter, record: PicoRecord, format: RecordFormat, isTerminal: boolean): void {
  switch (format.kind) {
    case "plain":
      out.ascii(`${positionOf(record)}\t`);
      writePlainBody(out, shownPart(record, "body") ?? EMPTY_BYTES);
      break;
    case "long":
      out.bytes(utf8Encoder.encode(longLine(record)));
      break;
    case "json":
      out.bytes(utf8Encoder.encode(`${jsonOf(record)}\n`));
      break;
    case "raw":
      writeRaw(out, shownPart(record, "body") ?? EMPTY_BYTES, format.delimiter ?? "newline", isTerminal);
  }
}

/** `17`, or `3:17` for a record of segment 3 in a topic-wide read. */
function positionOf(record: PicoRecord): number | string {
  return record instanceof TopicRecord ? `${record.segment}:${record.seq}` : record.seq;
}

function jsonOf(record: PicoRecord): string {
  const stored = encodePicoJsonRecord({ ...record, offset: record.seq, ...(record.payload === null ? {} : { isReference: true }) });
  const json = record.decoded === undefined ? stored : `${stored.slice(0, -1)}${decodedMembers(record.decoded)}}`;
  return record instanceof TopicRecord ? `{"segment":${record.segment},${json.slice(1)}` : json;
}

function decodedMembers({ error, key, body }: DecodedRecord): string {
  const members = Object.entries({ decode_error: JSON.stringify(error), decoded_key: key, decoded: body });
  return members.map(([name, json]) => (json === undefined ? "" : `,"${name}":${json}`)).join("");
}

function writeChunk(out: ByteWriter, { next, bytes, isJson }: DataChunk, format: RecordFormat, isTerminal: boolean): void {
  if (format.kind === "json") {
    const body = decodeUtf8(bytes);
    out.bytes(utf8Encoder.encode(`${JSON.stringify(body === null ? { next, body_b64: bytes.toBase64() } : { next, body })}\n`));
  } else if (format.kind !== "raw") {
    out.bytes(utf8Encoder.encode(`${next}\t`));
    writePlainBody(out, bytes);
  } else if (isJson) {
    for (const value of splitJsonArray(bytes)) writeRaw(out, value, format.delimiter ?? "newline", isTerminal);
  } else if (format.delimiter === null || format.delimiter === "none") {
    writeRaw(out, bytes, "none", isTerminal);
  } else {
    throw unsupported(`--delimiter ${format.delimiter}: Durable Streams shows where records end only in JSON streams; use --protocol pico`);
  }
}

/** Splits a page of a JSON stream. Parsing and printing its values again would round large numbers. */
function splitJsonArray(bytes: Uint8Array): Uint8Array[] {
  const values: Uint8Array[] = [];
  return visitElements(bytes, (start, end) => values.push(bytes.subarray(start, end))) ? values : [bytes];
}

function writeRaw(out: ByteWriter, bytes: Uint8Array, delimiter: DelimiterName, isTerminal: boolean): void {
  if (isTerminal && !isUtf8(bytes)) out.ascii(escapeBinary(bytes));
  else out.bytes(bytes);
  out.ascii(DELIMITERS[delimiter]);
}

/** Ends the line. */
function writePlainBody(out: ByteWriter, body: Uint8Array): void {
  if (isUtf8(body)) out.bytes(body);
  else out.ascii(`<${body.length} bytes>`);
  out.ascii("\n");
}

/** Always one line of five tab-separated columns, and a sixth if the record has an event time. */
function longLine(record: PicoRecord): string {
  const { timestampMs, eventTimeMs, headers } = record;
  const [key, body] = [shownPart(record, "key"), shownPart(record, "body")];
  const pairs = headers.map(({ name, value }) => `${escapeField(name)}${value === null ? "" : `=${escapeField(value)}`}`);
  const columns = [
    positionOf(record),
    new Date(timestampMs).toISOString(),
    key === null ? "-" : escapeField(key),
    pairs.length === 0 ? "-" : pairs.join(","),
    body === null ? "<null>" : escapeField(body),
  ];
  if (eventTimeMs !== undefined) columns.push(`event_time=${new Date(eventTimeMs).toISOString()}`);
  return `${columns.join("\t")}\n`;
}
