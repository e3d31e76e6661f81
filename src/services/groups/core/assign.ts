/** Shares units among members. Pure. Balance comes first, then reading within a zone, and then moving few units. */

export const ASSIGNORS = ["uniform", "range"] as const;

export type Assignor = (typeof ASSIGNORS)[number];

export interface Subscriber {
  readonly memberId: string;
  readonly instanceId?: string | null;
  readonly subscription: readonly string[];
  readonly zone?: string | undefined;
}

/** The stream ids of the units to assign, by the name of their stream or topic. */
export type UnitsByName = ReadonlyMap<string, readonly number[]>;

interface Share {
  readonly memberId: string;
  readonly zone: string | undefined;
  readonly units: Map<string, number[]>;
  count: number;
}

interface PlacedUnit {
  readonly streamId: number;
  readonly zone: string | undefined;
  /** Its subscribers, by member id. */
  readonly candidates: ReadonlyMap<string, Share>;
  /** The subscriber that had it in the previous assignment. */
  readonly before: Share | undefined;
  share: Share;
}

/** Returns the member of each unit that has a subscriber. `previous` has the same form. `zones` has the zones of the units' owners. */
export function assignUnits(
  members: readonly Subscriber[],
  units: UnitsByName,
  previous: ReadonlyMap<number, string>,
  zones: ReadonlyMap<number, string> = new Map(),
): Map<number, string> {
  const shares: Share[] = [];
  const subscribers = new Map<string, Map<string, Share>>();
  for (const { memberId, subscription, zone } of members.toSorted((left, right) => (left.memberId < right.memberId ? -1 : 1))) {
    const share: Share = { memberId, zone, units: new Map(), count: 0 };
    shares.push(share);
    for (const name of subscription) subscribers.set(name, (subscribers.get(name) ?? new Map<string, Share>()).set(memberId, share));
  }
  const emptiest = (name: string) => leastLoaded(subscribers.get(name)?.values() ?? []);

  const unowned: { name: string; streamId: number }[] = [];
  for (const [name, streamIds] of units) {
    for (const streamId of streamIds) {
      const share = subscribers.get(name)?.get(previous.get(streamId) ?? "");
      if (share === undefined) unowned.push({ name, streamId });
      else add(share, name, streamId);
    }
  }
  // Units with few candidates go first, so that the others can even out the result.
  unowned.sort((left, right) => (subscribers.get(left.name)?.size ?? 0) - (subscribers.get(right.name)?.size ?? 0));
  for (const { name, streamId } of unowned) {
    const share = emptiest(name);
    if (share !== null) add(share, name, streamId);
  }
  while (moveOne(shares, emptiest));
  if (zones.size === 0) return membersByUnit(shares);
  const placed = shares.flatMap((share) =>
    [...share.units].flatMap(([name, streamIds]) => {
      const candidates = subscribers.get(name) ?? new Map<string, Share>();
      return streamIds.map(
        (streamId): PlacedUnit => ({
          streamId,
          zone: zones.get(streamId),
          candidates,
          before: candidates.get(previous.get(streamId) ?? ""),
          share,
        }),
      );
    }),
  );
  while (localize(placed, shares));
  return new Map(placed.map(({ streamId, share }) => [streamId, share.memberId]));
}

/** Kafka's `range`. Of topics with the same subscribers and as many partitions, a member gets the same numbers, so that it can join them. */
export function assignRanges(members: readonly Subscriber[], units: UnitsByName): Map<number, string> {
  const sorted = members.toSorted((left, right) => ((left.instanceId ?? left.memberId) < (right.instanceId ?? right.memberId) ? -1 : 1));
  const pairs = sorted.flatMap(({ memberId, subscription }) => subscription.map((name) => ({ memberId, name })));
  const target = new Map<number, string>();
  for (const [name, subscribers] of Map.groupBy(pairs, (pair) => pair.name)) {
    const rest = [...(units.get(name) ?? [])];
    for (const [at, { memberId }] of subscribers.entries())
      for (const streamId of rest.splice(0, Math.ceil(rest.length / (subscribers.length - at)))) target.set(streamId, memberId);
  }
  return target;
}

