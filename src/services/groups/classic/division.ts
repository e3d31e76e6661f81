/** Says which topics the classic members may read beside members of Kafka's consumer protocol (`protocol-change.ts`). */
import { type ClassicSync, type MemberProfile, type MemberShare, NO_PARTITIONS } from "./protocol.ts";

export interface Division {
  /** Whether the classic members are the newcomers. */
  readonly isWaiting: boolean;
  /** The newcomers' streams and topics. All others belong to the side that was there first. */
  readonly newcomerTopics: ReadonlySet<string>;
}

export const ONLY_CLASSIC: Division = { isWaiting: false, newcomerTopics: new Set() };
export const ONLY_CONSUMER: Division = { isWaiting: true, newcomerTopics: new Set() };

const EMPTY_SHARE: MemberShare = { assignment: NO_PARTITIONS, assigned: [] };

export function isClassicTopic({ isWaiting, newcomerTopics }: Division, name: string): boolean {
  return isWaiting ? newcomerTopics.has(name) : !newcomerTopics.has(name);
}

export function isSameDivision(left: Division, right: Division): boolean {
  return left.isWaiting === right.isWaiting && left.newcomerTopics.symmetricDifference(right.newcomerTopics).size === 0;
}

/** Takes the other side's topics out of what the leader has assigned to a member. */
export function allowedShare(division: Division, member: MemberProfile, share: MemberShare, narrow: ClassicSync["narrow"]): MemberShare {
  if (isSameDivision(division, ONLY_CLASSIC)) return share;
  const mayRead = (name: string): boolean => isClassicTopic(division, name);
  const narrowed = narrow?.(share, mayRead) ?? null;
  if (narrowed !== null) return narrowed;
  return member.subscription.length > 0 && member.subscription.every(mayRead) ? share : EMPTY_SHARE;
}
