/**
 * The members of a Kafka group. A state machine without I/O: every call brings the monotonic time, and a request that must wait brings a
 * callback. Call `reconcile` after each change.
 *
 * A rebalance has two phases. `PreparingRebalance` lasts until every member has joined or timed out, and ends with a new generation.
 * `CompletingRebalance` lasts until the leader sends the assignment.
 *
 * Invariants: the members have a protocol in common, and distinct instance ids. A generation has at most one assignment. Every callback
 * is called at most once.
 */

import { KAFKA_GROUP_BYTES_MAX, KAFKA_GROUP_MEMBERS_MAX } from "../../../domain/limits.ts";
import { assert } from "../../../lib/assert.ts";
import { PicoError } from "../../../lib/errors.ts";
import { checkJoinFits, sizeOf, unknownMember } from "./admission.ts";
import { allowedShare, type Division, isClassicTopic, isSameDivision } from "./division.ts";
import { OpenRequests } from "./open-requests.ts";
import type {
  ClassicClaim,
  ClassicGroup,
  ClassicJoin,
  ClassicMember,
  ClassicState,
  ClassicSync,
  JoinedGeneration,
  JoinResult,
  Leaver,
  MemberShare,
  SyncResult,
} from "./protocol.ts";
import { metadataFor, selectLeader, selectProtocol } from "./selection.ts";

export type Reply<Result> = (outcome: Result | PicoError) => void;

/** What must be stored: the whole group, or the ids of members that have left a group that is now preparing a rebalance. */
export type ClassicChange = { readonly classic: ClassicGroup } | { readonly classicLeft: readonly string[] };

const NO_SHARE: MemberShare = { assignment: "", assigned: [] };

interface Member {
  stored: ClassicMember;
  profileBytes: number;
  lastSeenMs: number;
  /** It has not been in a generation yet, so it holds nothing and need not be stored. */
  isNew: boolean;
  /** It has yet to ask for its assignment in this generation. */
  mustSync: boolean;
  /** While one of its requests waits, a member's session does not expire. */
  onJoined: Reply<JoinResult> | null;
  onSynced: Reply<SyncResult> | null;
}

export function emptyClassicGroup(generation: number): ClassicGroup {
  return { state: "Empty", generation, protocolType: "", protocolName: null, leaderId: null, members: [] };
}

/** The inverse of a `classicLeft` change. */
export function withoutMembers(group: ClassicGroup, memberIds: readonly string[]): ClassicGroup {
  const left = new Set(memberIds);
  return { ...group, state: "PreparingRebalance", members: group.members.filter(({ memberId }) => !left.has(memberId)) };
}

export class ClassicMembership {
  state: ClassicState;
  generation: number;
  /** Empty until a member has joined. */
  protocolType: string;
  #division: Division;
  #protocolName: string | null;
  #leaderId: string | null;
  #lastSubscription: readonly string[];
  readonly #members = new Map<string, Member>();
  readonly #byInstanceId = new Map<string, Member>();
  /** Ids that were handed out and not used yet, with their expiry, oldest first. */
  readonly #offeredIds = new Map<string, number>();
  /** The joins and syncs that have no response yet, which may take long while the upload backlog is full. */
  readonly #requests = new OpenRequests();
  /** When the members that have not joined, or not synced, are removed. */
  #phaseEndMs = Number.POSITIVE_INFINITY;
  /** Set while a group that was empty waits for more members. */
  #delayEndMs: number | null = null;
  #hasUnsavedChange = false;
  #unsavedLeavers: string[] = [];

  /** The timers start again, because the members' last heartbeats went to another coordinator. */
  constructor(group: ClassicGroup, nowMs: number) {
    this.state = group.state;
    this.generation = group.generation;
    this.protocolType = group.protocolType;
    this.#division = { isWaiting: group.isWaiting ?? false, newcomerTopics: new Set(group.newcomerTopics) };
    this.#protocolName = group.protocolName;
    this.#leaderId = group.leaderId;
    this.#lastSubscription = group.lastSubscription ?? [];
    for (const stored of group.members) this.#add(stored, false, nowMs).mustSync = group.state === "CompletingRebalance";
    this.#startPhase(nowMs);
  }

  get size(): number {
    return this.#members.size;
  }

  get division(): Division {
    return this.#division;
  }

  /** Includes the new members. */
  get current(): ClassicGroup {
    return this.#groupOf([...this.#members.values()]);
  }

  get stored(): ClassicGroup {
    return this.#groupOf([...this.#members.values()].filter(({ isNew }) => !isNew));
  }

