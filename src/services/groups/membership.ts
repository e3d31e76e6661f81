/**
 * A group's members and the units that they hold. A state machine without I/O: every call brings the monotonic time.
 *
 * `assignUnits` says where each unit should be, and `reconcile` moves towards that. There are two kinds of member:
 * - A *rejoining* member changes units only in a rebalance, which completes when all such members have joined again.
 * - An *incremental* member is told of changes in its heartbeats, and reports there which units it has given up.
 *
 * Invariant: no two members hold the same unit. A member holds a unit until it gives it up, leaves or times out.
 */
import { PicoError } from "../../lib/errors.ts";
import { GROUP_MEMBERS_MAX, GROUP_SUBSCRIPTION_BYTES_MAX } from "../../lib/limits.ts";
import { assignUnits, type UnitsByName } from "./assign.ts";
import { unknownMember } from "./classic/admission.ts";
import type { GroupState, HeldUnits, JoinRequest, MemberClaim } from "./group-service.ts";
import type { StoredMember, StoredMembership } from "./record-format.ts";

/** How often the units' zones are looked up. They come with the nodes' heartbeats, so no event announces them. */
const ZONE_CHECK_MS = 5000;

export interface Member {
  /** Replaced on every change that must be durable. Its generation is 0 until the member's first join completes. */
  stored: StoredMember;
  lastSeenMs: number;
  /** The member's join is waiting for the rebalance. It has given up its units, and its session does not expire. */
  isJoining: boolean;
  /** Since when the member has had revoked units. */
  revokedSinceMs: number;
}

export class Membership {
  readonly members = new Map<string, Member>();
  generation: number;
  /** When the current rebalance began, or null if there is none. */
  #rebalanceSinceMs: number | null = null;
  /** Where each unit should be. Null if it has to be worked out again. */
  #target: ReadonlyMap<number, string> | null = null;
  /** The last target, for stickiness. */
  readonly #previous = new Map<number, string>();
  #units: UnitsByName = new Map();
  /** The last known zone of each unit. Empty unless a member has a zone. */
  #zones = new Map<number, string>();
  #zonesDueMs = Number.POSITIVE_INFINITY;
  #hasUnsavedChange = false;
  /** That of the member that was removed last. */
  #lastSubscription: readonly string[];

  /** The members' timers start again, because their last heartbeats went to another coordinator. */
  constructor(
    { generation, members, lastSubscription = [] }: StoredMembership,
    nowMs: number,
    private readonly zoneOfUnit: (streamId: number) => string | null = () => null,
  ) {
    this.#lastSubscription = lastSubscription;
    this.generation = generation;
    for (const stored of members) {
      this.members.set(stored.memberId, { stored, lastSeenMs: nowMs, isJoining: false, revokedSinceMs: nowMs });
      for (const streamId of stored.assigned) this.#previous.set(streamId, stored.memberId);
    }
  }

  get state(): GroupState {
    return this.members.size === 0 ? "Empty" : this.#rebalanceSinceMs === null ? "Stable" : "PreparingRebalance";
  }

