/** The OpenAPI description of the Pico protocol, at the paths where the admin listener serves it. */

import { Type as t } from "@sinclair/typebox";
import { picoAppendHeaders, picoCreateHeaders, picoListQuery, picoReadQuery } from "../../../../api/http/pico/schemas.ts";
import type { BodySpec, ParameterSpec } from "../../../../api/http/routes/framework/operation-spec.ts";
import {
  Bytes,
  CONTENT_ENCODING,
  GONE,
  header,
  NOT_FOUND,
  Offset,
  RATE_LIMITED,
  TOO_LARGE,
  UNSUPPORTED_ENCODING,
} from "../../../../api/http/routes/framework/operation-spec.ts";
import { PAYLOAD_PARAMETER } from "../../../../api/http/routes/payloads.ts";
import { LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX } from "../../../../domain/limits.ts";
import { PICO_BINARY_BATCH_TYPE, PICO_JSON_BATCH_TYPE } from "../../../../wire/header-names.ts";
import { EXPECTED_PARTITIONS_PARAMETER, QUEUE_PARAMETER, RETRY_AGE_PARAMETER } from "../../../../wire/jobs.ts";
import { PicoRecord } from "../../../../wire/schemas/records.ts";
import { EVENT_TIME_FIELD_PARAMETER, KEY_FIELD_PARAMETER, SPLIT_PARAMETER } from "../../../../wire/split-parameters.ts";
import { GUESSED_PARAMETER, INDEXES_PARAMETER } from "../../../../wire/topic-headers.ts";
import { PICO_PATH } from "../../http/pico-mount.ts";
import { PicoBatch, PicoList } from "./pico-bodies.ts";
import {
  badRequest,
  bodyless,
  CLOSED,
  describeFailure,
  errorSpec,
  FAILED,
  FORBIDDEN,
  NEXT_SEQ,
  PARTIAL,
  POSITION,
  SEQUENCE_HEADERS,
  START_SEQ,
  STATE_HEADERS,
  STREAM_RESPONSES,
  UNAVAILABLE,
  withoutBodies,
} from "./pico-responses.ts";
import { routeOperations } from "./routes.ts";
import { filesParameter } from "./setting-fields.ts";
import {
  COMMITTED_READ,
  EXISTING,
  FlagValue,
  IF_MATCH,
  IF_NONE_MATCH,
  LAST_EVENT_ID,
  NAME_PARAMETER,
  parametersOf,
  type StreamOperation,
  withRateLimit,
} from "./shared.ts";
import { SELECTOR_PARAMETERS, topicFields } from "./topic-fields.ts";

const TAG = "Pico protocol";
const STREAM_PATH = `${PICO_PATH}/{name}`;
const TOPIC = topicFields("Pico");

const RECORDS_BODY: BodySpec = {
  description:
    `A batch of records if the content type is that of a JSON batch, or \`${PICO_BINARY_BATCH_TYPE}\`. ` +
    "With `application/x-ndjson` or `application/jsonl`, an append stores each line as a record if the stream is one of JSON, or has no type. " +
    "With `Pico-Key` or `Pico-Message-Id`, that needs `split` or a field. " +
    "With any other type, such as `text/plain`, it is one record, stored byte for byte, unless `split` is true.",
  // Generators of clients warn about other types.
  contents: {
    "application/octet-stream": { schema: Bytes },
    [PICO_JSON_BATCH_TYPE]: { schema: PicoBatch, example: { records: [{ key: "customer-7", body: "hello" }, { body_b64: "/wA=" }] } },
  },
};

const KEY_PARAMETER: ParameterSpec = {
  name: "Pico-Key",
  in: "header",
  description: "The record's key, if the body is a single record.",
  schema: t.String(),
};

const EVENT_TIME_PARAMETER: ParameterSpec = {
  name: "Pico-Event-Time",
  in: "header",
  description: "The record's event time in Unix milliseconds or RFC 3339, if the body is a single record.",
  schema: t.String(),
};

const POSITION_PARAMETER: ParameterSpec = {
  name: "position",
  in: "query",
  description: "Resumes a read of a whole topic at the `Pico-Position` of an earlier one. Excludes `seq`, `since` and `last`.",
  schema: t.String(),
};

export function picoOperations(): readonly StreamOperation[] {
  const onStreams: readonly StreamOperation[] = [
    { path: PICO_PATH, method: "GET", spec: listSpec() },
    { path: STREAM_PATH, method: "PUT", spec: createSpec() },
    { path: STREAM_PATH, method: "POST", spec: appendSpec() },
    { path: STREAM_PATH, method: "GET", spec: readSpec() },
    { path: STREAM_PATH, method: "HEAD", spec: headSpec() },
    { path: STREAM_PATH, method: "DELETE", spec: deleteSpec() },
  ];
  return [
    ...onStreams.map((operation) => withRateLimit(operation, describeFailure(RATE_LIMITED))),
    ...routeOperations({
      listener: "pico",
      basePath: PICO_PATH,
      tag: TAG,
      responses: { 403: FORBIDDEN, 500: FAILED, 503: UNAVAILABLE },
      describeFailure,
    }),
  ];
}

