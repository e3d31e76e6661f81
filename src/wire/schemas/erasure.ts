/** The schema of `ErasureStatus`, for the stream listener and the admin API. */
import { Type as t } from "@sinclair/typebox";
import { ERASURE_MILESTONES, ERASURE_STAGES } from "../erasure.ts";
import { Count, OneOf, Timestamp } from "./parts.ts";

export const ErasureStatusSchema = t.Object(
  {
    id: Count("A later erasure with the same `historyTag` has a higher id, and starts only after this one is gone"),
    requestId: t.Optional(Count("Identifies one request among those that overlap; absent if the status describes all of them")),
    historyTag: t.String({ description: "Changes when the name is created again, and with a restore or an accepted loss" }),
    startedAtMs: Timestamp("When it started"),
    milestone: OneOf(ERASURE_MILESTONES, "From `unreadable` on, no request returns the records. With `gone`, their bytes are deleted"),
    stage: OneOf(ERASURE_STAGES, "What it is working on, or waiting for"),
    keyCount: Count("The number of different keys"),
    recordCount: Count("The stored records that have been erased so far"),
    note: t.String({ description: "What the stage is waiting for, or why it is failing; empty if there is nothing to report" }),
    isFailing: t.Boolean({ description: "Whether the note describes a failure. The stage is tried again until it succeeds" }),
    reached: t.Array(t.String(), { description: "The copies in queues that are erased too; complete from `unreadable` on" }),
    unreached: t.Array(t.String(), { description: "The places where the records may still be afterwards, each with its remedy" }),
  },
  { $id: "ErasureStatus" },
);