  #groupOf(members: readonly Member[]): ClassicGroup {
    const { state, generation, protocolType } = this;
    const { isWaiting, newcomerTopics } = this.#division;
    return {
      ...{ state, generation, protocolType, protocolName: this.#protocolName, leaderId: this.#leaderId },
      members: members.map(({ stored }) => stored),
      ...(isWaiting && { isWaiting: true }),
      ...(newcomerTopics.size > 0 && { newcomerTopics: [...newcomerTopics].sort() }),
      ...(members.length === 0 ? { lastSubscription: this.#lastSubscription } : {}),
    };
  }

  /** Returns what has changed since the last call. */
  takeChange(): ClassicChange | null {
    const leavers = this.#unsavedLeavers;
    const change = this.#hasUnsavedChange ? { classic: this.stored } : leavers.length > 0 ? { classicLeft: leavers } : null;
    this.#hasUnsavedChange = false;
    this.#unsavedLeavers = [];
    return change;
  }

  /** Without members, those of the last one. */
  subscribedNames(): Set<string> {
    return new Set(this.size === 0 ? this.#lastSubscription : this.#members.values().flatMap(({ stored }) => stored.subscription));
  }

  /** An empty member id stands for the member with the instance id. */
  find({ memberId, instanceId }: Leaver): ClassicMember | undefined {
    return (memberId === "" && instanceId !== null ? this.#byInstanceId.get(instanceId) : this.#members.get(memberId))?.stored;
  }

  /** Removes names from the subscription that a group without members remembers. */
  forgetNames(names: ReadonlySet<string>): void {
    if (this.size > 0 || !this.#lastSubscription.some((name) => names.has(name))) return;
    this.#lastSubscription = this.#lastSubscription.filter((name) => !names.has(name));
    this.#hasUnsavedChange = true;
  }

  /**
   * Keeps a member from timing out during a join or a sync, because its heartbeats are stuck behind that request. The time until the
   * returned function is called does not count against its session.
   */
  beginRequest({ memberId, instanceId }: Leaver, startMs: number): (nowMs: number) => void {
    const predecessor = instanceId === null ? undefined : this.#byInstanceId.get(instanceId);
    const memberIds = new Set([memberId, predecessor?.stored.memberId ?? memberId]);
    for (const id of memberIds) this.#requests.add(id, startMs);
    return (nowMs) => {
      for (const id of memberIds) {
        const waitedMs = this.#requests.remove(id, nowMs);
        const member = this.#members.get(id);
        if (member !== undefined) member.lastSeenMs = Math.min(nowMs, member.lastSeenMs + waitedMs);
      }
    };
  }

  /** `newId` is used if the request has no member id. */
  join(request: ClassicJoin, newId: string, nowMs: number, reply: Reply<JoinResult>): void {
    const { memberId, profile } = request;
    const previous = this.#predecessorOf(request, nowMs);
    const others = [...this.#members.values()].filter((member) => member !== previous);
    checkJoinFits(request, this.size === 0 ? null : this.protocolType, others);
    if (memberId === null && profile.instanceId === null && request.needsIdFirst) {
      this.#offerId(newId, nowMs + profile.sessionTimeoutMs);
      reply({ kind: "id_required", memberId: newId });
      return;
    }
    this.protocolType = request.protocolType;
    if (previous === undefined) {
      if (this.size === 0 || this.#delayEndMs !== null) this.#delayEndMs = nowMs + (request.initialDelayMs ?? 0);
      this.#offeredIds.delete(memberId ?? newId);
      this.#awaitRebalance(this.#add({ memberId: memberId ?? newId, ...profile, ...NO_SHARE }, true, nowMs), nowMs, reply);
    } else if (memberId === null) this.#replace(previous, request, newId, nowMs, reply);
    else this.#rejoin(previous, request, nowMs, reply);
  }

  /** The member that the join updates or replaces. */
  #predecessorOf({ memberId, profile: { instanceId } }: ClassicJoin, nowMs: number): Member | undefined {
    if (memberId === null) return instanceId === null ? undefined : this.#byInstanceId.get(instanceId);
    const isOffered = instanceId === null && (this.#requests.sinceMs(memberId) ?? nowMs) < (this.#offeredIds.get(memberId) ?? 0);
    return isOffered ? undefined : this.#identify({ memberId, instanceId });
  }

  #offerId(memberId: string, expiresAtMs: number): void {
    const [oldest] = this.#offeredIds.keys();
    if (oldest !== undefined && this.#offeredIds.size >= KAFKA_GROUP_MEMBERS_MAX) this.#offeredIds.delete(oldest);
    this.#offeredIds.set(memberId, expiresAtMs);
  }

  /** A member that repeats its join has lost the response, and gets it again. But that is also how a leader asks for a rebalance. */
  #rejoin(member: Member, { profile }: ClassicJoin, nowMs: number, reply: Reply<JoinResult>): void {
    const { stored } = member;
    const isRepeat = JSON.stringify(profile.protocols) === JSON.stringify(stored.protocols);
    member.lastSeenMs = nowMs;
    if (isRepeat && (this.state === "CompletingRebalance" || (this.state === "Stable" && stored.memberId !== this.#leaderId))) {
      reply(this.#joined(member));
      return;
    }
    member.stored = { ...stored, ...profile, instanceId: stored.instanceId };
    member.profileBytes = sizeOf(profile);
    this.#awaitRebalance(member, nowMs, reply);
  }

  /** A static member has restarted. In a stable group it takes over its assignment, unless that no longer suits it. */
  #replace(previous: Member, request: ClassicJoin, newId: string, nowMs: number, reply: Reply<JoinResult>): void {
    const { stored } = previous;
    this.#drop(previous, fenced(stored));
    const member = this.#add({ ...stored, ...request.profile, memberId: newId }, previous.isNew, nowMs);
    const isLeader = stored.memberId === this.#leaderId;
    if (isLeader) this.#leaderId = newId;
    this.#hasUnsavedChange = true;
    const keepsAssignment =
      this.state === "Stable" &&
      selectProtocol(this.current.members) === this.#protocolName &&
      stored.subscription.join() === request.profile.subscription.join();
    if (!keepsAssignment) this.#awaitRebalance(member, nowMs, reply);
    else if (!isLeader || request.canSkipAssignment) reply({ ...this.#joined(member), skipsAssignment: isLeader });
    // An older client would assign if it saw itself as the leader.
    else reply({ ...this.#joined(member), leaderId: stored.memberId, members: [] });
  }

  #awaitRebalance(member: Member, nowMs: number, reply: Reply<JoinResult>): void {
    member.onJoined?.(superseded());
    member.onJoined = reply;
    if (this.state === "PreparingRebalance") return;
    this.#prepareRebalance(nowMs);
    this.#hasUnsavedChange = true;
  }

  /** The client of a waiting join has gone. If the member is new, the next generation does not wait for it. */
  abandonJoin(reply: Reply<JoinResult>): void {
    const member = this.#members.values().find(({ onJoined, isNew }) => isNew && onJoined === reply);
    if (member !== undefined) this.#drop(member, unknownMember(member.stored.memberId));
  }

  sync(request: ClassicSync, nowMs: number, reply: Reply<SyncResult>): void {
    const member = this.#renew(request, nowMs);
    const { protocolType, protocolName } = request;
    if ((protocolType ?? this.protocolType) !== this.protocolType || (protocolName ?? this.#protocolName) !== this.#protocolName) {
      throw new PicoError("inconsistent_protocol", "the protocol is not the one that the join returned");
    }
    if (this.state === "PreparingRebalance") throw rebalancing();
    const isAssigning = this.state === "CompletingRebalance" && request.memberId === this.#leaderId;
    if (isAssigning) this.#assign(request);
    member.mustSync = false;
    member.onSynced?.(superseded());
    member.onSynced = reply;
    if (this.state !== "Stable") return;
    for (const each of isAssigning ? this.#members.values() : [member]) {
      const { assignment } = each.stored;
      this.#endSync(each, { protocolType: this.protocolType, protocolName: this.#protocolName ?? "", assignment }, nowMs);
    }
  }

  #assign({ shares, narrow }: ClassicSync): void {
    const bytes = this.#members.keys().reduce((sum, memberId) => sum + sizeOf(shares.get(memberId) ?? NO_SHARE), 0);
    if (bytes > KAFKA_GROUP_BYTES_MAX) {
      throw new PicoError(
        "capacity_exceeded",
        `the assignment has ${bytes} bytes, the limit is ${KAFKA_GROUP_BYTES_MAX}; use several groups`,
      );
    }
    for (const [memberId, member] of this.#members) {
      const share = allowedShare(this.#division, member.stored, shares.get(memberId) ?? NO_SHARE, narrow);
      member.stored = { ...member.stored, ...share };
    }
    this.state = "Stable";
    this.#hasUnsavedChange = true;
  }

  /** The members get the topics that they gain in a rebalance. They must hold nothing of those that they lose. */
  divide(division: Division, nowMs: number): void {
    const before = this.#division;
    this.#division = division;
    if (this.size === 0 || isSameDivision(before, division)) return;
    const isGained = (name: string): boolean => isClassicTopic(division, name) && !isClassicTopic(before, name);
    const hasWaitEnded = before.isWaiting && !division.isWaiting;
    if (this.state === "Stable" && (hasWaitEnded || this.subscribedNames().values().some(isGained))) this.#prepareRebalance(nowMs);
    this.#hasUnsavedChange = true;
  }

  #endSync(member: Member, outcome: SyncResult | PicoError, nowMs: number): void {
    if (member.onSynced === null) return;
    member.onSynced(outcome);
    member.onSynced = null;
    member.lastSeenMs = nowMs;
  }

  /** Renews the session even if it then throws `rebalance_in_progress`. Needs no `reconcile`. */
  heartbeat(claim: ClassicClaim, nowMs: number): void {
    this.#renew(claim, nowMs);
    if (this.state === "PreparingRebalance") throw rebalancing();
  }

  /**
   * Throws unless the commit is allowed. A member may commit while a rebalance is prepared, to hand its partitions over. A client
   * that is no member, and so has a negative generation, may commit only to an empty group. Needs no `reconcile`.
   */
  checkCommit(claim: ClassicClaim, nowMs: number): void {
    if (claim.generation < 0 && this.size === 0) return;
    this.#renew(claim, nowMs);
    if (this.state === "CompletingRebalance") throw rebalancing();
  }

  /** As in Kafka, a producer that names no member is not fenced by the group, and a rebalance that is completing is no obstacle. */
  checkTransactionalCommit(claim: ClassicClaim, nowMs: number): void {
    const isAnonymous = claim.memberId === "" && claim.instanceId === null;
    if (claim.generation >= 0 || !(isAnonymous || this.size === 0)) this.#renew(claim, nowMs);
  }

  leave({ memberId, instanceId }: Leaver, nowMs: number): void {
    if (this.#offeredIds.delete(memberId)) return;
    const named = memberId === "" && instanceId !== null ? this.#byInstanceId.get(instanceId) : undefined;
    this.#remove(named ?? this.#identify({ memberId, instanceId }), nowMs);
  }

  /** Rejects every waiting request. */
  interrupt(error: PicoError): void {
    for (const member of this.#members.values()) rejectWaits(member, error);
  }

  /** When `reconcile` may next have something to do by itself. Infinite if never. */
  get dueAtMs(): number {
    const hasPhase = this.state === "PreparingRebalance" || this.#members.values().some(({ mustSync }) => mustSync);
    const phaseEndMs = hasPhase ? Math.min(this.#deadlineMs, this.#delayEndMs ?? Number.POSITIVE_INFINITY) : Number.POSITIVE_INFINITY;
    return this.#members.values().reduce((dueMs, member) => Math.min(dueMs, this.#sessionEndOf(member)), phaseEndMs);
  }

  /** The phase does not end while a member is late only because its request is still in progress. */
  get #deadlineMs(): number {
    const isMissing = ({ onJoined, mustSync }: Member) => (this.state === "PreparingRebalance" ? onJoined === null : mustSync);
    const isHeldUp = this.#members.values().some((member) => isMissing(member) && this.#requests.has(member.stored.memberId));
    return isHeldUp ? Number.POSITIVE_INFINITY : this.#phaseEndMs;
  }

  #sessionEndOf({ stored, lastSeenMs, onJoined, onSynced }: Member): number {
    const isWaiting = onJoined !== null || onSynced !== null || this.#requests.has(stored.memberId);
    return isWaiting ? Number.POSITIVE_INFINITY : lastSeenMs + stored.sessionTimeoutMs;
  }

  /** Removes the members that have timed out, and starts the next generation once it can. */
  reconcile(nowMs: number): void {
    const isOverdue = nowMs >= this.#deadlineMs;
    const isPreparing = this.state === "PreparingRebalance";
    // A static member may be restarting, so it stays for its whole session.
    const isLate = ({ stored, onJoined, mustSync }: Member) => (isPreparing ? onJoined === null && stored.instanceId === null : mustSync);
    const expired = [...this.#members.values()].filter((member) => nowMs >= this.#sessionEndOf(member) || (isOverdue && isLate(member)));
    for (const member of expired) this.#remove(member, nowMs);
    if (this.state !== "PreparingRebalance") return;
    if (this.size > 0 && !isOverdue && nowMs < (this.#delayEndMs ?? nowMs)) return;
    this.#delayEndMs = null;
    const joined = [...this.#members.values()].filter(({ onJoined }) => onJoined !== null);
    if (joined.length === this.size || (isPreparing && isOverdue && joined.length > 0)) this.#startGeneration(joined, nowMs);
    else if (isOverdue) this.#startPhase(nowMs);
  }

  #prepareRebalance(nowMs: number): void {
    this.state = "PreparingRebalance";
    this.#startPhase(nowMs);
    const error = rebalancing();
    for (const member of this.#members.values()) {
      member.mustSync = false;
      this.#endSync(member, error, nowMs);
    }
  }

  #startPhase(nowMs: number): void {
    this.#phaseEndMs = nowMs + this.#members.values().reduce((longestMs, { stored }) => Math.max(longestMs, stored.rebalanceTimeoutMs), 1);
  }

  #startGeneration(joined: readonly Member[], nowMs: number): void {
    this.generation += 1;
    this.state = this.size === 0 ? "Empty" : "CompletingRebalance";
    this.#protocolName = selectProtocol(this.current.members);
    assert(this.size === 0 || this.#protocolName !== null, "the members of a group have a protocol in common");
    const candidates = joined.map(({ stored }) => stored);
    this.#leaderId = selectLeader(candidates, this.#leaderId, this.subscribedNames().size)?.memberId ?? null;
    this.#hasUnsavedChange = true;
    this.#startPhase(nowMs);
    for (const member of this.#members.values()) {
      member.stored = { ...member.stored, ...NO_SHARE };
      member.isNew = false;
      member.mustSync = true;
    }
    for (const member of joined) {
      member.onJoined?.(this.#joined(member));
      member.onJoined = null;
      member.lastSeenMs = nowMs;
    }
  }

  #joined({ stored: { memberId } }: Member): JoinedGeneration {
    const { generation, protocolType } = this;
    const members = (memberId === this.#leaderId ? this.current.members : []).map((member) => ({
      memberId: member.memberId,
      instanceId: member.instanceId,
      metadata: metadataFor(member, this.#protocolName),
    }));
    const chosen = { protocolName: this.#protocolName ?? "", leaderId: this.#leaderId ?? "" };
    return { kind: "joined", memberId, generation, protocolType, ...chosen, skipsAssignment: false, members };
  }

  #identify({ memberId, instanceId }: Leaver): Member {
    const member = instanceId === null ? this.#members.get(memberId) : this.#byInstanceId.get(instanceId);
    if (member === undefined) throw unknownMember(memberId);
    if (member.stored.memberId !== memberId) throw fenced({ memberId, instanceId });
    return member;
  }

  #renew(claim: ClassicClaim, nowMs: number): Member {
    const member = this.#identify(claim);
    if (claim.generation !== this.generation) {
      throw new PicoError(
        "illegal_generation",
        `generation ${claim.generation} is not the group's, which is ${this.generation}; join again`,
      );
    }
    member.lastSeenMs = nowMs;
    return member;
  }

  #add(stored: ClassicMember, isNew: boolean, nowMs: number): Member {
    const { memberId, assignment, assigned, ...profile } = stored;
    const member: Member = {
      stored,
      profileBytes: sizeOf(profile),
      lastSeenMs: nowMs,
      isNew,
      mustSync: false,
      onJoined: null,
      onSynced: null,
    };
    this.#members.set(memberId, member);
    if (stored.instanceId !== null) this.#byInstanceId.set(stored.instanceId, member);
    return member;
  }

  #remove(member: Member, nowMs: number): void {
    const { memberId, subscription } = member.stored;
    this.#drop(member, unknownMember(memberId));
    this.#lastSubscription = subscription;
    this.#unsavedLeavers.push(memberId);
    if (this.state !== "PreparingRebalance") this.#prepareRebalance(nowMs);
  }

  #drop(member: Member, error: PicoError): void {
    const { memberId, instanceId } = member.stored;
    this.#members.delete(memberId);
    if (instanceId !== null) this.#byInstanceId.delete(instanceId);
    rejectWaits(member, error);
  }
}

function rejectWaits(member: Member, error: PicoError): void {
  member.onJoined?.(error);
  member.onSynced?.(error);
  member.onJoined = null;
  member.onSynced = null;
}

function fenced({ memberId, instanceId }: Leaver): PicoError {
  return new PicoError("fenced", `another member than ${JSON.stringify(memberId)} has the instance id ${JSON.stringify(instanceId)}`);
}

function rebalancing(): PicoError {
  return new PicoError("rebalance_in_progress", "the group is rebalancing; join again");
}

function superseded(): PicoError {
  return new PicoError("rebalance_in_progress", "a later request of the same member has replaced this one");
}
