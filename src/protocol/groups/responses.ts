/** The JSON documents that the routes under `/_groups` return. */
import type { Assignment, GroupDescription } from "../../groups/group-service.ts";

/** `units` adds what a member needs to start reading, so that it does not have to fetch the offsets. */
export function assignmentDocument({ generation, revision, units }: Assignment): object {
  return {
    generation,
    assignment: units.map(({ unit }) => unit),
    revision,
    units: units.map(({ unit, streamId, position, skippedCount }) => ({ unit, id: streamId, position, skipped: skippedCount })),
  };
}

export function joinDocument(assignment: Assignment): object {
  return { memberId: assignment.memberId, ...assignmentDocument(assignment), members: assignment.memberIds };
}

export function groupDocument(group: string, { state, generation, members, units }: GroupDescription): object {
  return {
    group,
    state,
    generation,
    ...(members.length === 0 ? {} : { protocolType: "consumer" }),
    members,
    units: units.map(({ nextOffset, ...unit }) => ({ ...unit, nextSeq: nextOffset })),
  };
}
