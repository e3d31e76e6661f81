import { expect, test } from "bun:test";
import { KAFKA_GROUP_BYTES_MAX, KAFKA_GROUP_MEMBERS_MAX } from "../../../../src/domain/limits.ts";
import { isPicoError, type PicoError } from "../../../../src/lib/errors.ts";
import { ClassicMembership, emptyClassicGroup, withoutMembers } from "../../../../src/services/groups/classic/membership.ts";
import type { ClassicClaim, JoinResult, MemberProfile, SyncResult } from "../../../../src/services/groups/classic/protocol.ts";
import { selectProtocol } from "../../../../src/services/groups/classic/selection.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { joinRequest, REBALANCE_MS, SESSION_MS } from "./requests.ts";

/** Drives the state machine as a coordinator does, and keeps what it would have stored. */
class Group {
  nowMs = 0;
  durable = emptyClassicGroup(0);
  membership = new ClassicMembership(this.durable, 0);
  /** The last reply to each member: an error code, `generation N`, or its assignment. */
  readonly replies: Record<string, string> = {};
  readonly generations: Record<string, number> = {};

  get ids(): string[] {
    return this.membership.current.members.map(({ memberId }) => memberId);
  }

  /** Returns the error code, or `ok`. */
  run(request: () => void = () => {}): string {
    try {
      request();
    } catch (error) {
      if (isPicoError(error)) return error.code;
      throw error;
    }
    this.membership.reconcile(this.nowMs);
    const change = this.membership.takeChange();
    if (change !== null) this.durable = "classic" in change ? change.classic : withoutMembers(this.durable, change.classicLeft);
    return "ok";
  }

