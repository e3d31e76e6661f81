/**
 * Keeps a pattern's matches within the limits of its group. Streams appear and topics grow without a member's doing, so that must not end
 * the member or keep another out. Matches get the room that explicit names leave, and give way at the next heartbeat if it shrinks.
 */
import { GROUP_SUBSCRIPTION_BYTES_MAX, GROUP_UNITS_MAX } from "../../../domain/limits.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Coordinator } from "../coordinator/coordinator.ts";
import type { StoredMember } from "../core/record-format.ts";
import { explicitNames, type Membership } from "../membership/membership.ts";

export interface PatternRequest {
  /** The member as it was before this heartbeat, or the one that it replaces. */
  readonly before: StoredMember | undefined;
  readonly names: readonly string[];
  /** Undefined if the member has no pattern. */
  readonly key: string | undefined;
  /** The most needed first. */
  readonly matches: readonly string[];
}

/** Returns the matches that fit, sorted. Those that the group reads come first, then those in which it has offsets, then the others. */
export function fitMatches(
  view: View,
  { membership, offsets }: Pick<Coordinator, "membership" | "offsets">,
  request: PatternRequest,
): string[] {
  if (request.matches.length === 0) return [];
  const unitCountOf = (name: string): number => view.topics.byName(name)?.active.length ?? 1;
  const { named, taken, takenBytes } = roomTaken(membership, request);
  let unitsLeft = taken.values().reduce((left, name) => left - unitCountOf(name), GROUP_UNITS_MAX);
  let bytesLeft = GROUP_SUBSCRIPTION_BYTES_MAX - takenBytes;
  const fitting: string[] = [];
  const add = (name: string): void => {
    const unitCount = taken.has(name) ? 0 : unitCountOf(name);
    const sizeBytes = Buffer.byteLength(name);
    if (unitCount > Math.max(0, unitsLeft) || sizeBytes > bytesLeft) return;
    unitsLeft -= unitCount;
    bytesLeft -= sizeBytes;
    fitting.push(name);
  };

  const read = membership.latestNames();
  for (const name of request.matches) if (read.has(name)) add(name);

  const hasOffsets = (name: string): boolean => {
    const streamIds = view.topics.byName(name)?.active ?? [view.streamByName(name)?.streamId ?? -1];
    return streamIds.some((streamId) => offsets.stored.has(streamId));
  };
  const unread = request.matches.filter((name) => !read.has(name) && (unitsLeft > 0 || taken.has(name)));
  const { committed = [], fresh = [] } = Object.groupBy(unread, (name) => (hasOffsets(name) ? "committed" : "fresh"));
  for (const name of [...committed, ...fresh]) add(name);

  // Matches that another pattern has too cost nothing, but both must give them up if the group is over its limit.
  const givenUp = new Set<string>();
  for (const name of fitting.toReversed()) {
    if (unitsLeft >= 0) break;
    if (named.has(name)) continue;
    givenUp.add(name);
    unitsLeft += unitCountOf(name);
  }
  return fitting.filter((name) => !givenUp.has(name)).sort();
}

/** What the group has besides one member's matches. */
interface RoomTaken {
  /** The explicit names of all members. */
  readonly named: ReadonlySet<string>;
  /** Those, and the matches that the member does not share. */
  readonly taken: ReadonlySet<string>;
  readonly takenBytes: number;
}

function roomTaken(membership: Membership, { before, names, key }: PatternRequest): RoomTaken {
  const named = new Set(names);
  const lists = [names];
  const otherKeys = new Set<string>();
  for (const { stored } of membership.members.values()) {
    if (stored === before) continue;
    for (const name of explicitNames(stored)) named.add(name);
    const { matchesKey } = stored;
    lists.push(matchesKey === undefined ? stored.subscription : explicitNames(stored));
    if (matchesKey !== undefined && matchesKey !== key) otherKeys.add(matchesKey);
  }
  for (const otherKey of otherKeys) lists.push(membership.matches.get(otherKey) ?? []);
  const all = lists.flat();
  return { named, taken: new Set(all), takenBytes: all.reduce((sum, name) => sum + Buffer.byteLength(name), 0) };
}
