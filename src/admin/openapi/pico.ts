/** The OpenAPI description of the Pico protocol, at the paths where the admin listener serves it. */

import { type TSchema, Type as t } from "@sinclair/typebox";
import { BATCH_RECORDS_MAX, LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX, RECORD_HEADERS_MAX } from "../../lib/limits.ts";
import { picoAppendHeaders, picoCreateHeaders, picoListQuery, picoReadQuery } from "../../protocol/pico/schemas.ts";
import { GROUPS_PATH } from "../../protocol/pipeline/groups-path.ts";
import { SIGN_PATH } from "../../protocol/pipeline/sign-path.ts";
import { PICO_BINARY_BATCH_TYPE, PICO_JSON_BATCH_TYPE } from "../../protocol/wire/header-names.ts";
import { PICO_PATH } from "../http/pico-mount.ts";
import { filesParameter } from "./files.ts";
import { groupOperations } from "./groups.ts";
import type { BodySpec, HeaderSpec, ParameterSpec, ResponseSpec } from "./operation-spec.ts";
import { PAYLOAD_PARAMETER, PayloadReference, payloadOperations } from "./payloads.ts";
import {
  Bytes,
  COMMITTED_READ,
  FlagValue,
  header,
  IF_MATCH,
  IF_NONE_MATCH,
  LAST_EVENT_ID,
  NAME_PARAMETER,
  Offset,
  parametersOf,
  REDIRECT,
  RETRY_AFTER,
  type SharedRoute,
  type StreamOperation,
} from "./shared.ts";
import { signOperation } from "./sign.ts";
import { configOperations } from "./stream-config.ts";
import { SELECTOR_PARAMETERS, topicFields } from "./topic-fields.ts";
import { layoutOperations } from "./topic-layout.ts";

const TAG = "Pico protocol";
const STREAM_PATH = `${PICO_PATH}/{name}`;
const TOPIC = topicFields("Pico");

const PicoError = t.Object(
  {
    error: t.String({ description: "Error code; see docs/errors.md" }),
    message: t.String({ description: "What failed, the value, and the remedy" }),
    next_seq: t.Optional(t.Integer({ minimum: 0, description: "The stream's tail, if it is relevant to the error" })),
    position: t.Optional(t.String({ description: "Where a read of a whole topic can continue after `offset_gone`" })),
  },
  { $id: "PicoError" },
);

/** In JSON, valid UTF-8 is sent as `<name>`, and other bytes as base64 in `<name>_b64`. */
const bytesAs = (name: string) => ({
  [name]: t.Optional(t.Union([t.String(), t.Null()])),
  [`${name}_b64`]: t.Optional(t.String({ contentEncoding: "base64" })),
});

const PicoRecord = t.Object(
  {
    segment: t.Optional(t.Integer({ minimum: 0, description: "The segment or partition, in a read of a whole topic" })),
    seq: Offset,
    timestamp: t.Integer({ minimum: 0, description: "Append time, in ms since the Unix epoch" }),
    ...bytesAs("key"),
    headers: t.Optional(t.Array(t.Object({ name: t.String(), ...bytesAs("value") }), { maxItems: RECORD_HEADERS_MAX })),
    ...bytesAs("body"),
    payload: t.Optional(PayloadReference),
  },
  { $id: "PicoRecord" },
);

const OrNull = (schema: TSchema) => t.Optional(t.Union([schema, t.Null()]));
const Base64 = t.String({ pattern: "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$", contentEncoding: "base64" });
const newBytesAs = (name: string) => ({ [name]: OrNull(t.String()), [`${name}_b64`]: OrNull(Base64) });

const PicoBatch = t.Object(
  {
    records: t.Array(
      t.Object({
        ...newBytesAs("key"),
        headers: OrNull(t.Array(t.Object({ name: t.String(), ...newBytesAs("value") }), { maxItems: RECORD_HEADERS_MAX })),
        ...newBytesAs("body"),
        payload: t.Optional(t.Unknown({ description: "The ticket of an uploaded payload, in place of a body" })),
      }),
      { minItems: 1, maxItems: BATCH_RECORDS_MAX },
    ),
  },
  { $id: "PicoBatch" },
);

