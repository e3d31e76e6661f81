/** Response schemas for the append rates of nodes and streams. */
import { type TNumber, Type as t } from "@sinclair/typebox";
import { TRAFFIC_WINDOW_MS } from "../../../metadata/membership/heartbeat-traffic.ts";
import { Count, NodeId, Nullable } from "./common.ts";
import { TopicOfStream } from "./topic.ts";

/** Maximum number of streams in the list of the busiest. */
export const BUSIEST_STREAMS_MAX = 10;

export function Rate(what: string): TNumber {
  return t.Number({ minimum: 0, description: `${what} per second, over the last ${TRAFFIC_WINDOW_MS / 1000} s` });
}

export const BusyStreamResponse = t.Object({
  name: t.String({ description: "Stream name as stored, not percent-encoded" }),
  streamId: Count("Stream id"),
  topic: TopicOfStream,
  nodeId: Nullable(NodeId("Id of the owner"), "if the stream is unowned"),
  appendRecordsPerSec: Rate("Records appended"),
  appendBytesPerSec: Rate("Bytes appended"),
});
