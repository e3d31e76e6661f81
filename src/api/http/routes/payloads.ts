/** `POST /_sys/payloads` reserves a payload. `PUT`, `GET` and `HEAD` below that path upload and download one. */

import { Type as t } from "@sinclair/typebox";
import { PAYLOADS_PATH } from "../../../domain/claim-check.ts";
import { attachmentOf, FILE_NAME_BYTES_MAX } from "../../../domain/file-name.ts";
import { PAYLOAD_BYTES_MAX, PAYLOAD_CONTENT_TYPE_BYTES_MAX } from "../../../domain/limits.ts";
import { hasMediaTypeSyntax } from "../../../lib/encoding/mime.ts";
import { invalidBody, PicoError } from "../../../lib/errors.ts";
import type { StoredPayload } from "../../../services/payloads/payload-service.ts";
import { parseByteRange } from "../../../wire/byte-range.ts";
import { DEFAULT_CONTENT_TYPE, PICO_HEADERS } from "../../../wire/header-names.ts";
import { isWholeNumber } from "../../../wire/json-object.ts";
import { formatTimestamp } from "../../../wire/rfc3339.ts";
import { Expecting } from "../../../wire/schemas/read-value.ts";
import { checkStreamName } from "../../../wire/stream-name.ts";
import { requirePayload } from "../access/payload-access.ts";
import { onNamedStreams } from "../access/permissions.ts";
import { bodyOfStream } from "../server/broken-body.ts";
import { absoluteName, type ResponseHeaders, reachedAt } from "../server/exchange.ts";
import { ifRangeHolds, isNotModified } from "../server/preconditions.ts";
import { rejectContentEncoding } from "../server/request-decoder.ts";
import { NO_STORE } from "../server/response.ts";
import type { Call } from "./framework/call.ts";
import { ANY_CONTENT, Bytes, failure, header, invalid, type ParameterSpec } from "./framework/operation-spec.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const MEDIA_TYPE_EXPECTED = `a media type such as video/mp4, of at most ${PAYLOAD_CONTENT_TYPE_BYTES_MAX} ASCII characters`;

/** The handler checks the maximum, so that its error can name the remedy. */
const Size = Expecting(
  "the number of bytes",
  t.Integer({ minimum: 0, maximum: PAYLOAD_BYTES_MAX, description: "Size in bytes" }),
  isWholeNumber,
);
const Sha256 = Expecting("64 hex digits", t.String({ pattern: "^[0-9a-fA-F]{64}$", description: "SHA-256 in hex" }));
const ContentType = Expecting(
  MEDIA_TYPE_EXPECTED,
  t.String({ maxLength: PAYLOAD_CONTENT_TYPE_BYTES_MAX, description: "Media type, such as `video/mp4`" }),
  isMediaType,
);
const FileName = Expecting(
  `a file name of at most ${FILE_NAME_BYTES_MAX} bytes`,
  t.String(),
  (value) => Buffer.byteLength(String(value)) <= FILE_NAME_BYTES_MAX,
);

const Reserve = t.Object(
  {
    stream: Expecting("the name of a stream or topic, such as /videos", t.String({ description: "Name of a stream or topic" })),
    size: Size,
    sha256: Sha256,
    contentType: t.Optional(ContentType),
  },
  { $id: "PayloadReserve", additionalProperties: false },
);

const Reservation = t.Object(
  {
    ticket: t.String({ description: "Opaque. Send it in `Pico-Payload`, or as `payload` in a record of a JSON batch" }),
    upload: t.Object({ url: t.String(), method: t.String(), headers: t.Record(t.String(), t.String()) }),
    expiresAt: t.String({ description: "When the ticket expires, in RFC 3339 format" }),
  },
  { $id: "PayloadReservation" },
);

export const PAYLOAD_PARAMETER: ParameterSpec = {
  name: "Pico-Payload",
  in: "header",
  description: "The ticket of a payload's reservation. An append with it has no body.",
  schema: t.String(),
};

const EXAMPLE_SHA256 = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
const EXAMPLE_TICKET = "pt1.WzcsNDg4ODg4XQ.c2lnbmF0dXJl";

