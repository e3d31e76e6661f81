/** The schemas of the requests under `/_groups`, whose unknown fields are ignored, and the functions that build the responses. */

import { type TSchema, Type as t } from "@sinclair/typebox";
import { GROUP_NAME_BYTES_MAX, GROUP_SESSION_MS_MAX, GROUP_SESSION_MS_MIN, OFFSET_METADATA_BYTES_MAX } from "../../../domain/limits.ts";
import type { GroupDescription, Assignment as MemberAssignment } from "../../../services/groups/core/group-service.ts";
import { isIdentifier } from "../../../services/groups/group-access.ts";
import type { Assignment, Group } from "../../../wire/schemas/groups.ts";
import type { Document } from "../../../wire/schemas/parts.ts";
import { Nullable } from "../../../wire/schemas/parts.ts";
import { Expecting } from "../../../wire/schemas/read-value.ts";

const Whole = (description: string) => t.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER, description });
/** In a request, null means the same as an absent member. */
const Optional = <Schema extends TSchema>(schema: Schema) => t.Optional(Nullable(schema, "is the same as absent"));
const IDENTIFIER = `a string of at most ${GROUP_NAME_BYTES_MAX} bytes, without control characters`;
/** An empty string counts as absent, too. */
const Identifier = (description: string) =>
  Optional(
    Expecting(IDENTIFIER, t.String({ maxLength: GROUP_NAME_BYTES_MAX, description }), (value) => value === "" || isIdentifier(value)),
  );
const MemberId = (description: string) => Optional(Expecting("the id that a join returned", t.String({ description })));
/** A token with an automatic prefix may leave out the slash, so `GroupAccess` checks the name. */
const StreamName = Expecting("a stream or topic name", t.String({ pattern: "^/" }), (value) => typeof value === "string");

export const SESSION_MS_DEFAULT = 30_000;

const InstanceId = Identifier("The `instanceId` that the member joined with");

export const Join = t.Object(
  {
    subscription: Expecting(
      'a list of one or more stream or topic names, such as ["/orders"]',
      t.Array(StreamName, { minItems: 1, description: "Names of streams and topics, which need not exist" }),
    ),
    memberId: MemberId("The id from an earlier join"),
    instanceId: Identifier("A stable name. The member replaces the one that has it, and gets its units"),
    clientId: Identifier("A label for operators"),
    zone: Identifier("The member's availability zone. It gets the units of nodes with the same `--zone`, as far as even shares allow"),
    sessionTimeoutMs: Optional(
      t.Integer({
        minimum: GROUP_SESSION_MS_MIN,
        maximum: GROUP_SESSION_MS_MAX,
        description: "The member is removed after this long without a heartbeat, by default 30,000",
      }),
    ),
    rebalanceTimeoutMs: Optional(Whole("How long the member may take to give up units, by default its session timeout")),
    incremental: Optional(t.Boolean({ description: "Whether the member keeps reading during a rebalance, and reports its units" })),
  },
  { $id: "GroupJoin" },
);

export const Heartbeat = t.Object(
  {
    generation: Whole("From the member's last assignment"),
    instanceId: InstanceId,
    holding: Optional(
      Expecting(
        "a list of the ids of units",
        t.Array(Whole("A unit's `id`"), { description: "The units that an incremental member has not given up" }),
      ),
    ),
    revision: Optional(Whole("Required with `holding`: the revision of the member's last assignment")),
    waitMs: Optional(Whole("With `holding`: how many ms to wait for a new revision")),
    checkMembers: Optional(t.Boolean({ description: "With `holding`: asks for `silentMembers`, before a member ends at its tails" })),
  },
  { $id: "GroupHeartbeat" },
);

const UnitOffset = t.Object({
  position: Whole("The sequence of the next record to read"),
  metadata: Optional(
    Expecting(
      `a string of at most ${OFFSET_METADATA_BYTES_MAX} bytes`,
      t.String({ maxLength: OFFSET_METADATA_BYTES_MAX, description: "Stored with the position" }),
      (value) => typeof value === "string" && Buffer.byteLength(value) <= OFFSET_METADATA_BYTES_MAX,
    ),
  ),
  id: Optional(Whole("The unit's `id`. The commit is rejected if the stream has been created again")),
});

export const Commit = t.Object(
  {
    offsets: Expecting(
      'an object with at least one unit, such as {"/logs": {"position": 5}}',
      t.Record(t.String(), Expecting('an object such as {"position": 5}', UnitOffset), { minProperties: 1, description: "By unit" }),
    ),
    memberId: MemberId("With `generation`, fences the commit: the member must hold the units"),
    generation: Optional(Whole("From the member's last assignment")),
    instanceId: InstanceId,
  },
  { $id: "GroupCommit", additionalProperties: false },
);

/** Returns a stream, topic or unit as the client names it. */
type ShowName = (name: string) => string;

/** `units` adds what a member needs to start reading, so that it does not have to fetch the offsets. */
export function assignmentDocument(assignment: MemberAssignment, show: ShowName): Document<typeof Assignment> {
  const { generation, revision, units, silentMemberCount } = assignment;
  return {
    generation,
    assignment: units.map(({ unit }) => show(unit)),
    revision,
    units: units.map(({ unit, streamId, position, skippedCount }) => ({ unit: show(unit), id: streamId, position, skipped: skippedCount })),
    ...(silentMemberCount === undefined ? {} : { silentMembers: silentMemberCount }),
  };
}

export function groupDocument(group: string, description: GroupDescription, show: ShowName): Document<typeof Group> {
  const { kind, state, generation, protocolType, members, units } = description;
  return {
    group,
    state,
    generation,
    ...(kind === "http" ? {} : { kind }),
    ...(protocolType === null ? {} : { protocolType }),
    members: members.map((member) => ({ ...member, subscription: member.subscription.map(show), assignment: member.assignment.map(show) })),
    units: units.map(({ nextOffset, ...unit }) => ({
      ...unit,
      unit: show(unit.unit),
      blockedBy: unit.blockedBy.map(show),
      nextSeq: nextOffset,
    })),
  };
}
