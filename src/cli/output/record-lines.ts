/** Prints records in the formats of `pico read` and `pico tail`. */

import { isUtf8 } from "node:buffer";
import { encodePicoJsonRecord } from "../../api/http/codec/pico-json-batch.ts";
import type { DecodedRecord, PicoRecord } from "../../client/pico/records.ts";
import { TopicRecord } from "../../client/pico/topic-page.ts";
import { concatBytes, decodeUtf8, EMPTY_BYTES, utf8Encoder } from "../../lib/bytes.ts";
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

const LINE_END = utf8Encoder.encode("\n");
const DELIMITERS: Readonly<Record<DelimiterName, Uint8Array>> = { newline: LINE_END, nul: Uint8Array.of(0), none: EMPTY_BYTES };

/** Resolves once the page is written. */
export async function printPage(self: ProgramProcess, page: ReadPage, format: RecordFormat): Promise<void> {
  const isTerminal = self.isOutputTerminal;
  const parts = "records" in page ? page.records.flatMap((record) => formatRecord(record, format)) : formatChunk(page, format);
  const printable = isTerminal ? parts.map((part) => (isUtf8(part) ? part : utf8Encoder.encode(escapeBinary(part)))) : parts;
  await self.output.write(toOutputLines(concatBytes(printable), isTerminal));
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

function formatRecord(record: PicoRecord, format: RecordFormat): readonly Uint8Array[] {
  switch (format.kind) {
    case "plain":
      return plainLine(positionOf(record), shownPart(record, "body") ?? EMPTY_BYTES);
    case "long":
      return [utf8Encoder.encode(longLine(record))];
    case "json":
      return [utf8Encoder.encode(`${jsonOf(record)}\n`)];
    case "raw":
      return [shownPart(record, "body") ?? EMPTY_BYTES, DELIMITERS[format.delimiter ?? "newline"]];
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

function formatChunk({ next, bytes, isJson }: DataChunk, format: RecordFormat): readonly Uint8Array[] {
  if (format.kind === "json") {
    const body = decodeUtf8(bytes);
    return [utf8Encoder.encode(`${JSON.stringify(body === null ? { next, body_b64: bytes.toBase64() } : { next, body })}\n`)];
  }
  if (format.kind !== "raw") return plainLine(next, bytes);
  const { delimiter } = format;
  if (isJson) return splitJsonArray(bytes).flatMap((value) => [value, DELIMITERS[delimiter ?? "newline"]]);
  if (delimiter === null || delimiter === "none") return [bytes];
  throw unsupported(`--delimiter ${delimiter}: Durable Streams shows where records end only in JSON streams; use --protocol pico`);
}

/** Splits a page of a JSON stream. Parsing and printing its values again would round large numbers. */
function splitJsonArray(bytes: Uint8Array): Uint8Array[] {
  const values: Uint8Array[] = [];
  return visitElements(bytes, (start, end) => values.push(bytes.subarray(start, end))) ? values : [bytes];
}

function plainLine(position: number | string, body: Uint8Array): readonly Uint8Array[] {
  return isUtf8(body)
    ? [utf8Encoder.encode(`${position}\t`), body, LINE_END]
    : [utf8Encoder.encode(`${position}\t<${body.length} bytes>\n`)];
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
