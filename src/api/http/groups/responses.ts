/** The JSON documents that the routes under `/_groups` return. */
import type { Assignment, GroupDescription } from "../../../services/groups/group-service.ts";

/** Returns a stream, topic or unit as the client names it. */
type ShowName = (name: string) => string;

/** `units` adds what a member needs to start reading, so that it does not have to fetch the offsets. */
export function assignmentDocument({ generation, revision, units }: Assignment, show: ShowName): object {
  return {
    generation,
    assignment: units.map(({ unit }) => show(unit)),
    revision,
    units: units.map(({ unit, streamId, position, skippedCount }) => ({ unit: show(unit), id: streamId, position, skipped: skippedCount })),
  };
}

export function joinDocument(assignment: Assignment, show: ShowName): object {
  return { memberId: assignment.memberId, ...assignmentDocument(assignment, show), members: assignment.memberIds };
}

export function groupDocument(group: string, description: GroupDescription, show: ShowName): object {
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
