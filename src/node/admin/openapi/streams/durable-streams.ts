/** The OpenAPI description of the Durable Streams protocol, which has its own listener. */

import { Type as t } from "@sinclair/typebox";
import {
  durableStreamsAppendHeaders,
  durableStreamsCreateHeaders,
  durableStreamsReadQuery,
} from "../../../../api/http/durable-streams/schemas.ts";
import type { BodySpec, HeaderSpec, ResponseSpec } from "../../../../api/http/routes/framework/operation-spec.ts";
import {
  ANY_CONTENT,
  Bytes,
  CONTENT_ENCODING,
  type Failure,
  GONE,
  header,
  invalid,
  NOT_FOUND,
  RATE_LIMITED,
  REDIRECT,
  RETRY_AFTER,
  TOO_LARGE,
  UNSUPPORTED_ENCODING,
} from "../../../../api/http/routes/framework/operation-spec.ts";
import { routeOperations } from "./routes.ts";
import { filesParameter, settingResponseHeaders } from "./setting-fields.ts";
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

const TAG = "Durable Streams protocol";
const DURABLE_STREAMS_PATH = "/{name}";
const TOPIC = topicFields("Stream");
const TEXT = "text/plain; charset=utf-8";

const Token = t.String({ pattern: "^[0-9]{20}(_[0-9a-f]{2,6})?$", description: "Opaque; sorts as text" });
const UnavailableResponse = t.Object({ error: t.String(), message: t.String() }, { $id: "DurableStreamsUnavailable" });

const errorSpec = (description: string, message: string, headers: Readonly<Record<string, HeaderSpec>> = {}): ResponseSpec => ({
  description,
  contentType: TEXT,
  schema: t.String(),
  example: message,
  headers,
});

const describeFailure = ({ description, message, headers }: Failure) =>
  errorSpec(description ?? "Invalid request; the body gives the reason", message, headers);
const badRequest = (message: string) => describeFailure(invalid(message));

const NEXT_OFFSET = header("The offset at which the next read or append continues", Token);
const CLOSED = header("The stream is closed; no more data will follow", FlagValue);
/** Sent when a producer's sequence number is rejected. */
const SEQUENCE_HEADERS: Readonly<Record<string, HeaderSpec>> = {
  "Producer-Expected-Seq": header("The expected sequence number"),
  "Producer-Received-Seq": header("The sequence number in the request"),
  "Pico-Producer-Forgotten": header("`true` if the stream does not know the producer, and is so full that it may have forgotten it"),
};

const COMMON_RESPONSES: Readonly<Record<number, ResponseSpec>> = {
  403: errorSpec("The request's origin is not allowed", "origin is not allowed; add it with --cors-origin"),
  500: errorSpec("Internal error; the write may or may not have taken effect", "the node stopped before the outcome was known"),
  503: {
    description: "Temporarily unavailable; retry later",
    schema: UnavailableResponse,
    example: { error: "unavailable", message: "stream /orders/live is in recovery" },
    headers: RETRY_AFTER,
  },
};

const STREAM_RESPONSES: Readonly<Record<number, ResponseSpec>> = {
  ...COMMON_RESPONSES,
  307: REDIRECT,
  404: describeFailure(NOT_FOUND),
  412: errorSpec("`If-Match` or `If-None-Match` failed", "If-Match failed: the tag is not the current ETag"),
};

const STATE_HEADERS: Readonly<Record<string, HeaderSpec>> = {
  "Stream-Next-Offset": header("The offset at which the next append continues; absent for a whole topic", Token),
  ...settingResponseHeaders("Stream"),
  "Stream-Closed": CLOSED,
  ...TOPIC.stateHeaders,
};

const DATA_BODY: BodySpec = {
  description:
    "Data in the stream's content type, which may be any type. For JSON, either one value or an array whose elements are appended.",
  // Generators of clients warn about other types, and tell these two apart by the class of the body, which only an object has.
  contents: {
    "application/octet-stream": { schema: Bytes },
    "application/json": { schema: t.Object({}, { $id: "JsonMessage", additionalProperties: true }), example: { order: 1 } },
  },
};

export const DURABLE_STREAMS_PATHS: readonly string[] = durableStreamsOperations().map(({ path }) => path);