const PicoList = t.Object(
  {
    items: t.Array(
      t.Object({
        name: t.String(),
        content_type: t.String(),
        partitions: t.Integer({ minimum: 1, description: "1 for a plain stream; for an elastic topic, its active segments" }),
        min_segments: t.Optional(t.Integer({ minimum: 1, description: "Present only for an elastic topic" })),
        max_segments: t.Optional(t.Integer({ minimum: 1, description: "Present only for an elastic topic" })),
        closed: t.Boolean(),
        ttl: t.Optional(t.Integer({ minimum: 0, description: "Seconds" })),
        expires_at: t.Optional(t.String({ description: "RFC 3339" })),
        retention_ms: t.Optional(t.Integer({ minimum: 0 })),
        retention_bytes: t.Optional(t.Integer({ minimum: 0 })),
        start_seq: t.Optional(t.Integer({ minimum: 0, description: "Present only while a plain stream is in use on the responding node" })),
        next_seq: t.Optional(t.Integer({ minimum: 0, description: "Present under the same condition as `start_seq`" })),
      }),
      { maxItems: LIST_LIMIT_MAX },
    ),
    next: t.Optional(t.String({ description: "`cursor` of the next page; absent on the last page" })),
  },
  { $id: "PicoList" },
);

const errorSpec = (
  description: string,
  code: string,
  message: string,
  headers: Readonly<Record<string, HeaderSpec>> = {},
): ResponseSpec => ({
  description,
  schema: PicoError,
  example: { error: code, message },
  headers,
});

const NEXT_SEQ = header("Position after the last record in this response, or the tail", Offset);
const START_SEQ = header("First position that can still be read", Offset);
const CLOSED = header("The stream is closed; no more data will follow", FlagValue);

const POSITION = header("Only for a whole topic: the opaque `position` at which the next read continues");
const PARTIAL: Readonly<Record<string, HeaderSpec>> = {
  "Pico-Partial": header("Some of the records are stored, in other segments of the topic", FlagValue),
};

const FORBIDDEN = errorSpec(
  "The request's origin is not allowed",
  "permission_denied",
  "origin is not allowed; add it with --admin-cors-origin",
);
const NOT_FOUND = errorSpec("No such stream", "not_found", "there is no stream /orders/live");
const GONE = errorSpec(
  "The stream was deleted, but is retained for its forks",
  "gone",
  "stream /orders/live is deleted; forks still need its records",
);
const FAILED = errorSpec(
  "Internal error; the write may or may not have taken effect",
  "unknown_outcome",
  "the node stopped before the outcome was known",
);
const UNAVAILABLE = errorSpec("Temporarily unavailable; retry later", "unavailable", "this node is starting or stopping", RETRY_AFTER);
const TOO_LARGE = errorSpec(
  "The body exceeds `--max-request-size`",
  "internal",
  "request body has 33554433 bytes or more, the limit is 33554432",
);
const badRequest = (message: string) => errorSpec("Invalid request; the message gives the reason", "bad_request", message);

/** Sent when a producer's sequence number is rejected. */
const SEQUENCE_HEADERS: Readonly<Record<string, HeaderSpec>> = {
  "Pico-Expected-Seq": header("The expected sequence number"),
  "Pico-Received-Seq": header("The sequence number in the request"),
};

/** The responses that all stream operations share. */
const STREAM_RESPONSES: Readonly<Record<number, ResponseSpec>> = {
  307: REDIRECT,
  403: FORBIDDEN,
  404: NOT_FOUND,
  412: errorSpec("`If-Match` or `If-None-Match` failed", "match_failed", "If-Match failed: the tag is not the current ETag"),
  500: FAILED,
  503: UNAVAILABLE,
};

const bodyless = (description: string): ResponseSpec => ({ description });
/** Responses to `HEAD` have no body. */
function withoutBodies(responses: Readonly<Record<number, ResponseSpec>>): Record<number, ResponseSpec> {
  return Object.fromEntries(
    Object.entries(responses).map(([status, { description, headers }]) => [
      status,
      headers === undefined ? { description } : { description, headers },
    ]),
  );
}

const STATE_HEADERS: Readonly<Record<string, HeaderSpec>> = {
  "Pico-Start-Seq": header("First position that can still be read; absent for a whole topic", Offset),
  "Pico-Next-Seq": header("The tail: the position of the next record; absent for a whole topic", Offset),
  "Pico-TTL": header("Sliding TTL in seconds, if set"),
  "Pico-Expires-At": header("Expiry time in RFC 3339 format, if set"),
  "Pico-Retention-Ms": header("Age limit of the records in milliseconds, if set"),
  "Pico-Retention-Bytes": header("Size limit of the stream in bytes, if set"),
  "Pico-Closed": CLOSED,
  ...TOPIC.stateHeaders,
};