/**
 * Moves units to members in their zone. A member that would then have too few gets another unit in exchange, one that is read across
 * zones anyway or stays within its zone. So members at most trade their counts. Returns false if nothing moved.
 */
function localize(units: readonly PlacedUnit[], shares: readonly Share[]): boolean {
  const sharesByZone = Map.groupBy(shares, ({ zone }) => zone);
  const isRemote = ({ zone, share }: PlacedUnit): boolean => zone === undefined || zone !== share.zone;
  // Units that are moving anyway go first.
  const remote = units.filter(isRemote).sort((left, right) => Number(left.share === left.before) - Number(right.share === right.before));
  const spares = new Map(shares.map((share) => [share, new Set<PlacedUnit>()]));
  for (const unit of remote) spares.get(unit.share)?.add(unit);
  const move = (unit: PlacedUnit, to: Share): void => {
    spares.get(unit.share)?.delete(unit);
    unit.share.count -= 1;
    unit.share = to;
    to.count += 1;
    if (isRemote(unit)) spares.get(to)?.add(unit);
  };
  const surplusNear = ({ zone, count, memberId }: Share): PlacedUnit | undefined => {
    const fuller = sharesByZone.get(zone)?.find((share) => share.count > count);
    return fuller && units.find(({ share, candidates }) => share === fuller && candidates.has(memberId));
  };
  let tried: PlacedUnit | undefined;
  for (const unit of remote) {
    const { zone, share: from, before, candidates } = unit;
    if (zone === undefined || !isRemote(unit)) continue;
    // If the last unit had to stay, so does another like it.
    if (tried?.share === from && tried.zone === zone && tried.candidates === candidates) continue;
    tried = unit;
    const spareOf = (share: Share): PlacedUnit | undefined =>
      spares
        .get(share)
        ?.values()
        .find((spare) => spare.candidates.has(from.memberId));
    const near = (sharesByZone.get(zone) ?? []).filter(({ memberId }) => candidates.has(memberId));
    if (before?.zone === zone) near.unshift(before);
    const direct = near.find((share) => share.count < from.count || spareOf(share) !== undefined);
    // Otherwise a member in the zone may take one more unit, in place of a fuller member elsewhere.
    const to = direct ?? near.find(({ count }) => count === from.count);
    if (to === undefined) continue;
    if (to.count >= from.count) {
      const giver = direct ?? shares.find((share) => share.count > to.count && spareOf(share) !== undefined);
      const replacement = giver === undefined ? surplusNear(from) : spareOf(giver);
      if (replacement === undefined) continue;
      move(replacement, from);
    }
    move(unit, to);
  }
  return !remote.every(isRemote);
}

/** Moves a unit from the fullest member that has at least two more than another subscriber of it. Returns false if there is none. */
function moveOne(shares: Share[], emptiest: (name: string) => Share | null): boolean {
  const lowestCount = leastLoaded(shares)?.count ?? 0;
  for (const from of shares.sort((left, right) => right.count - left.count)) {
    if (from.count - lowestCount < 2) return false;
    for (const [name, streamIds] of from.units) {
      const to = emptiest(name);
      const streamId = to !== null && from.count - to.count >= 2 ? streamIds.pop() : undefined;
      if (to === null || streamId === undefined) continue;
      if (streamIds.length === 0) from.units.delete(name);
      from.count -= 1;
      add(to, name, streamId);
      return true;
    }
  }
  return false;
}

function membersByUnit(shares: readonly Share[]): Map<number, string> {
  const target = new Map<number, string>();
  for (const { memberId, units } of shares) {
    for (const streamIds of units.values()) for (const streamId of streamIds) target.set(streamId, memberId);
  }
  return target;
}

function leastLoaded(shares: Iterable<Share>): Share | null {
  let least: Share | null = null;
  for (const share of shares) if (least === null || share.count < least.count) least = share;
  return least;
}

function add(share: Share, name: string, streamId: number): void {
  const streamIds = share.units.get(name);
  if (streamIds === undefined) share.units.set(name, [streamId]);
  else streamIds.push(streamId);
  share.count += 1;
}
