/** Shares units among members. Pure. The result is balanced, and moves as few units as that allows. */

export interface Subscriber {
  readonly memberId: string;
  readonly subscription: readonly string[];
}

/** The stream ids of the units to assign, by the name of their stream or topic. */
export type UnitsByName = ReadonlyMap<string, readonly number[]>;

interface Share {
  readonly memberId: string;
  readonly units: Map<string, number[]>;
  count: number;
}

/** Returns the member of each unit that has a subscriber. `previous` has the same form. */
export function assignUnits(
  members: readonly Subscriber[],
  units: UnitsByName,
  previous: ReadonlyMap<number, string>,
): Map<number, string> {
  const shares: Share[] = [];
  const subscribers = new Map<string, Map<string, Share>>();
  for (const { memberId, subscription } of members.toSorted((left, right) => (left.memberId < right.memberId ? -1 : 1))) {
    const share: Share = { memberId, units: new Map(), count: 0 };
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
  return new Map(shares.flatMap(({ memberId, units }) => [...units.values()].flat().map((streamId) => [streamId, memberId] as const)));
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