export function durableStreamsOperations(): readonly StreamOperation[] {
  const onStreams: readonly StreamOperation[] = [
    { path: DURABLE_STREAMS_PATH, method: "PUT", spec: createSpec() },
    { path: DURABLE_STREAMS_PATH, method: "POST", spec: appendSpec() },
    { path: DURABLE_STREAMS_PATH, method: "GET", spec: readSpec() },
    { path: DURABLE_STREAMS_PATH, method: "HEAD", spec: headSpec() },
    { path: DURABLE_STREAMS_PATH, method: "DELETE", spec: deleteSpec() },
  ];
  return [
    ...onStreams.map((operation) => withRateLimit(operation, describeFailure(RATE_LIMITED))),
    ...routeOperations({ listener: "durableStreams", basePath: "", tag: TAG, responses: COMMON_RESPONSES, describeFailure }),
  ];
}

function createSpec(): StreamOperation["spec"] {
  return {
    tag: TAG,
    summary: "Create a stream, a fork or a topic",
    description:
      "Idempotent: also succeeds if the stream exists with the same settings. The body becomes its first data. With `Stream-Forked-From` it shares the source's data up to an offset. " +
      "`Stream-Partitions` or `Stream-Segments` creates a topic, which starts empty and open, and can neither expire nor be a fork.",
    parameters: [
      NAME_PARAMETER,
      IF_MATCH,
      IF_NONE_MATCH,
      ...parametersOf(durableStreamsCreateHeaders),
      CONTENT_ENCODING,
      ...TOPIC.createParameters,
      EXISTING,
      filesParameter("Stream"),
    ],
    body: DATA_BODY,
    responses: {
      ...STREAM_RESPONSES,
      200: { description: "The stream already exists with these settings; the body was ignored", headers: STATE_HEADERS },
      201: {
        description: "The stream was created and is durable",
        headers: { ...STATE_HEADERS, Location: header("URL of the stream", t.String({ format: "uri" }), true) },
      },
      400: badRequest("header Stream-TTL must be a whole number from 0 to 2^64-1 in plain digits; it is 1h"),
      404: errorSpec("The fork's source does not exist", "there is no stream /orders/live"),
      409: errorSpec(
        "The stream exists with different settings, or it or the source was deleted but is retained for forks",
        "stream /orders/live already exists with different settings (content type text/plain)",
      ),
      410: describeFailure(GONE),
      413: describeFailure(TOO_LARGE),
      415: describeFailure(UNSUPPORTED_ENCODING),
    },
  };
}

function appendSpec(): StreamOperation["spec"] {
  return {
    tag: TAG,
    summary: "Append or close",
    description:
      "The response is sent once the data is durable. `Stream-Closed: true` closes the stream after the data, if there is any. " +
      "This protocol has no keys, so a request to a whole topic goes to one of its segments, which the response names.",
    parameters: [
      NAME_PARAMETER,
      IF_MATCH,
      IF_NONE_MATCH,
      ...parametersOf(durableStreamsAppendHeaders),
      CONTENT_ENCODING,
      ...TOPIC.appendParameters,
    ],
    body: DATA_BODY,
    responses: {
      ...STREAM_RESPONSES,
      200: {
        description: "New data from a producer is durable",
        headers: {
          ...TOPIC.appendHeaders,
          "Stream-Next-Offset": NEXT_OFFSET,
          "Producer-Epoch": header("The epoch in the request"),
          "Producer-Seq": header("The last accepted sequence number"),
        },
      },
      204: {
        description: "The data is durable, or a producer's request was a duplicate",
        headers: {
          ...TOPIC.appendHeaders,
          "Stream-Next-Offset": NEXT_OFFSET,
          "Stream-Closed": CLOSED,
          "Producer-Epoch": header("The epoch in the request"),
          "Producer-Seq": header("The last accepted sequence number"),
        },
      },
      400: { ...badRequest("body is empty; send data, or Stream-Closed: true to close the stream"), headers: SEQUENCE_HEADERS },
      403: errorSpec(
        "The producer's epoch is stale, or the request's origin is not allowed",
        "producer epoch 1 is stale: the current epoch is 2",
        {
          "Producer-Epoch": header("The current epoch"),
        },
      ),
      409: errorSpec(
        "The stream is closed, the content type differs, the producer skipped a sequence number or has already sent a later one to the topic, `Stream-Seq` did not increase, or `Stream-Expected-Offset` is not the next offset",
        "the stream is closed",
        {
          "Stream-Next-Offset": NEXT_OFFSET,
          "Stream-Closed": CLOSED,
          ...SEQUENCE_HEADERS,
        },
      ),
      410: describeFailure(GONE),
      413: describeFailure(TOO_LARGE),
      415: describeFailure(UNSUPPORTED_ENCODING),
      429: errorSpec("The stream has reached its producer limit", "the stream has 10000 producers, and its node has no room for more"),
    },
  };
}

