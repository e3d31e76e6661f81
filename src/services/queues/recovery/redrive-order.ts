/** Decides in which order the members of a family are redriven. Pure. */
import type { Member } from "./family-walk.ts";

/**
 * Returns the members in groups, whose jobs can be redriven concurrently. A job comes after its descendants. In an ordered queue it also
 * comes after the jobs of its key that have died before it, as in the redrive of a whole queue.
 *
 * `members` must list each job after its descendants.
 */
export function toRedriveOrder(members: readonly Member[], orderedQueues: ReadonlySet<string>): Member[][] {
  const waitingCounts = new Map(members.map((member) => [member, 0]));
  const followers = new Map<Member, Member[]>(members.map((member) => [member, []]));
  const putAfter = (earlier: Member | undefined, later: Member): void => {
    const ofEarlier = earlier === undefined ? undefined : followers.get(earlier);
    if (ofEarlier === undefined) return;
    ofEarlier.push(later);
    waitingCounts.set(later, (waitingCounts.get(later) ?? 0) + 1);
  };
  for (const member of members) for (const child of member.children) putAfter(child, member);
  const ordered = members.filter(({ queue, death, keyHash }) => death !== null && keyHash !== null && orderedQueues.has(queue));
  for (const ofKey of Map.groupBy(ordered, ({ queue, keyHash }) => `${keyHash} ${queue}`).values()) {
    ofKey.sort((left, right) => (left.death?.atMs ?? 0) - (right.death?.atMs ?? 0) || left.offset - right.offset);
    for (const [at, member] of ofKey.entries()) putAfter(ofKey[at - 1], member);
  }

  const groups: Member[][] = [];
  let group = members.filter((member) => waitingCounts.get(member) === 0);
  while (waitingCounts.size > 0) {
    // If the two rules contradict each other, the descendant goes first.
    if (group.length === 0) group = [...waitingCounts.keys().take(1)];
    groups.push(group);
    for (const member of group) waitingCounts.delete(member);
    group = group
      .flatMap((member) => followers.get(member) ?? [])
      .filter((follower) => {
        const count = waitingCounts.get(follower);
        if (count !== undefined) waitingCounts.set(follower, count - 1);
        return count === 1;
      });
  }
  return groups;
}
