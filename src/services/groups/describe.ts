/** Describes a group for operators: its members, and how far it has come in each unit. */
import type { View } from "../../metadata/state/view.ts";
import { liveEntry } from "../topics/live-entry.ts";
import type { Coordinator } from "./coordinator.ts";
import type { GroupDescription, GroupSummary, UnitDescription } from "./group-service.ts";
import { unitName, unitsOf } from "./units.ts";

/** Returns the durable tails of those of the streams whose owners respond, by stream id. */
export type FindTails = (streamIds: readonly number[]) => Promise<ReadonlyMap<number, number>>;

export function summarize({ kind, classic, membership }: Coordinator): GroupSummary {
  if (kind === "kafka") return { kind, ...classic.current };
  const members = Array.from(membership.members.values(), ({ stored }) => ({ ...stored, clientHost: "", protocols: [], assignment: "" }));
  const { state, generation } = membership;
  return { kind, state, generation, protocolType: members.length === 0 ? "" : "consumer", protocolName: null, leaderId: null, members };
}

export async function describeGroup(view: View, coordinator: Coordinator, findTails: FindTails): Promise<GroupDescription> {
  const { membership, offsets } = coordinator;
  const { units, ...group } = await coordinator.respond(() => {
    const { kind, state, generation, protocolType, members } = summarize(coordinator);
    const holders = new Map(members.flatMap(({ memberId, assigned }) => assigned.map((streamId) => [streamId, memberId] as const)));
    for (const [memberId, { stored }] of membership.members) for (const streamId of stored.revoked) holders.set(streamId, memberId);
    return {
      kind,
      state,
      generation,
      protocolType: protocolType || null,
      members: members.map(({ memberId, instanceId, clientId, subscription, assigned }) => {
        const entries = assigned.flatMap((streamId) => liveEntry(view, streamId) ?? []);
        return { memberId, instanceId, clientId, subscription, assignment: entries.map((entry) => unitName(view, entry)).sort() };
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
    const beyondTail = nextOffset === null ? 0 : (unit.position ?? 0) - nextOffset;
    return {
      ...unit,
      ...(beyondTail > 0 ? { beyondTail } : {}),
      nextOffset,
      lag: nextOffset === null ? null : Math.max(0, nextOffset - Math.max(entry.startOffset, unit.position ?? 0)),
    };
  });
  return { ...group, units: described };
}
