/** `POST /_sys/payloads` reserves a payload. `PUT`, `GET` and `HEAD` below that path upload and download one. */
import { PAYLOADS_PATH } from "../../../lib/claim-check.ts";
import { PicoError } from "../../../lib/errors.ts";
import { attachmentOf, FILE_NAME_BYTES_MAX } from "../../../lib/file-name.ts";
import { PAYLOAD_BYTES_MAX, PAYLOAD_CONTENT_TYPE_BYTES_MAX } from "../../../lib/limits.ts";
import { hasMediaTypeSyntax } from "../../../lib/mime.ts";
import type { ReserveRequest, StoredPayload } from "../../../services/payloads/payload-service.ts";
import { parseByteRange } from "../../../wire/byte-range.ts";
import { DEFAULT_CONTENT_TYPE, PICO_HEADERS } from "../../../wire/header-names.ts";
import { invalidMember, isWholeNumber, parseObject } from "../../../wire/json-object.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { formatTimestamp } from "../../../wire/rfc3339.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import { checkStreamName } from "../../../wire/stream-name.ts";
import { requirePayload } from "../access/payload-access.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { absoluteName, type Exchange, methodNotAllowed, queryOf, type ResponseHeaders, reachedAt } from "../server/exchange.ts";
import { NO_STORE } from "../server/response.ts";
import { picoRedirect, picoResponse } from "./responses.ts";

const RESERVE_EXAMPLE = '{"stream": "/videos", "size": 1048576, "sha256": "<64 hex digits>", "contentType": "video/mp4"}';
const MEDIA_TYPE_EXPECTED = `a media type such as video/mp4, of at most ${PAYLOAD_CONTENT_TYPE_BYTES_MAX} ASCII characters`;

export function servePayloadRequest(context: ProtocolContext, exchange: Exchange): Promise<Response> {
  exchange.operation = "other";
  const { method, rawPath } = exchange;
  const path = rawPath === PAYLOADS_PATH ? null : rawPath.slice(PAYLOADS_PATH.length + 1);
  if (path === null && method === "POST") return reserve(context, exchange);
  if (path !== null && method === "PUT") return upload(context, exchange, path);
  if (path !== null && (method === "GET" || method === "HEAD")) return download(context, exchange, path);
  throw methodNotAllowed(exchange);
}

async function reserve({ payloads, bodies, settings }: ProtocolContext, exchange: Exchange): Promise<Response> {
  const request = readReservation(await bodies.read(exchange));
  const name = absoluteName(exchange, request.name);
  exchange.grant?.require("append", name);
  const { ticket, expiresAtMs, path, direct } = await payloads.reserve({ ...request, name });
  const { url, headers } = direct ?? {
    url: `${reachedAt(exchange) ?? settings.advertisedUrls.pico ?? ""}${exchange.basePath}${PAYLOADS_PATH}/${path}`,
    headers: { [PICO_HEADERS.payload]: ticket },
  };
  const body = { ticket, upload: { url, method: "PUT", headers }, expiresAt: formatTimestamp(expiresAtMs) };
  return picoResponse(exchange, 201, JSON.stringify(body), { "content-type": "application/json", "cache-control": NO_STORE });
}

function readReservation(body: Uint8Array): ReserveRequest {
  const members: Readonly<Record<string, unknown>> = { ...parseObject(body, RESERVE_EXAMPLE) };
  const { stream, size, sha256, contentType = DEFAULT_CONTENT_TYPE, ...others } = members;
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) {
    throw new PicoError("bad_request", `the body has the unknown member ${quoteInput(unknown)}; send ${RESERVE_EXAMPLE}`, { what: "body" });
  }
  if (typeof stream !== "string") throw invalidMember("stream", "the name of a stream or topic, such as /videos", stream);
  checkStreamName(stream);
  if (!isWholeNumber(size)) throw invalidMember("size", "the number of bytes", size);
  if (size > PAYLOAD_BYTES_MAX) {
    const message = `the payload has ${size} bytes, the limit is ${PAYLOAD_BYTES_MAX}; split it into several`;
    throw new PicoError("bad_request", message, { what: "body" });
  }
  if (typeof sha256 !== "string" || !/^[0-9a-f]{64}$/i.test(sha256)) throw invalidMember("sha256", "64 hex digits", sha256);
  if (!isMediaType(contentType)) throw invalidMember("contentType", MEDIA_TYPE_EXPECTED, contentType);
  return { name: stream, sizeBytes: size, sha256: sha256.toLowerCase(), contentType };
}

function isMediaType(value: unknown): value is string {
  return typeof value === "string" && value.length <= PAYLOAD_CONTENT_TYPE_BYTES_MAX && hasMediaTypeSyntax(value);
}

async function upload({ payloads, bodies }: ProtocolContext, exchange: Exchange, path: string): Promise<Response> {
  const ticket = exchange.headers[PICO_HEADERS.payload];
  if (!ticket) throw new PicoError("invalid_ticket", "header Pico-Payload is missing; send the headers that the reservation lists");
  const { length, chunks } = bodies.stream(exchange);
  await payloads.upload({ path, ticket, sizeBytes: length, chunks });
  return picoResponse(exchange, 200, null, { "cache-control": NO_STORE });
}

async function download({ payloads }: ProtocolContext, exchange: Exchange, path: string): Promise<Response> {
  if (exchange.grant !== null) await requirePayload(payloads, exchange.grant, path);
  const contentType = queryOf(exchange).get("type") ?? DEFAULT_CONTENT_TYPE;
  if (!isMediaType(contentType)) throw invalidField("parameter", "type", MEDIA_TYPE_EXPECTED, contentType);
  const fileName = queryOf(exchange).get("name") ?? "";
  if (Buffer.byteLength(fileName) > FILE_NAME_BYTES_MAX) {
    throw invalidField("parameter", "name", `a file name of at most ${FILE_NAME_BYTES_MAX} bytes`, fileName);
  }
  // A presigned URL is valid for one method only.
  const url = exchange.method === "GET" ? await payloads.presignDownload(path, contentType, fileName) : null;
  return url === null ? payloadResponse(exchange, await payloads.locate(path), contentType, fileName) : picoRedirect(exchange, url);
}

function payloadResponse(exchange: Exchange, { sizeBytes, sha256, open }: StoredPayload, contentType: string, fileName: string): Response {
  const { method, headers, request } = exchange;
  const etag = `"${sha256}"`;
  const head: ResponseHeaders = {
    "content-type": contentType,
    // The bytes and their type come from clients, so a browser must never run them in this origin.
    "content-disposition": attachmentOf(fileName),
    "content-security-policy": "sandbox",
    "cache-control": NO_STORE,
    "accept-ranges": "bytes",
    etag,
  };
  if (method === "HEAD") return picoResponse(exchange, 200, null, { ...head, "content-length": String(sizeBytes) });
  const range = (headers["if-range"] ?? etag) === etag ? parseByteRange(headers.range, sizeBytes) : null;
  if (range === null) return picoResponse(exchange, 200, open({ start: 0, end: sizeBytes }, request.signal), head);
  if (range === "unsatisfiable") return picoResponse(exchange, 416, null, { ...head, "content-range": `bytes */${sizeBytes}` });
  return picoResponse(exchange, 206, open(range, request.signal), {
    ...head,
    "content-range": `bytes ${range.start}-${range.end - 1}/${sizeBytes}`,
  });
}
