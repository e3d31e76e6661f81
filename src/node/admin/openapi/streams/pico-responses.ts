/** The errors and headers that operations share in the OpenAPI description of the Pico protocol. */

import { Type as t } from "@sinclair/typebox";
import type { HeaderSpec, ResponseSpec } from "../../../../api/http/routes/framework/operation-spec.ts";
import {
  type Failure,
  header,
  invalid,
  NOT_FOUND,
  Offset,
  REDIRECT,
  RETRY_AFTER,
} from "../../../../api/http/routes/framework/operation-spec.ts";
import { settingResponseHeaders } from "./setting-fields.ts";
import { FlagValue } from "./shared.ts";
import { topicFields } from "./topic-fields.ts";

const TOPIC = topicFields("Pico");

const PicoError = t.Object(
  {
    error: t.String({ description: "Error code; see docs/reference/errors.md" }),
    message: t.String({ description: "What failed, the value, and the remedy" }),
    next_seq: t.Optional(t.Integer({ minimum: 0, description: "The stream's tail, if it is relevant to the error" })),
    position: t.Optional(t.String({ description: "Where a read of a whole topic can continue after `offset_gone`" })),
    erasure_id: t.Optional(t.Integer({ minimum: 0, description: "The running erasure that has caused a `conflict`" })),
    parts: t.Optional(
      t.Object(
        {},
        {
          additionalProperties: true,
          description: "If only some segments of a topic have stored an append: those parts, as one array for each of their fields",
        },
      ),
    ),
  },
  { $id: "PicoError" },
);

export const errorSpec = (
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

export function describeFailure({ description, code, message, headers }: Failure): ResponseSpec {
  return errorSpec(description ?? "Invalid request; the message gives the reason", code, message, headers);
}

export const badRequest = (message: string) => describeFailure(invalid(message));

export const NEXT_SEQ = header("Position after the last record in this response, or the tail", Offset);
export const START_SEQ = header("First position that can still be read", Offset);
export const CLOSED = header("The stream is closed; no more data will follow", FlagValue);

export const POSITION = header("Only for a whole topic: the opaque `position` at which the next read continues");
export const PARTIAL: Readonly<Record<string, HeaderSpec>> = {
  "Pico-Partial": header("Some of the records are stored, in other segments of the topic", FlagValue),
};

export const FORBIDDEN = errorSpec(
  "The request's origin is not allowed",
  "permission_denied",
  "origin is not allowed; add it with --admin-cors-origin",
);
export const FAILED = errorSpec(
  "Internal error; the write may or may not have taken effect",
  "unknown_outcome",
  "the node stopped before the outcome was known",
);
export const UNAVAILABLE = errorSpec(
  "Temporarily unavailable; retry later",
  "unavailable",
  "this node is starting or stopping",
  RETRY_AFTER,
);
/** Sent when a producer's sequence number is rejected. */
export const SEQUENCE_HEADERS: Readonly<Record<string, HeaderSpec>> = {
  "Pico-Expected-Seq": header("The expected sequence number"),
  "Pico-Received-Seq": header("The sequence number in the request"),
  "Pico-Producer-Forgotten": header("`true` if the stream does not know the producer, and is so full that it may have forgotten it"),
};

/** The responses that all stream operations share. */
export const STREAM_RESPONSES: Readonly<Record<number, ResponseSpec>> = {
  307: REDIRECT,
  403: FORBIDDEN,
  404: describeFailure(NOT_FOUND),
  412: errorSpec("`If-Match` or `If-None-Match` failed", "match_failed", "If-Match failed: the tag is not the current ETag"),
  500: FAILED,
  503: UNAVAILABLE,
};

export const bodyless = (description: string): ResponseSpec => ({ description });
/** Responses to `HEAD` have no body. */
export function withoutBodies(responses: Readonly<Record<number, ResponseSpec>>): Record<number, ResponseSpec> {
  return Object.fromEntries(
    Object.entries(responses).map(([status, { description, headers }]) => [
      status,
      headers === undefined ? { description } : { description, headers },
    ]),
  );
}

export const STATE_HEADERS: Readonly<Record<string, HeaderSpec>> = {
  "Pico-Start-Seq": header("First position that can still be read; absent for a whole topic", Offset),
  "Pico-Next-Seq": header("The tail: the position of the next record; absent for a whole topic", Offset),
  "Pico-Thinned-Seq": header("Present if a queue has removed finished jobs between the start and this position", Offset),
  ...settingResponseHeaders("Pico"),
  "Pico-Closed": CLOSED,
  ...TOPIC.stateHeaders,
};
