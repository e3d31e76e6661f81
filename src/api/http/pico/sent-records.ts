/** Turns the body of a PUT or POST into records, with the subject of its token. */
import { PackedRecords } from "../../../engine/records/packed-records.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { parseBody, type Steps } from "../../../lib/async/work-queue.ts";
import { mimeOf } from "../../../lib/encoding/mime.ts";
import { invalidBody } from "../../../lib/errors.ts";
import { stampSubject } from "../../../services/auth/subject.ts";
import type { SentRecord } from "../../../services/payloads/payload-service.ts";
import { PICO_BINARY_BATCH_TYPE, PICO_HEADERS, PICO_JSON_BATCH_TYPE } from "../../../wire/header-names.ts";
import { picoBinaryBatchSteps } from "../../../wire/pico-binary-batch.ts";
import { picoJsonBatchSteps } from "../codec/pico-json-batch.ts";
import { packPicoBinaryBatch, packPicoJsonBatch } from "../codec/pico-packed-batch.ts";
import type { Exchange, HeaderRecord } from "../server/exchange.ts";
import { headerBytes } from "../server/header-values.ts";
import type { PicoContext } from "./context.ts";
import { messageHeadersOf } from "./message-headers.ts";
import { addressToNamedQueue } from "./queue-source.ts";

type DecodeContext = Pick<PicoContext, "work" | "queues">;
export type SentRecords = readonly SentRecord[] | PackedRecords;

/** A parser for each batch format. */
interface BatchParsers<Records> {
  readonly json: (body: Uint8Array) => Steps<Records>;
  readonly binary: (body: Uint8Array) => Steps<Records>;
}

const DECODERS: BatchParsers<readonly SentRecord[]> = { json: picoJsonBatchSteps, binary: picoBinaryBatchSteps };
/** Cheaper, but only for an append to one stream: packed records cannot be routed by key. */
const PACKERS: BatchParsers<SentRecords> = {
  *json(body) {
    return (yield* packPicoJsonBatch(body)) ?? stampSubject(yield* picoJsonBatchSteps(body), null);
  },
  *binary(body) {
    return (yield* packPicoBinaryBatch(body)) ?? stampSubject(yield* picoBinaryBatchSteps(body), null);
  },
};

/** Decodes a body into records according to its content type. An empty body has no records, unless it stands for a payload. */
export function decodePicoBody(
  context: DecodeContext,
  exchange: Exchange,
  name: string,
  body: Uint8Array,
): MaybePromise<readonly SentRecord[]> {
  const stamp = (records: readonly SentRecord[]) =>
    addressToNamedQueue(exchange, name, stampSubject(records, exchange.grant?.subject ?? null));
  const records = decodeWith(DECODERS, context, exchange.headers, body);
  return records instanceof Promise ? records.then(stamp) : stamp(records);
}

/** Like `decodePicoBody`, for an append to one stream. */
export function packPicoBody(context: DecodeContext, exchange: Exchange, name: string, body: Uint8Array): MaybePromise<SentRecords> {
  // Packed records have no headers.
  const hasSubject = (exchange.grant?.subject ?? null) !== null;
  if (hasSubject) return decodePicoBody(context, exchange, name, body);
  const records = decodeWith(PACKERS, context, exchange.headers, body);
  if (exchange.rawQuery === "") return records;
  const address = (ready: SentRecords) => (ready instanceof PackedRecords ? ready : addressToNamedQueue(exchange, name, ready));
  return records instanceof Promise ? records.then(address) : address(records);
}

function decodeWith<Records>(
  parsers: BatchParsers<Records>,
  context: DecodeContext,
  headers: HeaderRecord,
  body: Uint8Array,
): Promise<Records> | Records | readonly SentRecord[] {
  const recordHeaders = messageHeadersOf(context, headers);
  const ticket = headers[PICO_HEADERS.payload];
  if (ticket !== undefined && ticket !== "") {
    if (body.length > 0) throw invalidBody("body must be empty with Pico-Payload");
    return [{ key: keyOf(headers), headers: recordHeaders, body: null, ticket }];
  }
  if (body.length === 0) return [];
  const mime = mimeOf(headers["content-type"] ?? "");
  if (mime === PICO_JSON_BATCH_TYPE) return parseBody(context.work, body, parsers.json);
  if (mime === PICO_BINARY_BATCH_TYPE) return parseBody(context.work, body, parsers.binary);
  return [{ key: keyOf(headers), headers: recordHeaders, body }];
}

function keyOf(headers: HeaderRecord): Uint8Array | null {
  const key = headers[PICO_HEADERS.key];
  return key === undefined ? null : headerBytes(key);
}
