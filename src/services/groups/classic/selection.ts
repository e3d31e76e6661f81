/** Chooses the leader of a generation, and its protocol from those that the members offer. */
import type { ClassicMember, MemberProfile, Opaque } from "./protocol.ts";

type Offer = Pick<MemberProfile, "protocols">;

/** The names that every member offers, in the first member's order. */
export function commonProtocols(members: readonly Offer[]): string[] {
  const offered = members[0]?.protocols.map(({ name }) => name) ?? [];
  return offered.filter((name) => members.every(({ protocols }) => protocols.some((protocol) => protocol.name === name)));
}

/** Each member votes for the common protocol that it prefers. The first member breaks a tie. Null if there is no common one. */
export function selectProtocol(members: readonly Offer[]): string | null {
  const votes = new Map(commonProtocols(members).map((name) => [name, 0]));
  for (const { protocols } of members) {
    const preferred = protocols.find(({ name }) => votes.has(name))?.name;
    if (preferred !== undefined) votes.set(preferred, (votes.get(preferred) ?? 0) + 1);
  }
  const most = Math.max(...votes.values());
  return votes.keys().find((name) => votes.get(name) === most) ?? null;
}

export function metadataFor({ protocols }: Offer, protocolName: string | null): Opaque {
  return protocols.find(({ name }) => name === protocolName)?.metadata ?? "";
}

/**
 * A leader can assign only the topics that its token lets it see. So a member that subscribes to all `topicCount` topics of the group is
 * preferred, and among equals the previous leader.
 */
export function selectLeader(
  candidates: readonly ClassicMember[],
  previousId: string | null,
  topicCount: number,
): ClassicMember | undefined {
  const complete = candidates.filter(({ subscription }) => subscription.length >= topicCount);
  const preferred = complete.length > 0 ? complete : candidates;
  return preferred.find(({ memberId }) => memberId === previousId) ?? preferred[0];
}
