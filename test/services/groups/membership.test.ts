import { describe, expect, test } from "bun:test";
import { GROUP_MEMBERS_MAX } from "../../../src/domain/limits.ts";
import type { JoinRequest } from "../../../src/services/groups/core/group-service.ts";
import { heldBy, Membership } from "../../../src/services/groups/membership/membership.ts";
import { NO_MEMBERS, replaySides } from "../../../src/services/groups/membership/protocol-change.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const REQUEST: JoinRequest = {
  subscription: ["/t"],
  memberId: null,
  instanceId: null,
  clientId: "c",
  sessionTimeoutMs: 10_000,
  rebalanceTimeoutMs: 5000,
  isIncremental: false,
};

/** A group with the units 1 to 4. */
class Group {
  nowMs = 0;
  /** What a replay of the records gives. */
  durable = NO_MEMBERS;
  membership = new Membership({ generation: 0, members: [] }, 0);

  constructor() {
    this.setUnits([1, 2, 3, 4]);
  }

  setUnits(units: number[]) {
    this.membership.setUnits(new Map([["/t", units]]));
    this.wait(0);
  }

  join(id: string, changes: Partial<JoinRequest> = {}) {
    const member = this.membership.join({ ...REQUEST, memberId: this.membership.members.has(id) ? id : null, ...changes }, id, this.nowMs);
    this.wait(0);
    return member;
  }

  wait(ms: number) {
    this.nowMs += ms;
    this.membership.reconcile(this.nowMs);
    if (this.membership.takeChange()) this.durable = replaySides(this.durable, this.membership.changeRecord());
  }

  /** The member reports that it has given up everything that was revoked. */
  release(id: string, revisionsBehind = 0) {
    const member = this.membership.check({ memberId: id, instanceId: null, generation: null });
    this.membership.release(member, { revision: member.stored.revision - revisionsBehind, holding: member.stored.assigned, waitMs: 0 });
    this.wait(0);
  }

  /** Continues from the stored state, as a new coordinator does. */
  move(units = [1, 2, 3, 4]) {
    this.membership = new Membership(JSON.parse(JSON.stringify(this.durable.membership)), this.nowMs);
    this.setUnits(units);
  }

  get shares() {
    return Object.fromEntries([...this.membership.members].map(([id, { stored }]) => [id, stored.assigned.join("")]));
  }
}

describe("members that rejoin", () => {
  test("share the units once all have joined again, in a new generation", () => {
    const group = new Group();
    expect([group.join("a").stored.generation, group.shares]).toEqual([1, { a: "1234" }]);
    expect([group.join("b").isJoining, group.membership.state, group.shares]).toEqual([true, "PreparingRebalance", { a: "1234", b: "" }]);
    group.join("a");
    expect([group.membership.generation, group.membership.state, group.shares]).toEqual([2, "Stable", { a: "12", b: "34" }]);
  });

  test("lose the units of a name that they no longer subscribe to", () => {
    const group = new Group();
    group.join("a");
    group.join("a", { subscription: ["/other"] });
    expect(group.shares).toEqual({ a: "" });
  });

  test("are removed when the rebalance times out, even if their sessions are alive", () => {
    const group = new Group();
    group.join("a");
    group.join("b");
    expect(group.membership.dueAtMs).toBe(5000);
    group.wait(4999);
    expect(group.shares).toEqual({ a: "1234", b: "" });
    group.wait(1);
    expect(group.shares).toEqual({ b: "1234" });
  });

  test("must rejoin when the units change, but not when the coordinator moves", () => {
    const group = new Group();
    group.join("a");
    group.wait(9000);
    group.move();
    group.wait(9000);
    expect([group.membership.state, group.shares]).toEqual(["Stable", { a: "1234" }]);
    group.setUnits([1, 2, 3, 5]);
    expect(group.membership.state).toBe("PreparingRebalance");
  });

  test("hand their units to a member with the same instance id", () => {
    const group = new Group();
    group.join("a", { instanceId: "x" });
    group.join("b");
    group.join("a");
    group.join("z", { instanceId: "x" });
    group.join("b");
    expect(group.shares).toEqual({ z: "12", b: "34" });
  });
});

