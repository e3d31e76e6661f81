/** The response of `GET /admin/warnings`. */
import { Type as t } from "@sinclair/typebox";
import { ActivityResponse } from "./activity.ts";

const { errors, subscriptions, loops, backlog } = ActivityResponse.properties;

const NodeWarnings = t.Object({
  nodeId: t.Integer({ description: "The node that reports them" }),
  errors,
  subscriptions,
  failingLoops: t.Array(loops.items, { description: "The background loops whose last round failed" }),
  isStalled: backlog.properties.isStalled,
});

export const WarningsResponse = t.Object(
  {
    nodes: t.Array(NodeWarnings, { description: "The nodes that responded" }),
    silentNodes: t.Array(t.Integer(), { description: "The ids of the nodes that did not respond" }),
    isLimited: t.Boolean({ description: "The token is limited to some streams, so it gets no `errors`, and only its own subscriptions" }),
  },
  { $id: "Warnings" },
);

export type NodeWarnings = typeof NodeWarnings.static;
export type Warnings = typeof WarningsResponse.static;
