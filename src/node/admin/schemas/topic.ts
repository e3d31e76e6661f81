/** Schemas for naming one segment of a topic in a request or a response. */
import { Type as t } from "@sinclair/typebox";
import { Count, Nullable } from "../../../wire/schemas/parts.ts";

export const SEGMENT_ID_MAX = 2 ** 32 - 1;

export const SegmentId = t.Integer({
  minimum: 0,
  maximum: SEGMENT_ID_MAX,
  description: "Id of a segment or partition. Required if the name is a topic's",
});

export const TopicOfStream = Nullable(
  t.Object(
    { name: t.String({ description: "Topic name as stored, not percent-encoded" }), segment: Count("Id of the segment or partition") },
    { description: "The topic that the stream is a segment or partition of. The stream's `name` then reads `segment 3 of /orders`" },
  ),
  "for a plain stream",
);
