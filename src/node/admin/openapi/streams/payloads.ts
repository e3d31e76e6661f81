/** The OpenAPI description of `/_sys/payloads`, and of what payloads add to appends and records. */
import { Type as t } from "@sinclair/typebox";
import { PAYLOADS_PATH } from "../../../../lib/claim-check.ts";
import { PAYLOAD_BYTES_MAX, PAYLOAD_CONTENT_TYPE_BYTES_MAX } from "../../../../lib/limits.ts";
import { PICO_PATH } from "../../http/pico-mount.ts";
import type { OperationSpec, ParameterSpec, ResponseSpec } from "./operation-spec.ts";
import { Bytes, header, type StreamOperation } from "./shared.ts";

const Size = t.Integer({ minimum: 0, maximum: PAYLOAD_BYTES_MAX, description: "Size in bytes" });
const Sha256 = t.String({ pattern: "^[0-9a-fA-F]{64}$", description: "SHA-256 in hex" });
const ContentType = t.String({ maxLength: PAYLOAD_CONTENT_TYPE_BYTES_MAX, description: "Media type, such as `video/mp4`" });

export const PayloadReference = t.Object(
  {
    size: Size,
    sha256: Sha256,
    contentType: ContentType,
    url: t.String({ description: "Path and query of the download" }),
    fileName: t.Optional(t.String({ description: "The value of the record's header `pico-file-name`" })),
  },
  {
    $id: "PayloadReference",
    description: "Present only if the record refers to a payload. Its body is then this object, without the file name, as a claim check",
  },
);

const Reserve = t.Object(
  { stream: t.String({ description: "Name of a stream or topic" }), size: Size, sha256: Sha256, contentType: t.Optional(ContentType) },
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

const OBJECT_PARAMETERS: readonly ParameterSpec[] = ["scope", "period", "object"].map((name) => ({
  name,
  in: "path",
  description: "Opaque. Use the URL that the server returned.",
  schema: t.String({ pattern: "^[0-9a-f-]+$" }),
}));

const EXAMPLE_SHA256 = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
const EXAMPLE_TICKET = "pt1.WzcsNDg4ODg4XQ.c2lnbmF0dXJl";

export interface PayloadRoutes {
  readonly tag: string;
  /** 403, 500 and 503. */
  readonly responses: Readonly<Record<number, ResponseSpec>>;
  readonly error: (description: string, code: string, message: string) => ResponseSpec;
}

export function payloadOperations({ tag, responses, error }: PayloadRoutes): StreamOperation[] {
  const invalid = (message: string): ResponseSpec => error("Invalid request; the message gives the reason", "bad_request", message);
  const reserve: OperationSpec = {
    tag,
    summary: "Reserve a payload",
    description: "Returns where to upload a large message, and the ticket with which to append it. Both are valid for an hour.",
    body: {
      description: "The stream or topic, and the bytes that will be uploaded.",
      isRequired: true,
      contents: { "application/json": { schema: Reserve, example: { stream: "/orders/live", size: 5, sha256: EXAMPLE_SHA256 } } },
    },
    responses: {
      ...responses,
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
      404: error("No such stream or topic", "not_found", "there is no stream /videos"),
      409: error("The stream or topic is closed", "closed", "/videos is closed and accepts no more records"),
      410: error(
        "The stream was deleted, but is retained for its forks",
        "gone",
        "stream /videos is deleted; forks still need its records",
      ),
    },
  };
  const upload: OperationSpec = {
    tag,
    summary: "Upload a payload through the node",
    description: "A reservation names this route if clients cannot upload to the store. The response is sent once the bytes are durable.",
    parameters: [...OBJECT_PARAMETERS, PAYLOAD_PARAMETER],
    body: { description: "The bytes that were reserved.", contents: { "application/octet-stream": { schema: Bytes } } },
    responses: {
      ...responses,
      200: { description: "The payload is stored" },
      400: invalid("the upload ended early; nothing was stored"),
      403: error(
        "`invalid_ticket`, `expired_ticket`, or the request's origin is not allowed",
        "expired_ticket",
        "the payload ticket expired",
      ),
      412: error("The payload is already uploaded", "payload_exists", "the payload is already uploaded and cannot be replaced"),
      422: error("The size or the hash differs from the reservation", "payload_mismatch", "the payload has 4 bytes, not 5"),
    },
  };
  const bytes = { contents: { "*/*": { schema: Bytes } } };
  const download: OperationSpec = {
    tag,
    summary: "Download a payload",
    description: "Serves the `url` of a record's payload. Any node can respond.",
    parameters: [
      ...OBJECT_PARAMETERS,
      { name: "type", in: "query", description: "The content type of the response.", schema: ContentType },
      { name: "name", in: "query", description: "The file name under which a browser saves it.", schema: t.String() },
      { name: "Range", in: "header", description: "One range of bytes, such as `bytes=100-`.", schema: t.String() },
    ],
    responses: {
      ...responses,
      200: { description: "The payload, as an attachment", ...bytes },
      206: { description: "The requested range", ...bytes },
      307: {
        description: "The payload is in a bucket",
        headers: { Location: header("A URL that is valid for five minutes", t.String(), true) },
      },
      400: invalid("parameter type must be a media type such as video/mp4"),
      404: error("No such payload", "not_found", "there is no such payload"),
      416: { description: "The range starts after the end" },
    },
  };
  const path = `${PICO_PATH}${PAYLOADS_PATH}`;
  const objectPath = `${path}/{scope}/{period}/{object}`;
  return [
    { path, method: "POST", spec: reserve },
    { path: objectPath, method: "PUT", spec: upload },
    { path: objectPath, method: "GET", spec: download },
  ];
}