const BYTES = { contents: ANY_CONTENT };
const CONDITIONS = ["if-match", "if-none-match", "if-range"];

const FAMILY = {
  listeners: ["pico"],
  parameters: {
    path: {
      description: "Opaque. Use the URL that the server returned.",
      schema: t.String({ pattern: "^[0-9a-f-]+$" }),
      isRest: true,
      documentedAs: ["scope", "period", "object"],
      parse: (raw: string) => raw,
    },
  },
} as const;

const route = routeOf(FAMILY);

const reserve = route({
  method: "POST",
  path: PAYLOADS_PATH,
  isRepeatable: true,
  permission: onNamedStreams("append"),
  summary: "Reserve a payload",
  description: "Returns where to upload a large message, and the ticket with which to append it. Both are valid for an hour.",
  body: {
    description: "The stream or topic, and the bytes that will be uploaded.",
    schema: Reserve,
    example: { stream: "/orders/live", size: 5, sha256: EXAMPLE_SHA256 },
  },
  responses: {
    201: {
      description: "The reservation",
      schema: Reservation,
      example: {
        ticket: EXAMPLE_TICKET,
        upload: { url: "https://s3.example.com/picomq/payloads/7", method: "PUT", headers: { "if-none-match": "*" } },
        expiresAt: "2030-01-31T10:00:00Z",
      },
    },
    400: invalid("sha256 must be 64 hex digits; it is missing"),
    404: failure("No such stream or topic", "not_found", "there is no stream /videos"),
    409: failure("The stream or topic is closed", "closed", "/videos is closed and accepts no more records"),
    410: failure(
      "The stream was deleted, but is retained for its forks",
      "gone",
      "stream /videos is deleted; forks still need its records",
    ),
    413: failure("The payload is larger than the token allows", "payload_too_large", "the token's payloadBytesMax is 1048576"),
  },
  async handle({ context: { payloads, queues, settings }, exchange, body }) {
    const { stream, size, sha256, contentType = DEFAULT_CONTENT_TYPE } = await body();
    checkStreamName(stream);
    if (size > PAYLOAD_BYTES_MAX) {
      const message = `the payload has ${size} bytes, the limit is ${PAYLOAD_BYTES_MAX}; split it into several`;
      throw invalidBody(message);
    }
    const name = absoluteName(exchange, stream);
    exchange.grant?.require("append", name);
    await queues.revealOutput(name, "read");
    exchange.grant?.account.reservePayload(size);
    const { ticket, expiresAtMs, path, direct } = await payloads.reserve({
      name,
      sizeBytes: size,
      sha256: sha256.toLowerCase(),
      contentType,
    });
    const { url, headers } = direct ?? {
      url: `${reachedAt(exchange) ?? settings.advertisedUrls.pico ?? ""}${exchange.basePath}${PAYLOADS_PATH}/${path}`,
      headers: { [PICO_HEADERS.payload]: ticket },
    };
    return { ticket, upload: { url, method: "PUT", headers }, expiresAt: formatTimestamp(expiresAtMs) };
  },
});

const upload = route({
  method: "PUT",
  path: `${PAYLOADS_PATH}/{path}`,
  // An upload has the ticket of its reservation.
  permission: "open",
  summary: "Upload a payload through the node",
  description: "A reservation names this route if clients cannot upload to the store. The response is sent once the bytes are durable.",
  headers: [PAYLOAD_PARAMETER],
  body: { description: "The bytes that were reserved.", contents: { "application/octet-stream": { schema: Bytes } } },
  responses: {
    200: { description: "The payload is stored" },
    400: invalid("the upload ended early; nothing was stored"),
    403: failure(
      "`invalid_ticket`, `expired_ticket`, or the request's origin is not allowed",
      "expired_ticket",
      "the payload ticket expired",
    ),
    412: failure("The payload is already uploaded", "payload_exists", "the payload is already uploaded and cannot be replaced"),
    422: failure("The size or the hash differs from the reservation", "payload_mismatch", "the payload has 4 bytes, not 5"),
  },
  async handle({ context: { payloads, bodies }, exchange, params: { path }, respond }) {
    const ticket = exchange.headers[PICO_HEADERS.payload];
    if (!ticket) throw new PicoError("invalid_ticket", "header Pico-Payload is missing; send the headers that the reservation lists");
    rejectContentEncoding(exchange.headers);
    const { length, chunks } = bodies.stream(exchange);
    await payloads.upload({ path, ticket, sizeBytes: length, chunks });
    return respond(200);
  },
});