describe("incremental members", () => {
  const INCREMENTAL = { isIncremental: true };

  function withRevokedUnits() {
    const group = new Group();
    group.join("a", INCREMENTAL);
    group.join("b", INCREMENTAL);
    return group;
  }

  test("get a unit only once its holder has given it up, also after the coordinator has moved", () => {
    const group = withRevokedUnits();
    group.move();
    expect(group.shares).toEqual({ a: "12", b: "" });
    group.release("a", 1);
    expect(group.shares).toEqual({ a: "12", b: "" });
    group.release("a");
    expect(group.shares).toEqual({ a: "12", b: "34" });
  });

  test("are removed if they keep a revoked unit for too long", () => {
    const group = withRevokedUnits();
    group.wait(5000);
    expect(group.shares).toEqual({ b: "1234" });
  });
});

test("a full group rejects a new member, but lets its own join again", () => {
  const group = new Group();
  for (let at = 0; at < GROUP_MEMBERS_MAX; at++) group.membership.join(REQUEST, `m${at}`, 0);
  expect(() => group.join("new")).toThrow("limit of 1000 members");
  expect(group.join("m0").stored.memberId).toBe("m0");
});

test("whatever members of both kinds do, no unit has two holders, and all are assigned once they cooperate", () => {
  for (let seed = 1; seed <= 100; seed++) {
    const random = new SeededRandom(seed);
    const group = new Group();
    let units = [1, 2, 3, 4];
    const join = (id: string) => group.join(id, { isIncremental: id < "c" });
    const cooperate = (id: string) => (id < "c" ? group.release(id) : group.membership.state !== "Stable" && join(id));
    for (let step = 0; step < 60; step++) {
      const id = random.pick(["a", "b", "c", "d"]);
      const action = random.below(6);
      if (action === 0) group.wait(random.below(4000));
      else if (action === 1) group.move(units);
      else if (action === 2) {
        units = [1, 2, 3, 4, 5, 6].filter(() => random.fraction() < 0.7);
        group.setUnits(units);
      } else if (action === 3 || !group.membership.members.has(id)) join(id);
      else cooperate(id);
      const held = [...group.membership.members.values()].flatMap(({ stored }) => heldBy(stored));
      expect(new Set(held).size).toBe(held.length);
      expect(new Set(group.durable.membership.members)).toEqual(new Set(group.membership.stored.members));
    }
    join("a");
    for (let round = 0; round < 4; round++) for (const id of [...group.membership.members.keys()]) cooperate(id);
    expect([group.membership.state, [...Object.values(group.shares).join("")].sort().join("")]).toEqual(["Stable", units.join("")]);
  }
});

test("members exchange units after their owners have changed zones, and keep them while a zone is unknown", () => {
  let zones: (string | null)[] = ["west", "east"];
  const membership = new Membership({ generation: 0, members: [] }, 0, (streamId) => zones[streamId] ?? null);
  const request = {
    subscription: ["/t"],
    memberId: null,
    instanceId: null,
    clientId: "",
    sessionTimeoutMs: 60_000,
    rebalanceTimeoutMs: 60_000,
    isIncremental: true,
  };
  const members = ["east", "west"].map((zone) => membership.join({ ...request, zone }, zone, 0));
  const assignedAt = (nowMs: number): number[] => {
    membership.reconcile(nowMs);
    for (const member of members) membership.release(member, { revision: member.stored.revision, holding: [], waitMs: 0 });
    membership.reconcile(nowMs);
    return members.flatMap(({ stored }) => stored.assigned);
  };
  membership.setUnits(new Map([["/t", [0, 1]]]));
  expect(assignedAt(0)).toEqual([1, 0]);
  zones = [null, null];
  expect(assignedAt(membership.dueAtMs)).toEqual([1, 0]);
  zones = ["east", "west"];
  expect(assignedAt(membership.dueAtMs)).toEqual([0, 1]);
});
