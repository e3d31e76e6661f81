/**
 * A group whose members use both of Kafka's protocols, as during a rolling change of `group.protocol`.
 *
 * The members that were there first keep all partitions. Those of the other protocol are admitted and stored like any member, because
 * several clients give up if a join is rejected, but they *wait*: they get no partitions until the last of the first has gone.
 * `ClassicMembership.isWaiting` says which side waits.
 *
 * Invariant: a waiting member holds nothing. So no partition has a holder on each side, and a wait can end without a hand-over.
 */
import type { Clock } from "../../lib/clock.ts";
import { hasFeature } from "../../metadata/commands/features.ts";
import { enableFeature, type FeatureSource } from "../../metadata/log/enable-feature.ts";
import { type ClassicMembership, emptyClassicGroup, withoutMembers } from "./classic/membership.ts";
import type { ClassicGroup } from "./classic/protocol.ts";
import type { GroupProtocol } from "./group-service.ts";
import { type Membership, withChanges } from "./membership.ts";
import type { GroupRecord, StoredMembership } from "./record-format.ts";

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

/** That of the members that may hold partitions. In an empty group, that of the last member. */
export function activeProtocol({ membership, classic }: Sides): GroupProtocol {
  if (classic.protocolType !== "" && !classic.isWaiting) return "classic";
  return membership.isKafka ? "consumer" : "http";
}

/** Moves the members of both sides on, and returns the record to write, if any. */
export function reconcileSides(sides: Sides, nowMs: number): GroupRecord | null {
  const { membership, classic } = sides;
  classic.reconcile(nowMs);
  membership.reconcile(nowMs, classic.size > 0 && !classic.isWaiting);
  if (membership.members.size === 0) classic.endWait(nowMs);
  else if (classic.size === 0) classic.isWaiting = true;

  const memberChange = membership.takeChange() ? membership.changeRecord() : null;
  const classicChange = classic.takeChange();
  if (memberChange === null && classicChange === null) return null;
  if (isMixed(sides)) return { ...memberChange, ...classicChange, isMixed: true };
  const isClassic = activeProtocol(sides) === "classic";
  const hasOtherSideLeft = (isClassic ? memberChange : classicChange) !== null;
  if (hasOtherSideLeft) return recordOfSides(sides);
  return isClassic ? classicChange : memberChange;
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

export interface ProtocolChangeDeps {
  readonly clock: Clock;
  readonly metadata: FeatureSource;
}

/** Does nothing while an older node is live, which could not read the members of a mixed group. */
export async function enableMixedGroups({ clock, metadata }: ProtocolChangeDeps): Promise<void> {
  if (hasFeature(metadata.view, "mixedGroups")) await enableFeature(metadata, "mixedGroups", clock);
}
