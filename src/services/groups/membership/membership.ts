/**
 * A group's members and the units that they hold. A state machine without I/O: every call brings the monotonic time.
 *
 * `assignUnits` says where each unit should be, and `reconcile` moves towards that. There are two kinds of member:
 * - A *rejoining* member changes units only in a rebalance, which completes when all such members have joined again.
 * - An *incremental* member is told of changes in its heartbeats, and reports there which units it has given up.
 *   With Kafka's consumer protocol, `reconcile` only works out what it may have, and its heartbeat applies that (`member-epochs.ts`).
 *
 * Invariant: no two members hold the same unit. A member holds a unit until it gives it up, leaves or times out.
 */

import { GROUP_MEMBERS_MAX, GROUP_SUBSCRIPTION_BYTES_MAX } from "../../../domain/limits.ts";
import { PicoError } from "../../../lib/errors.ts";
import { unknownMember } from "../classic/admission.ts";
import type { TopicFilter } from "../classic/protocol.ts";
import { type Assignor, assignRanges, assignUnits, type UnitsByName } from "../core/assign.ts";
import type { GroupState, HeldUnits, JoinRequest, MemberClaim, SharedMatches } from "../core/group-service.ts";
import type { GroupRecord, MemberChanges, StoredMember, StoredMembership } from "../core/record-format.ts";
import { MatchTable } from "./shared-matches.ts";

/** How often the units' zones are looked up. They come with the nodes' heartbeats, so no event announces them. */
const ZONE_CHECK_MS = 5000;

export interface Member {
  /** Replaced on every change that must be durable. Its generation is 0 until the member's first join completes. */
  stored: StoredMember;
  lastSeenMs: number;
  /** The group's generation at the member's last join or heartbeat, which shows who had joined by then. 0 after a load. */
  seenGeneration: number;
  /** The member's join is waiting for the rebalance. It has given up its units, and its session does not expire. */
  isJoining: boolean;
  /** Since when the member has had units to give up or, with Kafka, to confirm. */
  handOverSinceMs: number;
  /** The assigned units that a Kafka member has not yet reported holding. Unknown after a load. */
  unconfirmed?: ReadonlySet<number>;
}

/** What a Kafka member may change without joining again. */
export type Profile = Pick<JoinRequest, "subscription" | "zone" | "rebalanceTimeoutMs" | "kafka" | "sharedMatches">;

export class Membership {
  readonly members = new Map<string, Member>();
  readonly matches: MatchTable;
  generation: number;
  /** Whether the members use Kafka's consumer protocol, or the last one did. */
  isKafka: boolean;
  /** While this is true, `reconcile` leaves an outdated target as it is. */
  isTargetFrozen = false;
  /** When the current rebalance began, or null if there is none. */
  #rebalanceSinceMs: number | null = null;
  /** Where each unit should be. The next target starts from this one, so that few units move. */
  #target = new Map<number, string>();
  #isTargetOutdated = true;
  /** The target by member, ascending. */
  readonly #shares = new Map<string, number[]>();
  /** The id of the member that holds each unit. */
  readonly #holders = new Map<number, string>();
  /** The units that belong to classic members, as of the last `reconcile`. */
  #withheld: ReadonlySet<number> = new Set();
  /** Includes every HTTP member that is not settled, so that `reconcile` need not look at the others' units. */
  #unsettled = new Set<Member>();
  /** The members that have joined, changed or left since the last `changeRecord`. */
  readonly #unsavedIds = new Set<string>();
  /** Whether the group had members at the last `changeRecord`. */
  #hadMembers = false;
  /** Null if they have to be collected again. */
  #subscribedNames: ReadonlySet<string> | null = null;
  #units: UnitsByName = new Map();
  /** The last known zone of each unit. Empty unless a member has a zone. */
  #zones = new Map<number, string>();
  #zonesDueMs = Number.POSITIVE_INFINITY;
  #hasUnsavedChange = false;
  /** That of the member that was removed last. */
  #lastSubscription: readonly string[];

