/**
 * A group whose members use both of Kafka's protocols, as during a rolling change of `group.protocol`.
 *
 * Each topic belongs to one side. The members that were there first keep theirs. The *newcomers*, of the other protocol, are admitted and
 * stored like any member, because several clients give up if a join is rejected, but they *wait* for those topics. They get the ones
 * that the first side neither subscribes to nor holds, because a consumer that starts at the tail would otherwise skip records.
 * `ClassicMembership.division` says which side waits, and which topics it has.
 *
 * Invariant: a member holds only partitions of its side's topics, and a topic changes sides only when no member of its side subscribes
 * to it or holds any of it. So no partition has a holder on each side, and no hand-over is needed.
 */
import { liveEntry, sourceName } from "../../../metadata/live-entry.ts";
import type { View } from "../../../metadata/state/view.ts";
import { type Division, isClassicTopic, ONLY_CLASSIC, ONLY_CONSUMER } from "../classic/division.ts";
import { type ClassicMembership, emptyClassicGroup, withoutMembers } from "../classic/membership.ts";
import type { ClassicGroup } from "../classic/protocol.ts";
import type { GroupProtocol } from "../core/group-service.ts";
import type { GroupRecord, StoredMembership } from "../core/record-format.ts";
import { heldBy, type Membership, withChanges } from "./membership.ts";

interface Sides {
  readonly membership: Membership;
  readonly classic: ClassicMembership;
}

export interface StoredSides {
  readonly membership: StoredMembership;
  readonly classic: ClassicGroup;
}

export const NO_MEMBERS: StoredSides = { membership: { generation: 0, members: [] }, classic: emptyClassicGroup(0) };

export function isMixed({ membership, classic }: Sides): boolean {
  return membership.members.size > 0 && classic.size > 0;
}

/** The streams and topics that the current members of either side subscribe to. */
export function namesOfMembers({ membership, classic }: Sides): ReadonlySet<string> {
  return classic.size === 0 ? membership.subscribedNames() : classic.subscribedNames().union(membership.subscribedNames());
}

/** That of the members that were there first. In an empty group, that of the last member. */
export function activeProtocol({ membership, classic }: Sides): GroupProtocol {
  if (classic.protocolType !== "" && !classic.division.isWaiting) return "classic";
  return membership.isKafka ? "consumer" : "http";
}

/** Moves the members of both sides on, and returns the record to write, if any. */
export function reconcileSides(sides: Sides, view: View, nowMs: number): GroupRecord | null {
  const { membership, classic } = sides;
  classic.reconcile(nowMs);
  if (isMixed(sides)) membership.removeExpired(nowMs);
  const division = isMixed(sides) ? divideTopics(sides, view) : null;
  membership.reconcile(nowMs, division && ((name) => isClassicTopic(division, name)));
  classic.divide(division ?? (membership.members.size === 0 ? ONLY_CLASSIC : ONLY_CONSUMER), nowMs);

  const memberChange = membership.takeChange() ? membership.changeRecord() : null;
  const classicChange = classic.takeChange();
  if (memberChange === null && classicChange === null) return null;
  if (isMixed(sides)) return { ...memberChange, ...classicChange, isMixed: true };
  const isClassic = activeProtocol(sides) === "classic";
  const hasOtherSideLeft = (isClassic ? memberChange : classicChange) !== null;
  if (hasOtherSideLeft) return recordOfSides(sides);
  return isClassic ? classicChange : memberChange;
}

function divideTopics({ membership, classic }: Sides, view: View): Division {
  const namesOf = (streamIds: readonly number[]): Set<string> =>
    new Set(streamIds.flatMap((streamId) => liveEntry(view, streamId) ?? []).map((entry) => sourceName(view, entry)));
  const heldByClassic = classic.current.members.flatMap(({ assigned }) => assigned);
  const heldByConsumers = [...membership.members.values()].flatMap(({ stored }) => heldBy(stored));
  const ofClassic = classic.subscribedNames().union(namesOf(heldByClassic));
  const ofConsumers = membership.subscribedNames().union(namesOf(heldByConsumers));

  const { isWaiting, newcomerTopics } = classic.division;
  const ofFirst = isWaiting ? ofConsumers : ofClassic;
  const ofNewcomers = isWaiting ? ofClassic : ofConsumers;
  return { isWaiting, newcomerTopics: ofNewcomers.difference(ofFirst.difference(newcomerTopics)) };
}

/** A record that replaces all members. */
export function recordOfSides(sides: Sides): GroupRecord {
  const { membership, classic } = sides;
  if (isMixed(sides)) return { membership: membership.stored, classic: classic.stored, isMixed: true };
  return activeProtocol(sides) === "classic" ? { classic: classic.stored } : { membership: membership.stored };
}

export function replaySides(before: StoredSides, record: GroupRecord): StoredSides {
  const replacesBoth = record.isMixed !== true && (record.membership ?? record.classic) !== undefined;
  const base = replacesBoth ? NO_MEMBERS : before;
  const { membership = base.membership, classic = base.classic, memberChanges, classicLeft } = record;
  return {
    membership: memberChanges === undefined ? membership : withChanges(membership, memberChanges),
    classic: classicLeft === undefined ? classic : withoutMembers(classic, classicLeft),
  };
}