const RECORDS_BODY: BodySpec = {
  description:
    "A batch of records if the content type is a batch type, and otherwise one record, stored byte for byte. The stream's own type does not matter.",
  contents: {
    "application/octet-stream": { schema: Bytes },
    "text/plain": { schema: t.String(), example: "hello" },
    [PICO_JSON_BATCH_TYPE]: { schema: PicoBatch, example: { records: [{ key: "customer-7", body: "hello" }, { body_b64: "/wA=" }] } },
    [PICO_BINARY_BATCH_TYPE]: { schema: Bytes },
  },
};

const KEY_PARAMETER: ParameterSpec = {
  name: "Pico-Key",
  in: "header",
  description: "The record's key, if the body is a single record.",
  schema: t.String(),
};

const POSITION_PARAMETER: ParameterSpec = {
  name: "position",
  in: "query",
  description: "Resumes a read of a whole topic at the `Pico-Position` of an earlier one. Excludes `seq`, `since` and `last`.",
  schema: t.String(),
};

const SHARED_ROUTE: SharedRoute = {
  tag: TAG,
  responses: STREAM_RESPONSES,
  gone: GONE,
  tooLarge: TOO_LARGE,
  badRequest,
  conflict: (description, message) => errorSpec(description, "conflict", message),
};

export function picoOperations(): readonly StreamOperation[] {
  return [
    { path: PICO_PATH, method: "GET", spec: listSpec() },
    { path: STREAM_PATH, method: "PUT", spec: createSpec() },
    { path: STREAM_PATH, method: "POST", spec: appendSpec() },
    { path: STREAM_PATH, method: "GET", spec: readSpec() },
    { path: STREAM_PATH, method: "HEAD", spec: headSpec() },
    { path: STREAM_PATH, method: "DELETE", spec: deleteSpec() },
    ...configOperations(`${PICO_PATH}/_streams/{name}`, SHARED_ROUTE),
    ...layoutOperations(`${PICO_PATH}/_sys/topics/{name}`, SHARED_ROUTE),
    ...groupOperations(PICO_PATH + GROUPS_PATH, errorSpec),
    signOperation(`${PICO_PATH}${SIGN_PATH}`, SHARED_ROUTE),
    ...payloadOperations({ tag: TAG, responses: { 403: FORBIDDEN, 500: FAILED, 503: UNAVAILABLE }, error: errorSpec }),
  ];
}

function listSpec(): StreamOperation["spec"] {
  const item = { name: "/orders/live", content_type: "text/plain", partitions: 1, closed: false, start_seq: 0, next_seq: 3 };
  return {
    tag: TAG,
    summary: "List streams",
    description: `Returns one page of streams in byte order of their names: ${LIST_LIMIT_DEFAULT} by default, at most ${LIST_LIMIT_MAX}. A topic is listed once, without its segments. Any node can respond. Also served at \`${PICO_PATH}/\`.`,
    parameters: parametersOf(picoListQuery, { limit: "100" }),
    responses: {
      200: { description: "A page", schema: PicoList, example: { items: [item], next: "L29yZGVycy9saXZl" } },
      400: badRequest("parameter cursor must be the next field of the previous response; it is x"),
      403: FORBIDDEN,
      500: FAILED,
      503: UNAVAILABLE,
    },
  };
}

function createSpec(): StreamOperation["spec"] {
  return {
    tag: TAG,
    summary: "Create a stream or a topic",
    description:
      "Idempotent: also succeeds if the stream exists with the same content type, expiry and closed flag. The body becomes the first records of a new stream. " +
      "`Pico-Partitions` or `Pico-Segments` creates a topic, which starts empty and open, and cannot expire.",
    parameters: [
      NAME_PARAMETER,
      IF_MATCH,
      IF_NONE_MATCH,
      ...parametersOf(picoCreateHeaders),
      ...TOPIC.createParameters,
      filesParameter("Pico"),
      KEY_PARAMETER,
    ],
    body: RECORDS_BODY,
    responses: {
      ...STREAM_RESPONSES,
      200: { description: "The stream already exists with these settings; the body was ignored", headers: STATE_HEADERS },
      201: {
        description: "The stream was created and is durable",
        headers: { ...STATE_HEADERS, Location: header("Path of the stream", t.String(), true) },
      },
      400: badRequest("header Pico-TTL must be a whole number from 0 to 2^64-1 in plain digits; it is 1h"),
      404: errorSpec(
        "The name is reserved for an unsupported feature",
        "not_found",
        "/_schemas is reserved for a feature that this server does not support",
      ),
      409: errorSpec(
        "The stream exists with different settings, or was deleted but is retained for its forks",
        "conflict",
        "stream /orders/live already exists with different settings (content type text/plain)",
        {
          "Pico-Next-Seq": NEXT_SEQ,
        },
      ),
      413: TOO_LARGE,
    },
  };
}