const download = route({
  method: "GET",
  path: `${PAYLOADS_PATH}/{path}`,
  permission: onNamedStreams("view"),
  traffic: "read",
  summary: "Download a payload",
  description: "Serves the `url` of a record's payload. Any node can respond.",
  query: {
    type: { description: "The content type of the response.", schema: ContentType },
    name: { description: "The file name under which a browser saves it.", schema: FileName },
  },
  headers: [{ name: "Range", in: "header", description: "One range of bytes, such as `bytes=100-`.", schema: t.String() }],
  responses: {
    200: { description: "The payload, as an attachment", ...BYTES },
    206: { description: "The requested range", ...BYTES },
    304: { description: "`If-None-Match` has the payload's ETag" },
    307: {
      description: "The payload is in a bucket",
      headers: { Location: header("A URL that is valid for five minutes", t.String(), true) },
    },
    400: invalid("parameter type must be a media type such as video/mp4"),
    404: failure("No such payload", "not_found", "there is no such payload"),
    412: failure("`If-Match` does not have the payload's ETag", "match_failed", "If-Match failed"),
    416: { description: "The range starts after the end" },
  },
  async handle(call) {
    const {
      protocol,
      context: { payloads },
      exchange,
      params: { path },
    } = call;
    if (exchange.grant !== null) await requirePayload(call.context, exchange.grant, path);
    const { type = DEFAULT_CONTENT_TYPE, name = "" } = call.query();
    // The node decides the conditions itself, because stores differ in them. MinIO, for example, ignores `If-Range`.
    const { headers } = exchange;
    const stored = CONDITIONS.some((condition) => headers[condition] !== undefined) ? await payloads.locate(path) : null;
    if (stored !== null && isNotModified(headers, stored.etag)) {
      return protocol.respond(exchange, 304, null, { "cache-control": NO_STORE, etag: stored.etag });
    }
    // A presigned URL is valid for one method only.
    const canRedirect = exchange.method === "GET" && (stored === null || ifRangeHolds(headers, stored.etag));
    const url = canRedirect ? await payloads.presignDownload(path, type, name) : null;
    return url === null ? payloadResponse(call, stored ?? (await payloads.locate(path)), type, name) : protocol.redirect(exchange, url);
  },
});

export const PAYLOAD_ROUTES: RouteFamily = { ...FAMILY, routes: [reserve, upload, download] };

function isMediaType(value: unknown): value is string {
  return typeof value === "string" && value.length <= PAYLOAD_CONTENT_TYPE_BYTES_MAX && hasMediaTypeSyntax(value);
}

function payloadResponse(
  { protocol, exchange }: Call<unknown>,
  { sizeBytes, etag, open }: StoredPayload,
  contentType: string,
  fileName: string,
): Response {
  const { method, headers, request } = exchange;
  const head: ResponseHeaders = {
    "content-type": contentType,
    // The bytes and their type come from clients, so a browser must never run them in this origin.
    "content-disposition": attachmentOf(fileName),
    "content-security-policy": "sandbox",
    "cache-control": NO_STORE,
    "accept-ranges": "bytes",
    etag,
  };
  if (method === "HEAD") return protocol.respond(exchange, 200, null, { ...head, "content-length": String(sizeBytes) });
  const range = ifRangeHolds(headers, etag) ? parseByteRange(headers.range, sizeBytes) : null;
  if (range === null) return protocol.respond(exchange, 200, bodyOfStream(open({ start: 0, end: sizeBytes }, request.signal)), head);
  if (range === "unsatisfiable") return protocol.respond(exchange, 416, null, { ...head, "content-range": `bytes */${sizeBytes}` });
  return protocol.respond(exchange, 206, bodyOfStream(open(range, request.signal)), {
    ...head,
    "content-range": `bytes ${range.start}-${range.end - 1}/${sizeBytes}`,
  });
}
