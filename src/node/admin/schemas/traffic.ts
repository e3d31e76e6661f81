/** Response schemas for the append rates of nodes and streams. */

import { Type as t } from "@sinclair/typebox";
import { Count, NodeId, Nullable, Rate } from "../../../wire/schemas/parts.ts";
import { TopicOfStream } from "./topic.ts";

/** Maximum number of streams in the list of the busiest. */
export const BUSIEST_STREAMS_MAX = 10;

export const BusyStreamResponse = t.Object({
  name: t.String({ description: "Stream name as stored, not percent-encoded" }),
  streamId: Count("Stream id"),
  topic: TopicOfStream,
  nodeId: Nullable(NodeId("Id of the owner"), "if the stream is unowned"),
  appendRecordsPerSec: Rate("Records appended"),
  appendBytesPerSec: Rate("Bytes appended"),
});