function listSpec(): StreamOperation["spec"] {
  const item = { name: "/orders/live", content_type: "text/plain", partitions: 1, closed: false, start_seq: 0, next_seq: 3 };
  return {
    tag: TAG,
    summary: "List streams",
    description: `Returns one page of streams in byte order of their names: ${LIST_LIMIT_DEFAULT} by default, at most ${LIST_LIMIT_MAX}. A topic is listed once, without its segments. Any node can respond.`,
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
      CONTENT_ENCODING,
      ...TOPIC.createParameters,
      EXISTING,
      filesParameter("Pico"),
      KEY_PARAMETER,
      EVENT_TIME_PARAMETER,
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
      413: describeFailure(TOO_LARGE),
      415: describeFailure(UNSUPPORTED_ENCODING),
    },
  };
}

const QUEUE: ParameterSpec = {
  name: QUEUE_PARAMETER,
  in: "query",
  description: "Rejects the request with 404 unless this queue exists and has the stream or topic as its source.",
  schema: t.String(),
};

const EXPECTED_PARTITIONS: ParameterSpec = {
  name: EXPECTED_PARTITIONS_PARAMETER,
  in: "query",
  description: "Rejects a new append to a partitioned topic with 412 unless the topic has this many partitions.",
  schema: t.Integer({ minimum: 1 }),
};

const GUESSED: ParameterSpec = {
  name: GUESSED_PARAMETER,
  in: "query",
  description: "Replaces `expectedPartitions` by the number that the topic had some minutes before the first attempt.",
  schema: t.Boolean(),
};

const RETRY_AGE: ParameterSpec = {
  name: RETRY_AGE_PARAMETER,
  in: "query",
  description:
    "In a producer's retry, the time since its first attempt. If the topic had `expectedPartitions` then, the retry goes to those.",
  schema: t.Integer({ minimum: 0 }),
};

const INDEXES: ParameterSpec = {
  name: INDEXES_PARAMETER,
  in: "query",
  description: "If the records go to several segments of a topic, each part in the response lists the `indexes` of its records.",
  schema: t.Boolean(),
};

const SPLIT_PARAMETERS: readonly ParameterSpec[] = [
  {
    name: SPLIT_PARAMETER,
    in: "query",
    description:
      "True stores each element of a JSON array, or each line, as a record. False stores the body as one record. " +
      "A stream with typed columns and no queue needs it for an array.",
    schema: t.Boolean(),
  },
  {
    name: KEY_FIELD_PARAMETER,
    in: "query",
    description: "The field of each JSON value that holds its record's key, such as `user.id`.",
    schema: t.String({ minLength: 1 }),
  },
  {
    name: EVENT_TIME_FIELD_PARAMETER,
    in: "query",
    description: "The field of each JSON value that holds its record's event time.",
    schema: t.String({ minLength: 1 }),
  },
];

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
    parameters: [
      NAME_PARAMETER,
      IF_MATCH,
      IF_NONE_MATCH,
      ...parametersOf(picoAppendHeaders),
      CONTENT_ENCODING,
      PAYLOAD_PARAMETER,
      QUEUE,
      ...TOPIC.appendParameters,
      EXPECTED_PARTITIONS,
      GUESSED,
      RETRY_AGE,
      INDEXES,
      ...SPLIT_PARAMETERS,
    ],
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
      410: describeFailure(GONE),
      412: errorSpec("`Pico-Match-Seq` is not the tail, or `If-Match` or `If-None-Match` failed", "match_failed", "the tail is 7, not 5", {
        "Pico-Next-Seq": NEXT_SEQ,
      }),
      413: describeFailure(TOO_LARGE),
      415: describeFailure(UNSUPPORTED_ENCODING),
      422: errorSpec("An uploaded payload differs from its reservation", "payload_mismatch", "the payload has 4 bytes, not 5"),
      429: errorSpec(
        "The stream has reached its producer limit",
        "capacity_exceeded",
        "the stream has 10000 producers, and its node has no room for more",
        PARTIAL,
      ),
    },
  };
}

function readSpec(): StreamOperation["spec"] {
  const record = { seq: 0, timestamp: 1_760_000_000_123, key: "customer-7", body: "hello" };
  const pageHeaders = {
    "Pico-Next-Seq": header("`seq` of the next page; absent for a whole topic", Offset),
    "Pico-Skipped": header("How many of the page's sequence numbers have no record. Absent if all have one", Offset),
    "Pico-Payload-Count": header("How many records of a single binary page refer to payloads. Absent if none does", Offset),
    "Pico-Up-To-Date": header("The page reaches the tail", FlagValue),
    "Pico-Closed": CLOSED,
    "Pico-Stream-Tag": header("On an event stream: differs from that of an earlier stream with the same name"),
    "Pico-Cursor": header("The `cursor` for the next long poll"),
    ETag: header("The page's entity tag; absent on event streams and for a whole topic"),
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
          "text/event-stream": { example: 'event: control\nid: 0~7\ndata: {"next_seq":0,"up_to_date":true}\n\n' },
          // The stored bytes can have any content type, so there is no schema.
          "*/*": {},
        },
      },
      204: { description: "A long poll that timed out, or an SSE reconnect at the end of a closed stream", headers: pageHeaders },
      304: { description: "The page has not changed", headers: pageHeaders },
      404: describeFailure({
        ...NOT_FOUND,
        description: "No such stream or segment. There is no body with `live=sse`, or if a long poll finds that out as it times out",
      }),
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
      410: describeFailure(GONE),
    },
  };
}