  /** A member that has never been given its id need not be remembered. */
  get stored(): StoredMembership {
    return {
      generation: this.generation,
      members: Array.from(this.members.values(), ({ stored }) => stored).filter(({ generation }) => generation > 0),
      ...(this.members.size === 0 ? { lastSubscription: this.#lastSubscription } : {}),
    };
  }

  /** Returns whether `stored` has changed since the last call. */
  takeChange(): boolean {
    const hasChange = this.#hasUnsavedChange;
    this.#hasUnsavedChange = false;
    return hasChange;
  }

  subscribedNames(): Set<string> {
    return new Set(this.members.values().flatMap(({ stored }) => stored.subscription));
  }

  setUnits(units: UnitsByName): void {
    this.#units = units;
    this.#target = null;
  }

  /** Returns the member that made the request. Throws if the claim does not hold. */
  check({ memberId, instanceId, generation }: MemberClaim): Member {
    const member = this.members.get(memberId);
    if (member === undefined) throw unknownMember(memberId);
    const { stored } = member;
    if (instanceId !== null && instanceId !== stored.instanceId) {
      throw new PicoError("fenced", `member ${JSON.stringify(memberId)} does not have the instance id ${JSON.stringify(instanceId)}`);
    }
    if (generation === null || generation === stored.generation) return member;
    throw new PicoError("illegal_generation", `generation ${generation} is not the member's, which is ${stored.generation}; join again`);
  }

  /** Throws if a member must rejoin before it learns anything else. */
  checkStable({ stored }: Member): void {
    if (!stored.isIncremental && this.#rebalanceSinceMs !== null) {
      throw new PicoError("rebalance_in_progress", "the group is rebalancing; commit, stop reading and join again");
    }
  }

  /** A join gives up all of the member's units. `newId` is used if the request has no member id. */
  join(request: JoinRequest, newId: string, nowMs: number): Member {
    const { memberId: knownId, instanceId, clientId, subscription, sessionTimeoutMs, rebalanceTimeoutMs, isIncremental } = request;
    const known = knownId === null ? null : this.check({ memberId: knownId, instanceId, generation: null });
    const replaced =
      known ?? (instanceId === null ? undefined : this.members.values().find(({ stored }) => stored.instanceId === instanceId));
    this.#checkCapacity(subscription, replaced);
    const memberId = knownId ?? newId;
    if (replaced !== undefined) this.#remove(replaced, memberId);
    const stored: StoredMember = {
      ...{
        memberId,
        instanceId: known?.stored.instanceId ?? instanceId,
        clientId,
        zone: request.zone,
        subscription,
        sessionTimeoutMs,
        rebalanceTimeoutMs,
        isIncremental,
      },
      generation: isIncremental ? ++this.generation : (known?.stored.generation ?? 0),
      revision: (known?.stored.revision ?? 0) + 1,
      assigned: [],
      revoked: [],
    };
    const member: Member = { stored, lastSeenMs: nowMs, isJoining: !isIncremental, revokedSinceMs: nowMs };
    this.members.set(memberId, member);
    this.#target = null;
    this.#hasUnsavedChange ||= isIncremental;
    if (!isIncremental) this.#rebalanceSinceMs ??= nowMs;
    return member;
  }

  #checkCapacity(subscription: readonly string[], replaced: Member | undefined): void {
    const others = [...this.members.values()].filter((member) => member !== replaced);
    if (others.length >= GROUP_MEMBERS_MAX) {
      throw new PicoError("capacity_exceeded", `the group has reached its limit of ${GROUP_MEMBERS_MAX} members`, {
        limit: GROUP_MEMBERS_MAX,
      });
    }
    const bytes = [subscription, ...others.map(({ stored }) => stored.subscription)]
      .flat()
      .reduce((sum, name) => sum + Buffer.byteLength(name), 0);
    if (bytes <= GROUP_SUBSCRIPTION_BYTES_MAX) return;
    const message = `the subscriptions of all members would have ${bytes} bytes, the limit is ${GROUP_SUBSCRIPTION_BYTES_MAX}; use several groups`;
    throw new PicoError("capacity_exceeded", message, { limit: GROUP_SUBSCRIPTION_BYTES_MAX });
  }

  /** The client of a waiting join has gone. A member that never learned its id cannot come back. */
  abandonJoin(member: Member, nowMs: number): void {
    if (member.stored.generation === 0) this.#remove(member, null);
    member.isJoining = false;
    member.lastSeenMs = nowMs;
  }

  /** Returns whether the member has given up any unit. A report from before its latest assignment may be outdated, and is ignored. */
  release(member: Member, { revision, holding }: HeldUnits): boolean {
    const { stored } = member;
    const held = new Set(holding);
    const revoked = stored.revoked.filter((streamId) => held.has(streamId));
    if (revision !== stored.revision || revoked.length === stored.revoked.length) return false;
    this.#update(member, { revoked });
    return true;
  }

  leave(member: Member, nowMs: number): void {
    this.#remove(member, null);
    if (!member.stored.isIncremental) this.#rebalanceSinceMs ??= nowMs;
  }

  /** `successorId` is the member that should get the same units. */
  #remove({ stored }: Member, successorId: string | null): void {
    this.members.delete(stored.memberId);
    this.#lastSubscription = stored.subscription;
    for (const [streamId, memberId] of this.#previous) {
      if (memberId === stored.memberId && successorId !== null) this.#previous.set(streamId, successorId);
    }
    this.#target = null;
    this.#hasUnsavedChange = true;
  }

