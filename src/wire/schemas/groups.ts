/** The responses of the routes under `/_groups`. The routes take their types from them. */
import { Type as t } from "@sinclair/typebox";
import { summaryFields } from "./lists.ts";
import { Count, Nullable, OneOf } from "./parts.ts";

const Text = (description: string) => t.String({ description });
const Texts = (description: string) => t.Array(t.String(), { description });

const Unit = Text("The URL that reads the unit, such as `/logs`, `/orders?partition=1` or `/orders?segment=3`");
const Position = Nullable(Count("The sequence of the next record to read"), "if nothing is committed");

const assignmentFields = {
  generation: Count("Sent with the member's heartbeats and commits"),
  assignment: t.Array(Unit, { description: "The units that the member reads" }),
  revision: Count("Increases when the member's assignment changes"),
  units: t.Array(
    t.Object({
      unit: Unit,
      id: Count("Identifies the unit's stream. It changes if the stream is created again"),
      position: Position,
      skipped: Count(
        "Records of the stream or topic that were trimmed before the group read them, including those of other segments that were trimmed to their end",
      ),
    }),
    { description: "Where the member starts to read each unit" },
  ),
};

const SilentMembers = Count(
  "With `checkMembers`: how many members hold units of the same names, and have sent no heartbeat since this one joined. If they are dead, their units move after their session timeout",
);

export const Assignment = t.Object({ ...assignmentFields, silentMembers: t.Optional(SilentMembers) }, { $id: "GroupAssignment" });

export const Joined = t.Object(
  { memberId: Text("The member's id"), ...assignmentFields, members: Texts("The ids of all members") },
  { $id: "GroupJoined" },
);

export const Offsets = t.Object(
  {
    offsets: t.Record(
      t.String(),
      t.Object({
        position: Count("The sequence of the next record to read"),
        metadata: Nullable(Text("As committed"), "if there is none"),
      }),
      { description: "By unit" },
    ),
  },
  { $id: "GroupOffsets" },
);

const NO_OWNER = "if the unit's owner does not respond";

export const Group = t.Object(
  {
    group: Text("The group's name"),
    state: OneOf(
      ["Empty", "PreparingRebalance", "CompletingRebalance", "Stable"],
      "Whether it has members, and whether they are sharing out its units",
    ),
    generation: Count("Increases with each rebalance"),
    kind: t.Optional(
      t.Literal("kafka", {
        description:
          "Present if the group's members are Kafka clients, or its last one was, or it has had none and a Kafka client has committed",
      }),
    ),
    protocolType: t.Optional(Text("`consumer`, or the type of a Kafka group. Absent for an HTTP group without members")),
    members: t.Array(
      t.Object({
        memberId: Text("The member's id"),
        instanceId: Nullable(Text("Its stable name"), "if it has none"),
        clientId: Text("Its label"),
        subscription: Texts("The names that it subscribes to"),
        assignment: Texts("The units that it reads"),
      }),
    ),
    units: t.Array(
      t.Object({
        unit: Unit,
        memberId: Nullable(Text("The member that holds it"), "if none does"),
        position: Position,
        nextSeq: Nullable(Count("The unit's tail"), NO_OWNER),
        lag: Nullable(Count("Records that the group has not committed"), NO_OWNER),
        recordsWithoutCommit: t.Optional(
          Count("Present if a Kafka group has no commit in the unit, whose lag is then 0: the unit's records"),
        ),
        lagMs: t.Optional(
          Nullable(
            Count("With `times=true`: the age in ms of the oldest record that the group has not committed, or 0 if there is none"),
            "if it is unknown, or 256 other units have a greater lag",
          ),
        ),
        beyondTail: t.Optional(Count("Present if the position is beyond the tail: the new records that the group would skip")),
        blockedBy: Texts("The parents that must be finished before it is assigned"),
      }),
      { description: "The unfinished units of everything that the group subscribes to or has committed for" },
    ),
  },
  { $id: "Group" },
);

export const GroupSummary = t.Object(
  {
    state: Group.properties.state,
    kind: Group.properties.kind,
    memberCount: Count("Its members"),
    unitCount: Count("Its units that the token covers. The other fields count only those too"),
    unitsWithoutCommit: Count("The units that have records, and in which a Kafka group has no commit"),
    lag: Count("The sum of the units' known lags"),
    isLagComplete: t.Boolean({ description: "Whether the lag of every unit is known" }),
    lagMs: Count("The longest of the units' known lags in time"),
    isLagMsComplete: t.Boolean({ description: "Whether the lag in time of every unit is known" }),
  },
  { description: "The totals of a group" },
);

export const GroupList = t.Object(
  {
    items: Texts("Names of groups, in byte order unless another was asked for"),
    ...summaryFields(GroupSummary),
    next: t.Optional(Text("The `cursor` of the next page; absent on the last")),
  },
  { $id: "GroupList" },
);

export const DeletedOffsets = t.Object(
  { deleted: Count("The number of units whose offsets this request has deleted") },
  { $id: "DeletedOffsets" },
);
