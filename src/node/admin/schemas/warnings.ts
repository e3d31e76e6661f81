/** The response of `GET /admin/warnings`. */
import { Type as t } from "@sinclair/typebox";
import { LISTED_MISFITS_MAX } from "../../../services/export/notes/recent-misfits.ts";
import { ActivityResponse } from "./activity.ts";

const { errors, subscriptions, loops, backlog, outage } = ActivityResponse.properties;

const NodeWarnings = t.Object({
  nodeId: t.Integer({ description: "The node that reports them" }),
  errors,
  subscriptions,
  failingLoops: t.Array(loops.items, { description: "The background loops whose last round failed" }),
  isStalled: backlog.properties.isStalled,
  outage,
});

const RecentMisfits = t.Object({
  stream: t.String({ description: "The stream or topic" }),
  column: t.Union([t.String(), t.Null()], { description: "Null stands for all typed columns, if whole bodies could not be read" }),
  count: t.Integer({ description: "The values that have become null since the column was added or last backfilled" }),
  lastAtMs: t.Integer({ description: "When the last of them did, to within an hour" }),
  message: t.String({ description: "What did not fit" }),
});

export const WarningsResponse = t.Object(
  {
    nodes: t.Array(NodeWarnings, { description: "The nodes that responded" }),
    silentNodes: t.Array(t.Integer(), { description: "The ids of the nodes that did not respond" }),
    misfits: t.Array(RecentMisfits, {
      description: `The typed columns in which values have become null within the last day: the latest ${LISTED_MISFITS_MAX} of the cluster`,
    }),
    isLimited: t.Boolean({
      description: "The token is limited to some streams, so it gets no `errors`, and only its own subscriptions and misfits",
    }),
  },
  { $id: "Warnings" },
);

export type NodeWarnings = typeof NodeWarnings.static;
export type Warnings = typeof WarningsResponse.static;