  /** The members' timers start again, because their last heartbeats went to another coordinator. */
  constructor(
    { generation, members, matches, lastSubscription = [], isKafka = false }: StoredMembership,
    nowMs: number,
    private readonly zoneOfUnit: (streamId: number) => string | null = () => null,
  ) {
    this.#lastSubscription = lastSubscription;
    this.generation = generation;
    this.isKafka = isKafka;
    this.matches = new MatchTable(matches);
    for (const stored of members.map((member) => this.matches.expand(member))) {
      this.members.set(stored.memberId, { stored, lastSeenMs: nowMs, seenGeneration: 0, isJoining: false, handOverSinceMs: nowMs });
      for (const streamId of stored.assigned) this.#target.set(streamId, stored.memberId);
      for (const streamId of heldBy(stored)) this.#holders.set(streamId, stored.memberId);
    }
  }

  get state(): GroupState {
    if (this.isKafka && !this.members.values().every((member) => this.isSettled(member))) return "PreparingRebalance";
    return this.members.size === 0 ? "Empty" : this.#rebalanceSinceMs === null ? "Stable" : "PreparingRebalance";
  }

  get stored(): StoredMembership {
    return {
      ...(this.isKafka && { isKafka: true }),
      generation: this.generation,
      ...this.matches.compact(rememberedOf(this.members.values())),
      ...(this.members.size === 0 ? { lastSubscription: this.#lastSubscription } : {}),
    };
  }

  /** Returns whether `stored` has changed since the last call. */
  takeChange(): boolean {
    const hasChange = this.#hasUnsavedChange;
    this.#hasUnsavedChange = false;
    return hasChange;
  }

  /** Returns the record for a change. Members change a few at a time, so storing all of them each time would be quadratic. */
  changeRecord(): GroupRecord {
    const unsavedIds = [...this.#unsavedIds];
    this.#unsavedIds.clear();
    const changed = rememberedOf(unsavedIds.flatMap((memberId) => this.members.get(memberId) ?? []));
    const left = unsavedIds.filter((memberId) => !this.members.has(memberId));
    const changes = this.matches.takeChanges(
      changed,
      this.members.values().map(({ stored }) => stored),
    );
    const isFirstOrLast = !this.#hadMembers || this.members.size === 0;
    this.#hadMembers = this.members.size > 0;
    if (isFirstOrLast) return { membership: this.stored };
    return { memberChanges: { ...(!this.isKafka && { isHttp: true }), generation: this.generation, ...changes, left } };
  }

  /** The one that most members ask for. */
  get assignor(): Assignor {
    const votes = (name: Assignor): number => [...this.members.values()].filter(({ stored }) => stored.kafka?.assignor === name).length;
    return votes("range") > votes("uniform") ? "range" : "uniform";
  }

  targetOf({ stored }: Member): readonly number[] {
    return this.#shares.get(stored.memberId) ?? [];
  }

  /** The part of the member's target that no other member holds. While the target is overdue, the member keeps what it has. */
  grantsOf(member: Member): readonly number[] {
    if (this.isTargetOverdue) return member.stored.assigned;
    const { memberId } = member.stored;
    return this.targetOf(member).filter(
      (streamId) => !this.#withheld.has(streamId) && (this.#holders.get(streamId) ?? memberId) === memberId,
    );
  }

  /** Whether the unit is in any member's target. */
  isWanted(streamId: number): boolean {
    return this.#target.has(streamId);
  }

  /** Whether the target is outdated, and waits to be unfrozen. */
  get isTargetOverdue(): boolean {
    return this.isTargetFrozen && this.#isTargetOutdated;
  }

  isSettled(member: Member): boolean {
    return !this.isTargetOverdue && member.stored.revoked.length === 0 && isSameList(member.stored.assigned, this.targetOf(member));
  }

  /** The members that hold units of this incremental member's names, and have not been heard from since it joined. They may be dead. */
  silentHolders({ stored }: Member): Member[] {
    const streamIds = stored.subscription.flatMap((name) => this.#units.get(name) ?? []);
    const holderIds = new Set(streamIds.flatMap((streamId) => this.#holders.get(streamId) ?? []));
    const holders = [...holderIds].flatMap((memberId) => this.members.get(memberId) ?? []);
    return holders.filter(({ seenGeneration }) => seenGeneration < stored.generation);
  }

  withInstanceId(instanceId: string | null): Member | undefined {
    return instanceId === null ? undefined : this.members.values().find(({ stored }) => stored.instanceId === instanceId);
  }

  subscribedNames(): ReadonlySet<string> {
    if (this.#subscribedNames !== null) return this.#subscribedNames;
    const subscriptions = new Set(this.members.values().map(({ stored }) => stored.subscription));
    this.#subscribedNames = new Set([...subscriptions].flat());
    return this.#subscribedNames;
  }

  /** Like `subscribedNames`, but without members those of the last one. */
  latestNames(): ReadonlySet<string> {
    return this.members.size === 0 ? new Set(this.#lastSubscription) : this.subscribedNames();
  }

  /** Removes names from the subscription that a group without members remembers. */
  forgetNames(names: ReadonlySet<string>): void {
    if (this.members.size > 0 || !this.#lastSubscription.some((name) => names.has(name))) return;
    this.#lastSubscription = this.#lastSubscription.filter((name) => !names.has(name));
    this.#hasUnsavedChange = true;
  }

  setUnits(units: UnitsByName): void {
    if (Bun.deepEquals(units, this.#units)) return;
    this.#units = units;
    this.#isTargetOutdated = true;
  }

  /** Returns the HTTP member that made the request. Throws if the claim does not hold. */
  check({ memberId, instanceId, generation }: MemberClaim): Member {
    const member = this.members.get(memberId);
    if (member === undefined || this.isKafka) throw unknownMember(memberId);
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
    const replaced = known ?? this.withInstanceId(instanceId) ?? this.members.get(newId);
    this.#checkCapacity(request, replaced);
    const memberId = knownId ?? newId;
    if (replaced !== undefined) this.#remove(replaced, memberId);
    this.isKafka = request.kafka !== undefined;
    const stored: StoredMember = {
      ...{
        memberId,
        instanceId: known?.stored.instanceId ?? instanceId,
        clientId,
        zone: request.zone,
        kafka: request.kafka,
        matchesKey: request.sharedMatches?.key,
        subscription,
        sessionTimeoutMs,
        rebalanceTimeoutMs,
        isIncremental,
      },
      generation: isIncremental ? ++this.generation : (known?.stored.generation ?? 0),
      revision: this.isKafka ? this.generation : (known?.stored.revision ?? 0) + 1,
      assigned: [],
      revoked: [],
    };
    const member: Member = {
      stored,
      lastSeenMs: nowMs,
      seenGeneration: this.generation,
      isJoining: !isIncremental,
      handOverSinceMs: nowMs,
    };
    this.#share(request.sharedMatches);
    this.members.set(memberId, member);
    this.#unsettled.add(member);
    this.#unsavedIds.add(memberId);
    this.#subscribedNames = null;
    // In a rebalance every member joins again, and most of them are unchanged.
    const isUnchanged = known !== null && known.stored.zone === stored.zone && isSameList(known.stored.subscription, subscription);
    if (!isUnchanged) this.#isTargetOutdated = true;
    this.#hasUnsavedChange ||= isIncremental;
    if (!isIncremental) this.#rebalanceSinceMs ??= nowMs;
    return member;
  }

  /** The member keeps its units. Returns whether anything has changed. */
  changeProfile(member: Member, { sharedMatches, ...profile }: Profile): boolean {
    const change = { ...profile, matchesKey: sharedMatches?.key };
    const hasSameMatches = sharedMatches === undefined || sharedMatches.names === this.matches.get(sharedMatches.key);
    if (hasSameMatches && Bun.deepEquals(member.stored, { ...member.stored, ...change })) return false;
    this.#checkCapacity(profile, member);
    this.#share(sharedMatches);
    this.update(member, change);
    this.#isTargetOutdated = true;
    return true;
  }

  /** Gives new matches to all members that share them. */
  #share(matches: SharedMatches | undefined): void {
    if (matches === undefined || !this.matches.set(matches)) return;
    for (const member of this.members.values()) {
      if (member.stored.matchesKey === matches.key) this.update(member, this.matches.expand(member.stored));
    }
  }

  #checkCapacity(profile: Profile, replaced: Member | undefined): void {
    const others = [...this.members.values()].filter((member) => member !== replaced);
    if (others.length >= GROUP_MEMBERS_MAX) {
      throw new PicoError("capacity_exceeded", `the group has reached its limit of ${GROUP_MEMBERS_MAX} members`, {
        limit: GROUP_MEMBERS_MAX,
      });
    }
    const bytes = [profile, ...others.map(({ stored }) => stored)]
      .flatMap(explicitNames)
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
    this.update(member, { revoked });
    return true;
  }

  leave(member: Member, nowMs: number): void {
    this.#remove(member, null);
    if (!member.stored.isIncremental) this.#rebalanceSinceMs ??= nowMs;
  }

  /** `successorId` is the member that should get the same units. */
  #remove(member: Member, successorId: string | null): void {
    const { stored } = member;
    this.members.delete(stored.memberId);
    this.#unsettled.delete(member);
    this.#unsavedIds.add(stored.memberId);
    this.#subscribedNames = null;
    this.#lastSubscription = stored.subscription;
    this.#hasUnsavedChange = true;
    for (const streamId of heldBy(stored)) this.#holders.delete(streamId);
    if (successorId === stored.memberId) return;
    this.#isTargetOutdated = true;
    if (successorId === null) return;
    for (const [streamId, memberId] of this.#target) if (memberId === stored.memberId) this.#target.set(streamId, successorId);
  }

  update(member: Member, change: Partial<StoredMember>): void {
    for (const streamId of heldBy(member.stored)) this.#holders.delete(streamId);
    member.stored = { ...member.stored, ...change };
    for (const streamId of heldBy(member.stored)) this.#holders.set(streamId, member.stored.memberId);
    if (change.subscription !== undefined) this.#subscribedNames = null;
    this.#unsavedIds.add(member.stored.memberId);
    this.#hasUnsavedChange = true;
  }

  /** When `reconcile` may next have something to do by itself. Infinite if never. */
  get dueAtMs(): number {
    const rebalanceEndMs = this.#rebalanceEndMs();
    return this.members.values().reduce((dueMs, member) => Math.min(dueMs, expiryOf(member, rebalanceEndMs)), this.#zonesDueMs);
  }

  #rebalanceEndMs(): number {
    if (this.#rebalanceSinceMs === null) return Number.POSITIVE_INFINITY;
    const timeouts = Array.from(this.members.values(), ({ stored }) => (stored.isIncremental ? 0 : stored.rebalanceTimeoutMs));
    return this.#rebalanceSinceMs + Math.max(0, ...timeouts);
  }

  removeExpired(nowMs: number): void {
    const rebalanceEndMs = this.#rebalanceEndMs();
    for (const member of this.members.values()) if (nowMs >= expiryOf(member, rebalanceEndMs)) this.leave(member, nowMs);
  }

  /** Removes the members that have timed out, and hands out the units that are free. Those that belong to classic members are not. */
  reconcile(nowMs: number, isClassicTopic: TopicFilter | null = null): void {
    this.removeExpired(nowMs);
    if (!this.isTargetFrozen) {
      if (this.#isTargetOutdated || nowMs >= this.#zonesDueMs) this.#refreshZones(nowMs);
      if (this.#isTargetOutdated) this.#refreshTarget();
    }
    this.#withheld = new Set(
      isClassicTopic && this.#units.entries().flatMap(([name, streamIds]) => (isClassicTopic(name) ? streamIds : [])),
    );
    if (this.isKafka || this.isTargetOverdue) return;
    for (const member of this.#unsettled) {
      if (this.isSettled(member)) this.#unsettled.delete(member);
      else this.#moveTowardsTarget(member, nowMs);
    }
    if (this.#rebalanceSinceMs !== null) this.#tryToEndRebalance(nowMs);
  }

  #moveTowardsTarget(member: Member, nowMs: number): void {
    const { isIncremental, assigned } = member.stored;
    const awaitsRebalance = !isIncremental && this.#rebalanceSinceMs !== null;
    if (awaitsRebalance || isSameList(assigned, this.grantsOf(member))) return;
    if (isIncremental) this.#assign(member, nowMs);
    else this.#rebalanceSinceMs = nowMs;
  }

  #tryToEndRebalance(nowMs: number): void {
    const rejoining = [...this.members.values()].filter(({ stored }) => !stored.isIncremental);
    if (!rejoining.every(({ isJoining }) => isJoining)) return;
    this.#rebalanceSinceMs = null;
    if (rejoining.length > 0) this.generation += 1;
    for (const member of rejoining) {
      this.#assign(member, nowMs);
      this.update(member, { generation: this.generation });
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
      if (zone !== this.#zones.get(streamId)) this.#isTargetOutdated = true;
    }
    this.#zones = zones;
    this.#zonesDueMs = hasZones ? nowMs + ZONE_CHECK_MS : Number.POSITIVE_INFINITY;
  }

  #refreshTarget(): void {
    const members = Array.from(this.members.values(), ({ stored }) => stored);
    this.#target =
      this.assignor === "range" ? assignRanges(members, this.#units) : assignUnits(members, this.#units, this.#target, this.#zones);
    this.#isTargetOutdated = false;
    this.#unsettled = new Set(this.members.values());
    this.#shares.clear();
    for (const { memberId } of members) this.#shares.set(memberId, []);
    for (const [streamId, memberId] of this.#target) this.#shares.get(memberId)?.push(streamId);
    for (const share of this.#shares.values()) share.sort((left, right) => left - right);
  }

  #assign(member: Member, nowMs: number): void {
    const { stored } = member;
    const assigned = this.grantsOf(member);
    const kept = new Set(assigned);
    if (stored.revoked.length === 0) member.handOverSinceMs = nowMs;
    this.update(member, { assigned, revoked: heldBy(stored).filter((streamId) => !kept.has(streamId)), revision: stored.revision + 1 });
  }
}

export function withChanges(stored: StoredMembership, changes: MemberChanges): StoredMembership {
  const left = new Set(changes.left);
  const changed = new Map(changes.members.map((member) => [member.memberId, member]));
  // A member keeps its place, so that a new coordinator lists the members in the same order.
  const kept = stored.members.filter(({ memberId }) => !left.has(memberId)).map((member) => changed.get(member.memberId) ?? member);
  const added = changes.members.filter((member) => !kept.includes(member));
  const matches = (stored.matches ?? changes.matches) && { matches: { ...stored.matches, ...changes.matches } };
  return { isKafka: changes.isHttp !== true, generation: changes.generation, members: [...kept, ...added], ...matches };
}

/** Leaves out a pattern's matches. Only these names can exceed a limit, because matches give way (`pattern-matches.ts`). */
export function explicitNames({ subscription, kafka }: Pick<StoredMember, "subscription" | "kafka">): readonly string[] {
  return kafka?.names ?? subscription;
}

export function heldBy({ assigned, revoked }: Pick<StoredMember, "assigned" | "revoked">): number[] {
  return [...assigned, ...revoked];
}

/** A member that has never been given its id need not be remembered. */
function rememberedOf(members: Iterable<Member>): StoredMember[] {
  return Array.from(members, ({ stored }) => stored).filter(({ generation }) => generation > 0);
}

function isSameList<Item>(left: readonly Item[], right: readonly Item[]): boolean {
  return left.length === right.length && left.every((item, at) => item === right[at]);
}

/** A member is removed when its session ends, or when it has not rejoined or given up its revoked units in time. */
function expiryOf({ stored, lastSeenMs, isJoining, handOverSinceMs }: Member, rebalanceEndMs: number): number {
  if (isJoining) return Number.POSITIVE_INFINITY;
  const handOverEndMs = stored.revoked.length === 0 ? Number.POSITIVE_INFINITY : handOverSinceMs + stored.rebalanceTimeoutMs;
  return Math.min(lastSeenMs + stored.sessionTimeoutMs, stored.isIncremental ? handOverEndMs : rebalanceEndMs);
}
