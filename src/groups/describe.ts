/** Describes a group for operators: its members, and how far it has come in each unit. */
import type { View } from "../metadata/state/view.ts";
import type { Coordinator } from "./coordinator.ts";
import type { GroupDescription, UnitDescription } from "./group-service.ts";
import { heldBy } from "./membership.ts";
import { unitName, unitsOf } from "./units.ts";

/** Returns the durable tails of those of the streams whose owners respond, by stream id. */
export type FindTails = (streamIds: readonly number[]) => Promise<ReadonlyMap<number, number>>;

export async function describeGroup(view: View, coordinator: Coordinator, findTails: FindTails): Promise<GroupDescription> {
  const { membership, offsets } = coordinator;
  const { units, ...group } = await coordinator.respond(() => {
    const stored = Array.from(membership.members.values(), (member) => member.stored);
    const holders = new Map(stored.flatMap((member) => heldBy(member).map((streamId) => [streamId, member.memberId] as const)));
    return {
      state: membership.state,
      generation: membership.generation,
      members: Array.from(membership.members.values(), (member) => {
        const { memberId, instanceId, clientId, subscription } = member.stored;
        return { memberId, instanceId, clientId, subscription, assignment: coordinator.assignmentOf(member).units.map(({ unit }) => unit) };
      }),
      units: coordinator.streamNames().flatMap((name) =>
        unitsOf(view, name, offsets.byStreamId).map(({ entry, blockedBy }) => ({
          entry,
          unit: unitName(view, entry),
          memberId: holders.get(entry.streamId) ?? null,
          position: offsets.byStreamId.get(entry.streamId)?.position ?? null,
          blockedBy: blockedBy.map((parent) => unitName(view, parent)),
        })),
      ),
    };
  });
  const tails = await findTails(units.flatMap(({ entry }) => (entry.segment?.seal ? [] : [entry.streamId])));
  const described = units.map(({ entry, ...unit }): UnitDescription => {
    const nextOffset = entry.segment?.seal?.finalOffset ?? tails.get(entry.streamId) ?? null;
    return {
      ...unit,
      nextOffset,
      lag: nextOffset === null ? null : Math.max(0, nextOffset - Math.max(entry.startOffset, unit.position ?? 0)),
    };
  });
  return { ...group, units: described };
}