function appendSpec(): StreamOperation["spec"] {
  return {
    tag: TAG,
    summary: "Append, close or trim",
    description:
      "The records of a request are appended atomically and consecutively. The response is sent once they are durable. " +
      "With `Pico-Closed: true` the stream is closed after them. With `Pico-Trim-Seq` and no body, its oldest records are deleted. " +
      "The three producer headers make retries safe: a repeated request is applied only once. " +
      "In a topic, each record goes to the segment of its key, and only the records of one segment are appended atomically. " +
      "There a producer's sequence may have gaps, but it must have only one request in flight.",
    parameters: [NAME_PARAMETER, IF_MATCH, IF_NONE_MATCH, ...parametersOf(picoAppendHeaders), PAYLOAD_PARAMETER, ...TOPIC.appendParameters],
    body: RECORDS_BODY,
    responses: {
      ...STREAM_RESPONSES,
      // No schema, because the body is usually absent, and generated clients would fail to parse it.
      200: {
        description:
          "The records are durable, the request was a duplicate, or the stream was trimmed. There is a body only if the records went to several segments of a topic: " +
          'a JSON array of `{"segment", "start_seq", "next_seq", "timestamp"}`, with `start_seq` and `timestamp` null for a duplicate. ' +
          "An elastic topic adds `lo` and `hi`, the segment's range of key hashes",
        headers: {
          ...TOPIC.appendHeaders,
          "Pico-Next-Seq": header("The tail after the records; absent for a trim, or for several segments", Offset),
          "Pico-Start-Seq": header("Position of the first record; for a trim, the first position that can still be read", Offset),
          "Pico-Timestamp": header("Timestamp of all the records, in ms since the Unix epoch", Offset),
          "Pico-Closed": CLOSED,
          "Pico-Producer-Epoch": header("The epoch in the request"),
          "Pico-Producer-Seq": header("The last accepted sequence number"),
        },
      },
      400: {
        ...badRequest("body holds no record; send one, or Pico-Closed: true to close the stream"),
        headers: { ...SEQUENCE_HEADERS, ...PARTIAL },
      },
      403: errorSpec(
        "The producer's epoch is stale (`fenced`), a payload's ticket is not valid (`invalid_ticket`, `expired_ticket`, `foreign_ticket`), or the request's origin is not allowed (`permission_denied`)",
        "fenced",
        "producer epoch 1 is stale: the current epoch is 2",
        {
          "Pico-Producer-Epoch": header("The current epoch"),
          ...PARTIAL,
        },
      ),
      409: errorSpec(
        "The stream is closed (`closed`), the producer skipped a sequence number (`sequence_gap`) or has already sent a later one to the topic (`stale_sequence`), " +
          "a retry was routed over another number of partitions (`conflict`), or a payload was not uploaded (`payload_missing`)",
        "closed",
        "the stream is closed",
        {
          "Pico-Next-Seq": NEXT_SEQ,
          "Pico-Closed": CLOSED,
          "Pico-Partitions": header("The number of partitions to retry with", Offset),
          ...SEQUENCE_HEADERS,
          ...PARTIAL,
        },
      ),
      410: GONE,
      412: errorSpec("`Pico-Match-Seq` is not the tail, or `If-Match` or `If-None-Match` failed", "match_failed", "the tail is 7, not 5", {
        "Pico-Next-Seq": NEXT_SEQ,
      }),
      413: TOO_LARGE,
      422: errorSpec("An uploaded payload differs from its reservation", "payload_mismatch", "the payload has 4 bytes, not 5"),
      429: errorSpec(
        "The stream has reached its producer limit",
        "capacity_exceeded",
        "the stream has reached its limit of 10000 producers",
        PARTIAL,
      ),
    },
  };
}