function readSpec(): StreamOperation["spec"] {
  const pageHeaders = {
    "Stream-Next-Offset": NEXT_OFFSET,
    "Stream-Up-To-Date": header("The page reaches the tail", FlagValue),
    "Stream-Closed": CLOSED,
    "Pico-Stream-Tag": header("On a live read: differs from that of an earlier stream with the same name"),
    "Stream-Cursor": header("The `cursor` for the next live read"),
    "Stream-SSE-Data-Encoding": header("`base64` if the content type cannot be sent as event text", t.Literal("base64")),
    ETag: header("The page's entity tag"),
    ...TOPIC.segmentHeaders,
  };
  return {
    tag: TAG,
    summary: "Read, wait for or follow data",
    description:
      "Returns up to about 16 MiB of data starting at `offset`; repeat with `Stream-Next-Offset` until `Stream-Up-To-Date`. " +
      "With `live=long-poll` a read at the tail waits for data; with `live=sse` the response is a stream of server-sent events. " +
      "Offsets belong to one segment, so a topic needs `partition` or `segment`.",
    parameters: [
      NAME_PARAMETER,
      IF_MATCH,
      IF_NONE_MATCH,
      ...parametersOf(durableStreamsReadQuery, { offset: "-1" }),
      ...SELECTOR_PARAMETERS,
      LAST_EVENT_ID,
      COMMITTED_READ,
    ],
    responses: {
      ...STREAM_RESPONSES,
      200: {
        description: "Data in the stream's content type",
        headers: pageHeaders,
        contents: { ...ANY_CONTENT, "text/event-stream": {} },
      },
      204: { description: "A long poll that timed out, or an SSE reconnect at the end of a closed stream", headers: pageHeaders },
      304: { description: "The page has not changed", headers: pageHeaders },
      400: badRequest("parameter offset is missing: a live read requires it"),
      410: errorSpec(
        "The offset has been trimmed, the segment was removed, or the stream was deleted but is retained for its forks",
        "offset 0 has been trimmed: read from 2 to 7",
      ),
    },
  };
}

function headSpec(): StreamOperation["spec"] {
  return {
    tag: TAG,
    summary: "Get a stream's metadata",
    description:
      "Returns the stream's tail, content type and expiry. For a whole topic, its shape replaces the tail. Does not renew a sliding TTL.",
    parameters: [NAME_PARAMETER, IF_MATCH, IF_NONE_MATCH, ...SELECTOR_PARAMETERS, COMMITTED_READ],
    responses: {
      200: {
        description: "The stream",
        headers: { ...STATE_HEADERS, ...TOPIC.segmentHeaders, ETag: header("The stream's current state, for `If-Match`") },
      },
      304: { description: "`If-None-Match` matches the current state" },
      307: REDIRECT,
      400: { description: "The path is not a valid stream name, or `partition` or `segment` is invalid" },
      403: { description: "The request's origin is not allowed" },
      404: { description: "No such stream" },
      412: { description: "`If-Match` failed" },
      410: { description: "The segment was removed, or the stream was deleted but is retained for its forks" },
      500: { description: "The node failed" },
      503: { description: "Temporarily unavailable; retry later", headers: RETRY_AFTER },
    },
  };
}

function deleteSpec(): StreamOperation["spec"] {
  return {
    tag: TAG,
    summary: "Delete a stream",
    description:
      "Deletes the stream, or the topic with all its segments, permanently. Its name can be reused immediately, unless it has forks, which retain its data.",
    parameters: [NAME_PARAMETER, IF_MATCH, IF_NONE_MATCH],
    responses: {
      ...STREAM_RESPONSES,
      204: { description: "Deleted" },
      400: badRequest('stream name "/a/%zz" has a malformed percent escape, or one that is not UTF-8'),
      410: describeFailure(GONE),
    },
  };
}
