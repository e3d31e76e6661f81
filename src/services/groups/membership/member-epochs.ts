/**
 * The rules that Kafka's consumer protocol (KIP-848) adds to those for an incremental member. The member's epoch is its revision.
 *
 * A client reports its partitions only when they change, so it would never give up one that was granted and revoked between two of its
 * heartbeats. Its units therefore change only in its own heartbeat, and only once it has received the previous change.
 *
 * As in Kafka, a change either revokes or grants. @platformatic/kafka skips records of a partition that it gets while it gives up another.
 */
import { PicoError } from "../../../lib/errors.ts";
import { unknownMember } from "../classic/admission.ts";
import type { ClassicClaim, Leaver } from "../classic/protocol.ts";
import type { StoredOffset } from "../core/record-format.ts";
import { heldBy, type Member, type Membership } from "./membership.ts";

export const JOIN_EPOCH = 0;
/** A static member leaves with this epoch if it means to come back. Any other member leaves with -1. */
export const AWAY_EPOCH = -2;
/** The `what` of an `illegal_generation` error for a commit. */
export const STALE_EPOCH = "member epoch";

/** An empty member id stands for the member that has the instance id. */
export function identify(membership: Membership, { memberId, instanceId }: Leaver): Member {
  const member = instanceId === null ? membership.members.get(memberId) : membership.withInstanceId(instanceId);
  if (member?.stored.kafka === undefined) throw unknownMember(memberId);
  if (memberId === "" || memberId === member.stored.memberId) return member;
  throw new PicoError("fenced", `another member has taken over the instance id ${JSON.stringify(instanceId)}`);
}

/** The previous epoch is accepted too, because the response with the current one may have been lost. */
export function checkEpoch({ stored: { revision, previousRevision } }: Member, epoch: number): void {
  if (revision !== AWAY_EPOCH && (epoch === revision || epoch === previousRevision)) return;
  throw new PicoError(
    "illegal_generation",
    `epoch ${epoch} is not the member's, which is ${revision}; give up all partitions and join again`,
  );
}

/** A commit may cross a heartbeat, so an earlier epoch is accepted for the partitions that the member has held ever since (KIP-1251). */
export function checkCommit(membership: Membership, { memberId, generation }: ClassicClaim, offsets: readonly StoredOffset[]): void {
  if (generation < 0 && membership.members.size === 0) return;
  const { revision, heldSince = {} } = identify(membership, { memberId, instanceId: null }).stored;
  if (generation === revision) return;
  if (generation < revision && offsets.every(([streamId]) => (heldSince[streamId] ?? revision) <= generation)) return;
  throw new PicoError("illegal_generation", `epoch ${generation} is not the member's, which is ${revision}`, { what: STALE_EPOCH });
}

/**
 * Takes a member that knows its current epoch one step towards its target. `report` has the units that it holds, or is null if the
 * heartbeat does not say. Returns whether the member has a new epoch.
 */
export function advance(
  membership: Membership,
  member: Member,
  report: ReadonlySet<number> | null,
  exists: (streamId: number) => boolean,
  nowMs: number,
): boolean {
  const { stored } = member;
  if (report !== null) member.unconfirmed = (member.unconfirmed ?? new Set(stored.assigned)).difference(report);
  const mayHold = (streamId: number): boolean => exists(streamId) && (report?.has(streamId) ?? true);
  if (stored.revoked.some(mayHold)) return false;

  const { unconfirmed = new Set<number>() } = member;
  const isUnconfirmed = (streamId: number): boolean => unconfirmed.has(streamId) && exists(streamId);
  const granted = new Set(membership.grantsOf(member));
  const lost = stored.assigned.filter((streamId) => !granted.has(streamId));
  // A report omits a unit that the member is still starting to read. If that unit were revoked now, it would seem to be given up.
  const mustWait =
    nowMs < member.handOverSinceMs + stored.sessionTimeoutMs && lost.some((id) => isUnconfirmed(id) && membership.isWanted(id));
  const kept = stored.assigned.filter((streamId) => mustWait || granted.has(streamId));
  const assigned = lost.length > 0 ? kept : [...granted];
  if (stored.revoked.length === 0 && assigned.join() === stored.assigned.join()) return false;

  const revoked = mustWait ? [] : lost.filter((streamId) => mayHold(streamId) || isUnconfirmed(streamId));
  // Epochs come from one counter, so a member that is removed and joins again never has the same epoch twice.
  const revision = ++membership.generation;
  const before = new Set(stored.assigned);
  const sinceOf = (streamId: number): number => (before.has(streamId) ? stored.heldSince?.[streamId] : undefined) ?? revision;
  const heldSince = Object.fromEntries(heldBy({ assigned, revoked }).map((streamId) => [streamId, sinceOf(streamId)]));
  membership.update(member, { assigned, revoked, revision, previousRevision: stored.revision, heldSince });
  awaitConfirmation(member, new Set(assigned).difference(before.difference(unconfirmed)), nowMs);
  return true;
}

/** Notes the units that the member is about to start reading. After a repeated join, that is all of them. */
export function awaitConfirmation(member: Member, streamIds: Iterable<number>, nowMs: number): void {
  member.unconfirmed = new Set(streamIds);
  member.handOverSinceMs = nowMs;
}