  #replyTo(id: string) {
    this.replies[id] = "waiting";
    return (outcome: JoinResult | SyncResult | PicoError) => {
      if (isPicoError(outcome)) this.replies[id] = outcome.code;
      else if ("assignment" in outcome) this.replies[id] = outcome.assignment;
      else if (outcome.kind === "joined") {
        this.replies[id] = `generation ${outcome.generation}`;
        this.generations[id] = outcome.generation;
      }
    };
  }

  #claim(id: string): ClassicClaim {
    return { memberId: id, instanceId: null, generation: this.generations[id] ?? 0 };
  }

  join(id: string, profile: Partial<MemberProfile> = {}): string {
    return this.run(() => this.membership.join(joinRequest(this.ids.includes(id) ? id : null, profile), id, this.nowMs, this.#replyTo(id)));
  }

  /** Each member's assignment is its id and the generation. */
  sync(id: string, padding = ""): string {
    const shares = new Map(this.ids.map((each) => [each, { assignment: `${each}@${this.generations[id]}${padding}`, assigned: [] }]));
    const request = { ...this.#claim(id), protocolType: null, protocolName: null, shares };
    return this.run(() => this.membership.sync(request, this.nowMs, this.#replyTo(id)));
  }

  heartbeat(id: string): string {
    return this.run(() => this.membership.heartbeat(this.#claim(id), this.nowMs));
  }

  leave(id: string): string {
    return this.run(() => this.membership.leave(this.#claim(id), this.nowMs));
  }

  /** Reconciles only when the membership says that something is due. The `alive` members send a heartbeat every second. */
  advance(byMs: number, alive: readonly string[] = []): void {
    for (const endMs = this.nowMs + byMs; this.nowMs < endMs; ) {
      this.nowMs = Math.min(endMs, this.nowMs + 1000);
      if (this.membership.dueAtMs <= this.nowMs) this.run();
      if (this.nowMs < endMs) for (const id of alive) this.heartbeat(id);
    }
  }

  move(): void {
    this.membership = new ClassicMembership(JSON.parse(JSON.stringify(this.durable)), this.nowMs);
    this.run();
  }
}

/** Generation 2, with the leader `a` and `b`. */
function joinedGroup(profileOfB: Partial<MemberProfile> = {}): Group {
  const group = new Group();
  group.join("a");
  group.join("b", profileOfB);
  group.join("a");
  return group;
}

function stableGroup(profileOfB: Partial<MemberProfile> = {}): Group {
  const group = joinedGroup(profileOfB);
  group.sync("b");
  group.sync("a");
  return group;
}

test("the first member does not wait", () => {
  const group = new Group();
  group.join("a");
  expect([group.replies, group.durable.generation]).toEqual([{ a: "generation 1" }, 1]);
});

test("a silent member is removed when its session ends", () => {
  const group = stableGroup();
  group.advance(SESSION_MS - 1, ["a"]);
  expect(group.heartbeat("a")).toBe("ok");
  group.advance(1);
  expect([group.heartbeat("a"), group.heartbeat("b")]).toEqual(["rebalance_in_progress", "unknown_member"]);
});

test("a member that only sends heartbeats is removed after the rebalance timeout, and a waiting one outlives its session", () => {
  const group = stableGroup();
  group.join("a");
  group.advance(REBALANCE_MS - 1, ["b"]);
  expect(group.replies.a).toBe("waiting");
  group.advance(1);
  expect([group.replies.a, group.ids]).toEqual(["generation 3", ["a"]]);
});

test("a leader that never assigns is removed, and its waiting followers join again", () => {
  const group = joinedGroup();
  group.sync("b");
  group.advance(REBALANCE_MS, ["a"]);
  expect([group.replies.b, group.ids]).toEqual(["rebalance_in_progress", ["b"]]);
  group.join("b");
  expect(group.durable).toMatchObject({ generation: 3, leaderId: "b" });
});

test("a follower that never asks for its assignment is removed", () => {
  const group = joinedGroup();
  group.sync("a");
  group.advance(REBALANCE_MS, ["a", "b"]);
  expect(group.ids).toEqual(["a"]);
});

test("a follower whose metadata has changed starts the second round of a cooperative rebalance", () => {
  const group = stableGroup();
  group.join("b", { protocols: [{ name: "range", metadata: "AQ==" }] });
  expect([group.replies.b, group.heartbeat("a")]).toEqual(["waiting", "rebalance_in_progress"]);
});

test("an absent static member stays through a rebalance, and gets its share when it returns", () => {
  const profile = { instanceId: "pod", sessionTimeoutMs: 3 * REBALANCE_MS };
  const group = stableGroup(profile);
  group.join("a");
  group.advance(REBALANCE_MS);
  group.sync("a");
  group.join("b2", profile);
  group.sync("b2");
  expect([group.replies.b2, group.heartbeat("a"), group.ids]).toEqual(["b@3", "ok", ["a", "b2"]]);
});

test("a static member that returns with another subscription causes a rebalance, and fences a waiting predecessor", () => {
  const group = stableGroup({ instanceId: "pod" });
  group.join("b2", { instanceId: "pod", subscription: ["/other"] });
  expect(group.heartbeat("a")).toBe("rebalance_in_progress");
  group.join("b3", { instanceId: "pod" });
  expect(group.replies).toMatchObject({ b2: "fenced", b3: "waiting" });
});

test("an id that was handed out delays no rebalance, and expires with the session timeout", () => {
  const group = new Group();
  const join = (memberId: string | null, newId = "") =>
    group.run(() => group.membership.join({ ...joinRequest(memberId), needsIdFirst: true }, newId, group.nowMs, () => {}));
  for (const id of ["early", "late"]) join(null, id);
  expect([join("early"), group.membership.state]).toEqual(["ok", "CompletingRebalance"]);
  group.advance(SESSION_MS);
  expect(join("late")).toBe("unknown_member");
});

test("a stable group survives a move without a rebalance, and its sessions start again", () => {
  const group = stableGroup();
  group.advance(SESSION_MS - 1);
  group.move();
  group.advance(SESSION_MS - 1);
  group.join("b");
  group.sync("b");
  expect([group.heartbeat("a"), group.replies.b]).toEqual(["ok", "b@2"]);
});

test("a member that has left stays out after a move, and the rebalance goes on", () => {
  const group = stableGroup();
  group.leave("b");
  group.move();
  expect([group.heartbeat("a"), group.heartbeat("b")]).toEqual(["rebalance_in_progress", "unknown_member"]);
});

test("the protocol with the most votes among the common ones is selected", () => {
  const select = (...offers: string[]) =>
    selectProtocol(offers.map((offer) => ({ protocols: [...offer].map((name) => ({ name, metadata: "" })) })));
  expect([select("ab", "ba", "ba"), select("ab", "ba"), select("ab", "ab", "cb"), select("a", "b")]).toEqual(["b", "a", "b", null]);
});

test("the limits reject a member or an assignment, and leave the group as it was", () => {
  const group = joinedGroup();
  expect(group.sync("a", "x".repeat(KAFKA_GROUP_BYTES_MAX / 2))).toBe("capacity_exceeded");
  expect(group.sync("a")).toBe("ok");
  const member = { ...joinRequest(null).profile, assignment: "", assigned: [] };
  group.durable = {
    ...group.durable,
    members: Array.from({ length: KAFKA_GROUP_MEMBERS_MAX }, (_, at) => ({ ...member, memberId: `${at}` })),
  };
  group.move();
  expect([group.join("extra"), group.join("7"), group.membership.state]).toEqual(["capacity_exceeded", "ok", "Stable"]);
});

test.each([1, 2, 3])("seed %d: whatever members and moves do, only what is stored is shown, and the group settles", (seed) => {
  const random = new SeededRandom(seed);
  const pick = random.pick.bind(random);
  const group = new Group();
  for (let step = 0; step < 1000; step++) {
    const id = pick([...group.ids, `m${step}`]);
    const generation = group.membership.generation;
    const rejoinAll = () => group.ids.map((each) => group.join(each));
    const syncAll = () => group.ids.map((each) => group.sync(each));
    const joinStatic = () => group.join(`m${step}`, { instanceId: pick(["x", "y"]) });
    const others = [() => group.leave(id), () => group.move(), () => group.advance(pick([1000, 30_000, REBALANCE_MS]), [id])];
    pick([() => group.join(id), () => group.sync(id), rejoinAll, syncAll, joinStatic, ...others])();
    const { durable, membership } = group;
    expect(durable.generation).toBeGreaterThanOrEqual(Math.max(generation, ...Object.values(group.generations)));
    expect(durable.state).toBe(membership.state);
    if (membership.state !== "PreparingRebalance") expect(durable.members).toEqual(membership.current.members);
  }
  group.move();
  group.advance(SESSION_MS);
  expect([group.ids, group.durable.state]).toEqual([[], "Empty"]);
});
