/** The response of `GET /admin/outbox`. */
import { Type as t } from "@sinclair/typebox";
import { ADMIN_ITEMS_MAX } from "../../../domain/limits.ts";
import { Count, NodeId, Nullable } from "../../../wire/schemas/parts.ts";

const IsComplete = t.Boolean({ description: "False if not all rows were read, so that the counts are lower bounds" });

const WaitingStream = t.Object({
  stream: t.String({ description: "The rows' `stream`" }),
  count: Count("Rows that wait for it"),
  oldestAgeMs: Count("Time since the `created_at` of the oldest"),
  reason: Nullable(t.String({ description: "Why the relay cannot append to this stream" }), "if the rows only await their turn"),
});

const Waiting = t.Object(
  {
    count: Count("Committed rows that have no error"),
    complete: IsComplete,
    oldestAgeMs: Nullable(Count("Time since the `created_at` of the oldest"), "if no row waits"),
    streams: t.Array(WaitingStream, { maxItems: ADMIN_ITEMS_MAX, description: "Oldest first" }),
    streamCount: Count("Includes the streams that are not listed"),
  },
  { description: "The rows that are still to be appended" },
);

const Failure = t.Object({
  stream: t.String({ description: "The rows' `stream`" }),
  error: t.String({ description: "The rows' `error`" }),
  count: Count("Rows with this stream and error"),
  ids: t.Array(t.String(), { description: "The lowest few of their ids, in decimal" }),
});

const Failed = t.Object(
  {
    count: Count("Rows that have an error"),
    complete: IsComplete,
    errors: t.Array(Failure, { maxItems: ADMIN_ITEMS_MAX, description: "By stream and error, lowest id first" }),
    errorCount: Count("Includes the errors that are not listed"),
    retrySql: t.String({ description: "The statement that sends all failed rows again" }),
  },
  { description: "The rows that the relay has given up on" },
);

export const OutboxResponse = t.Object(
  {
    configured: t.Boolean({ description: "Whether any node that responded has `--outbox`" }),
    database: Nullable(t.String({ description: "The application's database, without user and password" }), "if there is none"),
    schema: Nullable(t.String({ description: "The schema in which the node finds `pico_outbox`" }), "if the table could not be read"),
    relayNodeId: Nullable(NodeId("The node that runs the relay"), "if none does"),
    problem: Nullable(t.String({ description: "Why nothing is relayed, or the table could not be read" }), "if all is well"),
    nodesWithoutOutbox: t.Array(NodeId("A node"), { description: "Nothing is relayed while one of these holds the lease" }),
    waiting: Nullable(Waiting, "if the table could not be read"),
    failed: Nullable(Failed, "if the table could not be read"),
  },
  { $id: "Outbox" },
);

export type OutboxStatus = typeof OutboxResponse.static;
export type WaitingRows = typeof Waiting.static;
export type FailedRows = typeof Failed.static;