  #update(member: Member, change: Partial<StoredMember>): void {
    member.stored = { ...member.stored, ...change };
    this.#hasUnsavedChange = true;
  }

  /** When `reconcile` may next have something to do by itself. Infinite if never. */
  get dueAtMs(): number {
    const rebalanceEndMs = this.#rebalanceEndMs();
    return this.members.values().reduce((dueMs, member) => Math.min(dueMs, expiryOf(member, rebalanceEndMs)), this.#zonesDueMs);
  }

  #rebalanceEndMs(): number {
    const timeouts = Array.from(this.members.values(), ({ stored }) => (stored.isIncremental ? 0 : stored.rebalanceTimeoutMs));
    return (this.#rebalanceSinceMs ?? Number.POSITIVE_INFINITY) + Math.max(0, ...timeouts);
  }

  /** Removes the members that have timed out, and hands out the units that are free. */
  reconcile(nowMs: number): void {
    const rebalanceEndMs = this.#rebalanceEndMs();
    for (const member of this.members.values()) if (nowMs >= expiryOf(member, rebalanceEndMs)) this.leave(member, nowMs);
    const members = [...this.members.values()];
    const rejoining = members.filter(({ stored }) => !stored.isIncremental);
    if (this.#target === null || nowMs >= this.#zonesDueMs) this.#refreshZones(nowMs);
    const grants = this.#grants();
    const hasNews = ({ stored }: Member) => stored.assigned.join() !== (grants.get(stored.memberId) ?? []).join();
    for (const member of members) if (member.stored.isIncremental && hasNews(member)) this.#assign(member, grants, nowMs);
    if (rejoining.length === 0) this.#rebalanceSinceMs = null;
    else if (rejoining.some(hasNews)) this.#rebalanceSinceMs ??= nowMs;
    if (this.#rebalanceSinceMs === null || !rejoining.every(({ isJoining }) => isJoining)) return;
    this.#rebalanceSinceMs = null;
    this.generation += 1;
    for (const member of rejoining) {
      this.#assign(member, grants, nowMs);
      this.#update(member, { generation: this.generation });
      member.isJoining = false;
      member.lastSeenMs = nowMs;
    }
  }

  #refreshZones(nowMs: number): void {
    const hasZones = this.members.values().some(({ stored }) => stored.zone !== undefined);
    const zones = new Map<number, string>();
    for (const streamId of hasZones ? [...this.#units.values()].flat() : []) {
      const zone = this.zoneOfUnit(streamId) ?? this.#zones.get(streamId);
      if (zone !== undefined) zones.set(streamId, zone);
      if (zone !== this.#zones.get(streamId)) this.#target = null;
    }
    this.#zones = zones;
    this.#zonesDueMs = hasZones ? nowMs + ZONE_CHECK_MS : Number.POSITIVE_INFINITY;
  }

  /** Returns, by member, the units of its target that no other member holds, ascending. */
  #grants(): Map<string, number[]> {
    const members = Array.from(this.members.values(), ({ stored }) => stored);
    if (this.#target === null) {
      this.#target = assignUnits(members, this.#units, this.#previous, this.#zones);
      this.#previous.clear();
      for (const [streamId, memberId] of this.#target) this.#previous.set(streamId, memberId);
    }
    const holders = new Map(members.flatMap((member) => heldBy(member).map((streamId) => [streamId, member.memberId] as const)));
    const grants = new Map(members.map(({ memberId }): [string, number[]] => [memberId, []]));
    for (const [streamId, memberId] of this.#target)
      if ((holders.get(streamId) ?? memberId) === memberId) grants.get(memberId)?.push(streamId);
    for (const streamIds of grants.values()) streamIds.sort((left, right) => left - right);
    return grants;
  }

  #assign(member: Member, grants: ReadonlyMap<string, readonly number[]>, nowMs: number): void {
    const { stored } = member;
    const assigned = grants.get(stored.memberId) ?? [];
    const kept = new Set(assigned);
    if (stored.revoked.length === 0) member.revokedSinceMs = nowMs;
    this.#update(member, { assigned, revoked: heldBy(stored).filter((streamId) => !kept.has(streamId)), revision: stored.revision + 1 });
  }
}

export function heldBy({ assigned, revoked }: StoredMember): number[] {
  return [...assigned, ...revoked];
}

/** A member is removed when its session ends, or when it has not rejoined or given up its revoked units in time. */
function expiryOf({ stored, lastSeenMs, isJoining, revokedSinceMs }: Member, rebalanceEndMs: number): number {
  if (isJoining) return Number.POSITIVE_INFINITY;
  const handOverEndMs = stored.revoked.length === 0 ? Number.POSITIVE_INFINITY : revokedSinceMs + stored.rebalanceTimeoutMs;
  return Math.min(lastSeenMs + stored.sessionTimeoutMs, stored.isIncremental ? handOverEndMs : rebalanceEndMs);
}
