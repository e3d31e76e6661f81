/** Request and response schemas for moving a stream, setting a node's slots, and removing a node. */
import { Type as t } from "@sinclair/typebox";
import { SLOTS_MAX } from "../../../domain/limits.ts";
import { Count, NodeId } from "../../../wire/schemas/parts.ts";
import { SegmentId } from "./topic.ts";

/** Unknown fields are ignored. */
export const TransferRequest = t.Object(
  {
    stream: t.String({
      minLength: 1,
      description: "Stream or topic name as stored, not percent-encoded. A missing leading slash is added",
    }),
    segment: t.Optional(SegmentId),
    toNode: NodeId("Id of the target node"),
  },
  { $id: "TransferOrder" },
);

export const TransferResponse = t.Object(
  {
    stream: t.String({ description: "Stream or topic name" }),
    segment: t.Optional(Count("Id of the segment or partition, if the request has one")),
    streamId: Count("Stream id"),
    toNode: NodeId("Id of the target node"),
    pending: t.Literal(true, {
      description: "The transfer is accepted. It is complete once the stream's `pendingTransfer` is null and its `nodeId` is the target",
    }),
    warning: t.Optional(t.String({ description: "Present if the target lacks an HTTP listener of the stream's owner" })),
  },
  { $id: "Transfer" },
);

export const SlotsRequest = t.Object(
  { slots: t.Integer({ minimum: 0, maximum: SLOTS_MAX, description: "Capacity weight; a node with 0 slots gets no streams" }) },
  { $id: "SlotsOrder" },
);

export const RemovedNodeResponse = t.Object(
  { nodeId: NodeId("Id of the removed node"), removed: t.Literal(true, { description: "The node is no longer listed" }) },
  { $id: "RemovedNode" },
);
