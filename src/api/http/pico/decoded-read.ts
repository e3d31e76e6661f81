/**
 * Reads with `?decode`, whose JSON records also have what their schemas make of them. Decoded records can be far larger than stored
 * ones, so a page is produced in chunks while it is sent.
 */
import { framedPartsOf, RecordDecoder } from "../../../services/schemas/record-decoder.ts";
import type { ReadPage } from "../../../services/streams/stream-service.ts";
import type { TopicPage } from "../../../services/topics/topic-service.ts";
import type { QueryParameters } from "../../../wire/query.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import type { Chunks } from "../codec/chunks.ts";
import { decodedChunks, type PageRecord } from "../codec/large-records.ts";
import { visitRecords } from "../codec/page-encoding.ts";
import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import { respondInPieces } from "../server/large-body.ts";
import { NO_STORE } from "../server/response.ts";
import type { PicoContext } from "./context.ts";
import { picoResponse } from "./responses.ts";

/** `text` gives the JSON as a string, for parsers that would round its numbers. `fields` also gives the types that each schema declares. */
const DECODE_MODES = ["true", "text", "fields"] as const;
export type DecodeMode = (typeof DECODE_MODES)[number];

/** The records of a page are held as objects until it is sent. */
const DECODED_RECORDS_MAX = 5000;

type Page = ReadPage | TopicPage;

/** Returns null unless the read asks for decoding. Throws `bad_request`. */
export function readDecodeMode(query: QueryParameters): DecodeMode | null {
  const [given, format] = [query.get("decode") ?? "false", query.get("format") || "json"];
  if (given === "false") return null;
  const mode = DECODE_MODES.find((known) => known === given);
  if (mode === undefined) throw invalidField("parameter", "decode", "true, text, fields or false", given);
  if (format !== "json") throw invalidField("parameter", "format", "json in a read with decode", format);
  return mode;
}

/** A count of 0 is no limit. */
export function limitCount(count: number, mode: DecodeMode | null): number {
  return mode === null ? count : Math.min(count || DECODED_RECORDS_MAX, DECODED_RECORDS_MAX);
}

/** Fetches the page's schemas, and returns its JSON. Rejects while the registry is down, so that no reader passes a record by. */
export async function decodePage({ schemas, work }: PicoContext, page: Page, mode: DecodeMode): Promise<Chunks> {
  const records: PageRecord[] = "topic" in page ? [...page.records] : [];
  if ("info" in page)
    await work.run(
      "page",
      visitRecords(page, (cursor) => void records.push({ record: cursor.record() })),
    );
  const [scopeId, { settings }] = "topic" in page ? [page.topic.topicId, page.topic] : [page.info.streamId, page.info];
  const decoder = new RecordDecoder(framedPartsOf(settings), schemas.lookUpFor(scopeId));
  await decoder.load(records.map(({ record }) => record));
  return decodedChunks(records, decoder, mode);
}

/** It is never cached, because it depends on the stream's settings and on the registry. */
export async function decodedResponse(
  context: PicoContext,
  exchange: Exchange,
  page: Page,
  mode: DecodeMode,
  head: ResponseHeaders,
): Promise<Response> {
  return respondInPieces(context.work, exchange, page.sizeBytes, await decodePage(context, page, mode), (body) =>
    picoResponse(exchange, 200, body, { ...head, "content-type": "application/json", "cache-control": NO_STORE }),
  );
}
