/** Variants of the coordinator of a consumer group. */

import type { View } from "../../../src/metadata/state/view.ts";
import { Coordinator } from "../../../src/services/groups/coordinator/coordinator.ts";
import { Membership } from "../../../src/services/groups/membership/membership.ts";
import { patchMethod } from "./patch-method.ts";

/** The child of a merge waits only for its first parent. The other parent is hidden while the units are worked out. */
export function assignAfterOneParent(): () => void {
  return patchMethod(
    Coordinator.prototype,
    "refreshUnits",
    (refreshUnits) =>
      function (this: Coordinator) {
        const { topics } = (this as unknown as { readonly deps: { readonly view: View } }).deps.view;
        const restore = patchMethod(
          topics,
          "segmentsOf",
          (segmentsOf) => (topicId) =>
            Array.from(segmentsOf.call(topics, topicId), (entry) => ({
              ...entry,
              segment: { ...entry.segment, parents: entry.segment.parents.slice(0, 1) },
            })),
        );
        refreshUnits.call(this);
        restore();
      },
  );
}

/** A commit that passes the checks is acknowledged as soon as its write has started. */
export function acknowledgeCommitEarly(): () => void {
  return patchMethod(
    Coordinator.prototype,
    "commit",
    (commit) =>
      function (this: Coordinator, commits, claim) {
        const tailBefore = this.log.tail;
        const durable = commit.call(this, commits, claim);
        if (this.log.tail === tailBefore) return durable;
        durable.catch(() => {});
        return Promise.resolve();
      },
  );
}

/** A new coordinator knows the members, but not which units they hold. */
export function forgetAssignment(): () => void {
  return patchMethod(Coordinator, "load", (load) => async (deps, streamName) => {
    const coordinator = await load(deps, streamName);
    const { generation, members } = coordinator.membership.stored;
    const stored = { generation, members: members.map((member) => ({ ...member, assigned: [], revoked: [] })) };
    return Object.assign(coordinator, { membership: new Membership(stored, deps.clock.monotonicMs()) });
  });
}

/** A unit is free as soon as its member has been told to give it up. */
export function freeRevokedUnits(): () => void {
  return patchMethod(
    Membership.prototype,
    "update",
    (update) =>
      function (this: Membership, member, change) {
        update.call(this, member, { ...change, revoked: [] });
      },
  );
}
