/** Describes a group for operators: its members, and how far it has come in each unit. */
import { liveEntry, sourceName } from "../../../metadata/live-entry.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { unitName, unitsOf } from "../../cluster/units.ts";
import type { Coordinator } from "../coordinator/coordinator.ts";
import type { DescribeOptions, GroupDescription, GroupSummary, UnitDescription } from "../core/group-service.ts";

/** If a stream takes longer to move to another node, the description reports its tail as unknown. */
const FOLLOW_MS_MAX = 2000;

/** The streams of a larger group are not opened. The metrics describe it every 15 s, and 100,000 open streams would fill a small node. */
export const OPENED_UNITS_MAX = 2048;

/** A lag in time may cost a read from the store, so only the units with the most unread records get one. */
const TIMED_UNITS_MAX = 256;

export interface DescribeDeps {
  readonly metadata: Pick<Metadata, "view" | "databaseNowMs">;
  readonly cluster: Pick<ClusterStreams, "knownTails" | "peekTails" | "timestampsAt">;
}

export function summarize({ kind, protocol, classic, membership }: Coordinator): GroupSummary {
  const { current } = classic;
  const others = Array.from(membership.members.values(), ({ stored }) => ({
    ...stored,
    clientHost: stored.kafka?.clientHost ?? "",
    protocols: [],
    assignment: "",
  }));
  const members = [...current.members, ...others];
  if (protocol === "classic") return { kind, protocol, ...current, members };
  const { state, generation } = membership;
  const protocolType = members.length === 0 && kind === "http" ? "" : "consumer";
  const protocolName = kind === "http" ? null : membership.assignor;
  return { kind, protocol, state, generation, protocolType, protocolName, leaderId: null, members };
}

/** Leaves out the streams and topics that `isShown` rejects. */
export async function describeGroup(
  { metadata, cluster }: DescribeDeps,
  coordinator: Coordinator,
  { stream, withTimes = false }: DescribeOptions,
  isShown: (name: string) => boolean,
): Promise<GroupDescription> {
  const { view } = metadata;
  const { membership, offsets } = coordinator;
  const { units, ...group } = await coordinator.respond(() => {
    const { state, generation, protocolType, members } = summarize(coordinator);
    const holders = new Map(members.flatMap(({ memberId, assigned }) => assigned.map((streamId) => [streamId, memberId] as const)));
    for (const [memberId, { stored }] of membership.members) for (const streamId of stored.revoked) holders.set(streamId, memberId);
    return {
      kind: coordinator.kindOfReaders,
      state,
      generation,
      protocolType: protocolType || null,
      members: members.map(({ memberId, instanceId, clientId, subscription, assigned }) => {
        const entries = assigned.flatMap((streamId) => liveEntry(view, streamId) ?? []);
        const assignment = entries.filter((entry) => isShown(sourceName(view, entry))).map((entry) => unitName(view, entry));
        return { memberId, instanceId, clientId, subscription: subscription.filter(isShown), assignment: assignment.sort() };
      }),
      units: coordinator
        .streamNames()
        .filter((name) => name === (stream ?? name) && isShown(name))
        .flatMap((name) =>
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
  const streamIds = units.flatMap(({ entry }) => (entry.segment?.seal ? [] : [entry.streamId]));
  // By default, Kafka's consumers read open transactions.
  const tailOptions = { isUncommitted: group.kind === "kafka", followMsMax: FOLLOW_MS_MAX };
  const isLarge = streamIds.length > OPENED_UNITS_MAX;
  const tails = await (isLarge ? cluster.peekTails(streamIds, tailOptions) : cluster.knownTails(streamIds, tailOptions));
  const described = units.map(({ entry, ...unit }): UnitDescription => {
    const nextOffset = entry.segment?.seal?.finalOffset ?? tails.get(entry.streamId) ?? null;
    const beyondTail = nextOffset === null ? 0 : (unit.position ?? 0) - nextOffset;
    const uncommitted = nextOffset === null ? null : Math.max(0, nextOffset - Math.max(entry.startOffset, unit.position ?? 0));
    // Without a commit, a Kafka consumer chooses where to begin, by default at the end. So, as in Kafka, the records are no lag.
    if (group.kind === "kafka" && unit.position === null && uncommitted !== null) {
      return { ...unit, nextOffset, lag: 0, recordsWithoutCommit: uncommitted };
    }
    return { ...unit, ...(beyondTail > 0 ? { beyondTail } : {}), nextOffset, lag: uncommitted };
  });
  if (!withTimes) return { ...group, units: described };

  const rows = described.map((unit, at) => ({
    unit,
    streamId: units[at]?.entry.streamId ?? 0,
    uncommitted: unit.recordsWithoutCommit ?? unit.lag,
  }));
  const behind = rows
    .filter(({ uncommitted }) => uncommitted !== null && uncommitted > 0)
    .sort((left, right) => (right.uncommitted ?? 0) - (left.uncommitted ?? 0))
    .slice(0, TIMED_UNITS_MAX);
  const timestamps = await cluster.timestampsAt(new Map(behind.map(({ streamId, unit }) => [streamId, unit.position ?? 0])));
  const nowMs = metadata.databaseNowMs();
  const timed = rows.map(({ unit, streamId, uncommitted }) => {
    const timestampMs = timestamps.get(streamId);
    if (timestampMs === undefined) return { ...unit, lagMs: uncommitted === 0 ? 0 : null };
    return { ...unit, lagMs: Math.max(0, Math.round(nowMs - timestampMs)) };
  });
  return { ...group, units: timed };
}