function readSpec(): StreamOperation["spec"] {
  const record = { seq: 0, timestamp: 1_760_000_000_123, key: "customer-7", body: "hello" };
  const pageHeaders = {
    "Pico-Next-Seq": header("`seq` of the next page; absent for a whole topic", Offset),
    "Pico-Up-To-Date": header("The page reaches the tail", FlagValue),
    "Pico-Closed": CLOSED,
    "Pico-Cursor": header("The `cursor` for the next long poll"),
    ETag: header("The page's entity tag; absent on live reads and for a whole topic"),
    "Pico-Position": POSITION,
    "Pico-Topic-Version": header("Only for a whole topic: the version of its layout", Offset),
    ...TOPIC.segmentHeaders,
  };
  return {
    tag: TAG,
    summary: "Read, wait for or follow records",
    description:
      "Returns a page of records starting at `seq`; repeat with `seq` = `Pico-Next-Seq` until `Pico-Up-To-Date`. With `live=long-poll` a read at the tail waits for records; " +
      "with `live=sse` the response is a stream of server-sent events, whose `data` events hold records as in `json`, and whose `control` events hold the next position. " +
      "Without `partition` or `segment`, a topic is read as a whole, with each key's records in order: start at `seq=0`, `seq=now`, `since` or `last`, and repeat with `position` = `Pico-Position`.",
    parameters: [
      NAME_PARAMETER,
      IF_MATCH,
      IF_NONE_MATCH,
      ...parametersOf(picoReadQuery, { seq: "0", count: "100", bytes: "65536", format: "json" }),
      POSITION_PARAMETER,
      ...SELECTOR_PARAMETERS,
      COMMITTED_READ,
      LAST_EVENT_ID,
    ],
    responses: {
      ...STREAM_RESPONSES,
      200: {
        description: "Records, or an empty page at the tail. `format=raw` uses the stream's content type",
        headers: pageHeaders,
        contents: {
          "application/json": { schema: t.Array(PicoRecord), example: [record] },
          [PICO_BINARY_BATCH_TYPE]: { schema: Bytes },
          "text/event-stream": { example: 'event: control\nid: 0\ndata: {"next_seq":0,"up_to_date":true}\n\n' },
          // The stored bytes can have any content type, so there is no schema.
          "*/*": {},
        },
      },
      204: { description: "A long poll that timed out, or an SSE reconnect at the end of a closed stream", headers: pageHeaders },
      304: { description: "The page has not changed", headers: pageHeaders },
      // No schema, because the body is sometimes absent.
      404: { description: 'No such stream or segment: `{"error", "message"}` as usual, but no body with `live=sse`' },
      400: errorSpec(
        "Invalid request, `seq` is past the tail, or `position` is not one of this topic",
        "bad_request",
        "offset 9 is above the tail 7: read from 0 to 7",
        {
          "Pico-Next-Seq": NEXT_SEQ,
        },
      ),
      409: errorSpec(
        "The stream moved to another node, or the topic was recreated, while the read waited",
        "conflict",
        "the stream moved to another node while the read waited; retry the request",
      ),
      410: errorSpec(
        "Records at `seq` or `position` have been trimmed (`offset_gone`), or the segment was removed or the stream deleted but retained for its forks (`gone`)",
        "offset_gone",
        "offset 0 has been trimmed: read from 2 to 7",
        {
          "Pico-Start-Seq": START_SEQ,
          "Pico-Position": POSITION,
        },
      ),
    },
  };
}

function headSpec(): StreamOperation["spec"] {
  return {
    tag: TAG,
    summary: "Get a stream's metadata",
    description:
      "Returns the stream's start, tail, content type, expiry and retention. For a whole topic, its shape replaces the start and tail. Does not renew a sliding TTL.",
    parameters: [NAME_PARAMETER, IF_MATCH, IF_NONE_MATCH, ...SELECTOR_PARAMETERS, COMMITTED_READ],
    responses: {
      ...withoutBodies(STREAM_RESPONSES),
      200: {
        description: "The stream",
        headers: { ...STATE_HEADERS, ...TOPIC.segmentHeaders, ETag: header("The stream's current state, for `If-Match`") },
      },
      304: { description: "`If-None-Match` matches the current state" },
      400: bodyless("The path is not a valid stream name, or `partition` or `segment` is invalid"),
      410: bodyless("The segment was removed, or the stream was deleted but is retained for its forks"),
    },
  };
}

function deleteSpec(): StreamOperation["spec"] {
  return {
    tag: TAG,
    summary: "Delete a stream",
    description:
      "Deletes the stream, or the topic with all its segments, permanently. Its name can be reused immediately, unless it has forks, which retain its records.",
    parameters: [NAME_PARAMETER, IF_MATCH, IF_NONE_MATCH],
    responses: {
      ...STREAM_RESPONSES,
      204: bodyless("Deleted"),
      400: badRequest('stream name "/a/%zz" has a malformed percent escape, or one that is not UTF-8'),
      404: bodyless("No such stream"),
      410: GONE,
    },
  };
}
