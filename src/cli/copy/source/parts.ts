/** Reads a range of the original in parts that each fit one request, and uploads their payloads. */
import { PayloadDownload, type PayloadReference } from "../../../client/payload/download.ts";
import { uploadPayload } from "../../../client/payload/upload.ts";
import { BATCH_HEADERS_MAX, BATCH_PAYLOADS_MAX } from "../../../domain/limits.ts";
import { MIB } from "../../../lib/units.ts";
import type { JsonRecord, Page, RemotePartition } from "../remote/remote-partition.ts";
import type { RemoteStream } from "../remote/remote-stream.ts";

/** Base64 makes a page a third larger. Escapes can make it six times as large, and it is then split. */
const JSON_BYTES_PER_PAGE_BYTE = 1.5;
/** A part's first ticket must not expire while its other payloads are uploaded. */
const PART_PAYLOAD_BYTES_MAX = 64 * MIB;
const LARGE_BODY_CHARACTERS = 100_000;
const CONTROL_CHARACTER = /[^\P{Cc}\t\n\r]/u;

/** The records that the original has in `[from, next)`. */
export interface Part {
  readonly from: number;
  readonly next: number;
  readonly records: readonly JsonRecord[];
  /** As in a `Page`. */
  readonly isTrimmed?: true | undefined;
}

/** The parts cover `[from, end)`. The next page is read while the caller writes this one. */
export async function* readParts(source: RemotePartition, from: number, end: number, pageBytes: number): AsyncGenerator<Part> {
  const readAhead = (offset: number): Promise<Page> | null => {
    const reading = offset < end ? source.read(offset, end, pageBytes) : null;
    // The caller may stop before this page is awaited.
    reading?.catch(() => {});
    return reading;
  };
  let offset = from;
  for (let reading = readAhead(offset); reading !== null; ) {
    const page: Page = await reading;
    reading = readAhead(page.next);
    yield* splitPage(offset, page, JSON_BYTES_PER_PAGE_BYTE * pageBytes);
    offset = page.next;
  }
}

function* splitPage(pageFrom: number, page: Page, jsonBytesMax: number): Generator<Part> {
  const nothing = { jsonBytes: 0, headers: 0, payloads: 0, payloadBytes: 0 };
  const plus = (size: typeof nothing, record: JsonRecord): typeof nothing => ({
    jsonBytes: page.jsonBytes <= jsonBytesMax ? 0 : size.jsonBytes + Buffer.byteLength(JSON.stringify(record)),
    headers: size.headers + (record.headers?.length ?? 0),
    payloads: size.payloads + (record.payload === undefined ? 0 : 1),
    payloadBytes: size.payloadBytes + (record.payload?.size ?? 0),
  });
  let from = pageFrom;
  let records: JsonRecord[] = [];
  let size = nothing;
  for (const record of page.records) {
    size = plus(size, record);
    const isTooLarge =
      size.jsonBytes > jsonBytesMax ||
      size.headers > BATCH_HEADERS_MAX ||
      size.payloads > BATCH_PAYLOADS_MAX ||
      size.payloadBytes > PART_PAYLOAD_BYTES_MAX;
    if (isTooLarge && records.length > 0) {
      yield { from, next: record.seq, records };
      from = record.seq;
      records = [];
      size = plus(nothing, record);
    }
    records.push(record);
  }
  yield { from, next: page.next, records, isTrimmed: page.isTrimmed };
}

/** For a record that gets a new append time. Kafka's consumers then still see the old one. */
export function withEventTime(record: JsonRecord): JsonRecord {
  return record.payload === undefined ? { event_time: record.timestamp, ...record } : record;
}

/** Uploads each payload to the target, and returns the records with tickets in their place. */
export async function withTickets(records: readonly JsonRecord[], source: RemoteStream, target: RemoteStream): Promise<object[]> {
  const sent: object[] = [];
  for (const record of records) {
    const { payload } = record;
    sent.push(
      payload === undefined ? withCompactBody(record) : { ...record, body: null, payload: await copyPayload(payload, source, target) },
    );
  }
  return sent;
}

/** JSON needs six bytes for a control character, so a large body with any would exceed a limit that the record itself is within. */
function withCompactBody(record: JsonRecord): object {
  const { body } = record;
  if (typeof body !== "string" || body.length < LARGE_BODY_CHARACTERS || !CONTROL_CHARACTER.test(body)) return record;
  return { ...record, body: undefined, body_b64: Buffer.from(body).toString("base64") };
}

/** An upload cannot read a stream twice, so each attempt starts a new download. */
function copyPayload(payload: PayloadReference, source: RemoteStream, { transport, name }: RemoteStream): Promise<string> {
  const { size, sha256, contentType } = payload;
  const attempt = (): Promise<string> => {
    const bytes = new PayloadDownload(source.transport, payload, {}).stream();
    return uploadPayload(transport, name, bytes, { contentType, digest: { size, sha256 } });
  };
  return transport.repeat(attempt, undefined);
}
