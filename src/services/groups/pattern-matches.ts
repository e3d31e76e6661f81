/** Keeps a pattern's matches within the limits of its group. New streams appear without the member's doing, so they must not end it. */
import { GROUP_SUBSCRIPTION_BYTES_MAX, GROUP_UNITS_MAX } from "../../lib/limits.ts";
import type { View } from "../../metadata/state/view.ts";
import type { ConsumerHeartbeat } from "./group-service.ts";
import type { Membership } from "./membership.ts";

/** Returns the matches that fit. Those that the group already reads come first, and then the others in their order. */
export function fitMatches(view: View, membership: Membership, request: ConsumerHeartbeat, matches: readonly string[]): readonly string[] {
  const before = (membership.members.get(request.memberId) ?? membership.withInstanceId(request.instanceId))?.stored;
  const own = new Set(before?.subscription);
  if (matches.every((name) => own.has(name))) return matches;

  const unitCountOf = (name: string): number => view.topics.byName(name)?.active.length ?? 1;
  const names = request.names ?? before?.kafka?.names ?? [];
  const ofOthers = [...membership.members.values()].flatMap(({ stored }) => (stored === before ? [] : stored.subscription));
  const counted = new Set([...membership.subscribedNames(), ...names]);
  let unitsLeft = counted.values().reduce((left, name) => left - unitCountOf(name), GROUP_UNITS_MAX);
  let bytesLeft = [...ofOthers, ...names].reduce((left, name) => left - Buffer.byteLength(name), GROUP_SUBSCRIPTION_BYTES_MAX);
  const ranked = [
    ...matches.filter((name) => own.has(name)),
    ...matches.filter((name) => !own.has(name) && counted.has(name)),
    ...matches.filter((name) => !counted.has(name)),
  ];
  const fitting: string[] = [];
  for (const name of ranked) {
    const unitCount = counted.has(name) ? 0 : unitCountOf(name);
    const sizeBytes = Buffer.byteLength(name);
    if (unitCount > Math.max(0, unitsLeft) || sizeBytes > bytesLeft) continue;
    unitsLeft -= unitCount;
    bytesLeft -= sizeBytes;
    fitting.push(name);
  }
  if (fitting.length < matches.length) request.onMatchesLeftOut?.(matches.length - fitting.length);
  return fitting;
}
