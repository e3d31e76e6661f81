/**
 * The consumer group operations that the protocols call. Each group has a hidden stream, whose owner is the group's coordinator.
 * Everything but `list` and `byUse` must be called there, and fails like a request for that stream on any other node.
 *
 * Every result, and every rejection that depends on the group's state, is durable and has passed the ownership check.
 */
import type { PicoError } from "../../../lib/errors.ts";
import type {
  ClassicClaim,
  ClassicGroup,
  ClassicJoin,
  ClassicMember,
  ClassicState,
  ClassicSync,
  JoinResult,
  Leaver,
  SyncResult,
} from "../classic/protocol.ts";
import type { Assignor } from "./assign.ts";
import type { KafkaProfile, PendingCommit, StoredMember, StoredOffset } from "./record-format.ts";

const STREAM_PREFIX = "group ";

/** A client's stream name begins with a slash, so it cannot be this one. */
export function groupStreamName(group: string): string {
  return STREAM_PREFIX + group;
}

export function groupOfStream(streamName: string): string {
  return streamName.slice(STREAM_PREFIX.length);
}

export interface JoinRequest {
  /** Names of streams and topics. They need not exist yet. */
  readonly subscription: readonly string[];
  /** Null for a new member. */
  readonly memberId: string | null;
  /** A new member replaces the one that has the same instance id. */
  readonly instanceId: string | null;
  readonly clientId: string;
  /** The member prefers units whose owner is in this zone. */
  readonly zone?: string | undefined;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  /** The member gets changes in its heartbeats, and does not rejoin for a rebalance. */
  readonly isIncremental: boolean;
  readonly kafka?: KafkaProfile | undefined;
  /** The part of `subscription` that the member has in common with all others of the same key. */
  readonly sharedMatches?: SharedMatches | undefined;
}

export interface SharedMatches {
  readonly key: string;
  /** Sorted. */
  readonly names: readonly string[];
}

/** Identifies the member that makes a request. A null field is not checked. */
export interface MemberClaim {
  readonly memberId: string;
  readonly instanceId: string | null;
  readonly generation: number | null;
}

/** What an incremental member adds to a heartbeat. */
export interface HeldUnits {
  /** That of the last assignment it has received. */
  readonly revision: number;
  /** The stream ids of the units that it has not given up. */
  readonly holding: readonly number[];
  /** How long the heartbeat may wait for a new assignment. */
  readonly waitMs: number;
  /** Asks for `silentMemberCount`. */
  readonly checksMembers?: boolean;
}

export interface CommittedOffset {
  /** The offset of the next record to read. */
  readonly position: number;
  readonly metadata: string | null;
}

export interface UnitCommit extends CommittedOffset {
  readonly unit: string;
  /** If given, the commit is rejected unless the unit is still this stream. */
  readonly streamId: number | null;
}

export interface AssignedUnit {
  readonly unit: string;
  readonly streamId: number;
  /** Where to read next: the committed offset, but at least the trim point. Null if the group has committed nothing. */
  readonly position: number | null;
  /** The records between the committed offset and the trim point, and any that the group missed in earlier segments of the topic. */
  readonly skippedCount: number;
}

export interface Assignment {
  readonly memberId: string;
  readonly generation: number;
  /** Increases each time the member's units change. */
  readonly revision: number;
  /** Sorted by name. */
  readonly units: readonly AssignedUnit[];
  /** How many members hold units of the same names, and have not been heard from since this one joined. */
  readonly silentMemberCount?: number;
}

export interface JoinResponse extends Assignment {
  readonly memberIds: readonly string[];
}

/** Only a Kafka group is ever `CompletingRebalance`. */
export type GroupState = ClassicState;

/** A group's members are all of one kind. An empty group has the kind of its last member, and accepts either. */
export type GroupKind = "http" | "kafka";

/** Kafka clients choose one with `group.protocol`. */
export type KafkaProtocol = "classic" | "consumer";

export type GroupProtocol = "http" | KafkaProtocol;

export interface MemberDescription extends Pick<JoinRequest, "instanceId" | "clientId" | "subscription"> {
  readonly memberId: string;
  readonly assignment: readonly string[];
}

export interface UnitDescription {
  readonly unit: string;
  /** The member that holds the unit. */
  readonly memberId: string | null;
  readonly position: number | null;
  /** The unit's tail and its unread records. Both are null if its owner does not respond. */
  readonly nextOffset: number | null;
  readonly lag: number | null;
  /** Present if a Kafka group has no commit in the unit, whose lag is then 0: the unit's records. */
  readonly recordsWithoutCommit?: number;
  /** Present on request: the age of the oldest unread record, 0 if there is none, or null if it is unknown. */
  readonly lagMs?: number | null;
  /** Present if the position is beyond the tail: the number of new records that the group would skip. */
  readonly beyondTail?: number;
  /** The parents that must be finished before the unit is assigned. */
  readonly blockedBy: readonly string[];
}

export interface GroupDescription {
  readonly kind: GroupKind;
  /** Null for an HTTP group without members. */
  readonly protocolType: string | null;
  readonly state: GroupState;
  readonly generation: number;
  readonly members: readonly MemberDescription[];
  /** The unfinished units of everything that the group subscribes to or has committed for. */
  readonly units: readonly UnitDescription[];
}

/** A description with its members and units added up. */
export interface GroupTotals extends Pick<GroupDescription, "kind" | "state"> {
  readonly memberCount: number;
  readonly unitCount: number;
  /** The units that have records, and in which a Kafka group has no commit. */
  readonly unitsWithoutCommit: number;
  /** The sum and the maximum of the lags that are known, and whether those are all. */
  readonly lag: number;
  readonly isLagComplete: boolean;
  readonly lagMs: number;
  readonly isLagMsComplete: boolean;
}

export interface DescribeOptions {
  /** Describes only the units of this stream or topic. */
  readonly stream?: string | undefined;
  /** Adds `lagMs` to the units, which may read from the store. */
  readonly withTimes?: boolean;
}

/** A group in the terms of Kafka's classic protocol. The members that use another have no protocols and no opaque assignment. */
export interface GroupSummary extends ClassicGroup {
  readonly protocol: GroupProtocol;
  readonly kind: GroupKind;
}

/** A group as Kafka lists it. */
export interface GroupOverview extends Pick<GroupSummary, "protocol" | "protocolType" | "state"> {
  readonly group: string;
}

export interface GroupsByUse {
  /** The groups that have members, or that keep committing without any. */
  readonly live: readonly string[];
  /** The others, by the share of their age for which they were in use. So a service that has stopped precedes a tool's leftovers. */
  readonly idle: readonly string[];
}

export interface OffsetChanges {
  readonly offsets: readonly StoredOffset[];
  /** Stream ids, none of which is in `offsets`. */
  readonly deletedOffsets: readonly number[];
}

/**
 * Called once a request has taken effect in the coordinator's memory, before that is durable. A request that starts after the call is
 * ordered after this one, and can share its write. It is not called for a request that never reaches a coordinator.
 */
export type OnApplied = () => void;

/** Kafka's classic protocol, and the offsets of any Kafka group, by stream id. A wait rejects with `unavailable` if `signal` aborts. */
export interface ClassicGroupService {
  /** Creates the group if needed. Resolves when the member is in a generation, or has been given an id to join with. */
  join(group: string, request: ClassicJoin, signal: AbortSignal): Promise<JoinResult>;
  /** Resolves when the leader has sent the assignment. */
  sync(group: string, request: ClassicSync, signal: AbortSignal): Promise<SyncResult>;
  heartbeat(group: string, claim: ClassicClaim, onApplied?: OnApplied): Promise<void>;
  /** Returns for each member why it could not leave, or null. */
  leave(group: string, leavers: readonly Leaver[]): Promise<readonly (PicoError | null)[]>;
  /** Stores all of the changes or none. With a negative generation, creates the group if needed. */
  commit(group: string, changes: OffsetChanges, claim: ClassicClaim, onApplied?: OnApplied): Promise<void>;
  /** Null means all, which may include deleted streams. An unknown group has no offsets. */
  offsets(group: string, streamIds: readonly number[] | null, onApplied?: OnApplied): Promise<ReadonlyMap<number, CommittedOffset>>;
  /** Like `offsets`, with null for each one that an unfinished transaction may yet change. */
  stableOffsets(
    group: string,
    streamIds: readonly number[] | null,
    onApplied?: OnApplied,
  ): Promise<ReadonlyMap<number, CommittedOffset | null>>;
  /** Keeps and returns those that a member subscribes to. Throws `conflict` if the group has members that are not consumers. */
  deleteOffsets(group: string, streamIds: readonly number[]): Promise<ReadonlySet<number>>;
  /** Null if the group does not exist. `memberId` is the member that asks, if any. */
  summary(group: string, memberId?: string): Promise<GroupSummary | null>;
}

/** A field that is null is unchanged since the member's last heartbeat. */
export interface ConsumerHeartbeat extends Leaver, Pick<JoinRequest, "clientId" | "sessionTimeoutMs"> {
  /** 0 joins, which creates the group if needed, and a negative one leaves. */
  readonly epoch: number;
  readonly clientHost: string;
  readonly rebalanceTimeoutMs: number | null;
  readonly zone: string | null;
  readonly assignor: Assignor | null;
  readonly names: readonly string[] | null;
  readonly pattern: string | null;
  readonly holding: ReadonlySet<number> | null;
  /** Stands for what the member's token covers. Members share a pattern's matches only if it is equal. */
  readonly scope?: string | undefined;
  /** Returns the streams and topics that match a pattern now, and that the member may read, the most needed first. */
  readonly match: (pattern: string) => Promise<readonly string[]>;
  /** Called if the group has no room for some of them. */
  readonly onMatchesLeftOut?: (count: number) => void;
}

export interface ConsumerState {
  readonly epoch: number;
  readonly assigned: readonly number[];
  /** False while the member has units to give up or to wait for. */
  readonly isSettled: boolean;
}

export interface ConsumerGroup extends Pick<GroupDescription, "state" | "generation"> {
  readonly assignor: Assignor;
  readonly members: readonly (StoredMember & { readonly target: readonly number[] })[];
  /** They have only the topics that the others do not read. */
  readonly classicMembers: readonly ClassicMember[];
}

/** The operations of Kafka's consumer protocol (KIP-848). */
export interface ConsumerGroupService {
  heartbeat(group: string, request: ConsumerHeartbeat, onApplied?: OnApplied): Promise<ConsumerState>;
  /** Throws `not_found` also for a group of another protocol. */
  describe(group: string): Promise<ConsumerGroup>;
}

export interface StagedOffsets extends Omit<PendingCommit, "number"> {
  /** Resolves with the transaction's number, if the group is part of it and it is open. */
  readonly enlist: () => Promise<number>;
}

export interface TransactionalOffsetService {
  /** Keeps the offsets pending until their transaction ends. With a negative generation, creates the group if needed. */
  stage(group: string, staged: StagedOffsets, claim: ClassicClaim, onApplied?: OnApplied): Promise<void>;
}

/** What a request does to a group, unless it comes from one of the group's members. */
export type GroupUse =
  /** Shows the whole group. */
  | { readonly kind: "describe" }
  /** What a consumer asks before it joins, and what a member sends that has been removed. */
  | { readonly kind: "consume" }
  /** `protocolType` is as Kafka lists it, and so is empty for HTTP. */
  | { readonly kind: "join"; readonly protocolType: string; readonly instanceId: string | null }
  /** Changes the offsets in these streams and topics. Null stands for the whole group. */
  | { readonly kind: "change"; readonly names: readonly string[] | null };

/** What decides whether a token may use a group. */
export interface GuardedGroup {
  readonly name: string;
  readonly streams: readonly string[];
  /** See `stream-history.ts` for these two. */
  readonly originalStreams: readonly string[];
  readonly subscriptions: readonly (readonly string[])[];
  readonly hasMembers: boolean;
  /** That of its latest consumers, or null if it has had none. */
  readonly protocolType: string | null;
  /** The subscription of the static member that a join would replace. */
  readonly replaced: readonly string[];
}

/** Applies a request's token to the streams and topics that a group has. The checks throw to reject the request. */
export interface GroupGuard {
  checkUse(group: GuardedGroup, use: GroupUse): void;
  /** Whether the token may do anything with the group's offsets in the streams that it covers. */
  owns(group: GuardedGroup): boolean;
  /** For a request in the name of a member. What the other members read does not matter to it. */
  checkMember(subscription: readonly string[]): void;
  checkDelete(streams: readonly string[]): void;
  /** Whether descriptions and offsets include the stream or topic. */
  shows(name: string): boolean;
}

/** The streams and topics of a group, as far as they are known without loading it. */
export interface KnownStreams {
  readonly names: readonly string[];
  /** The names of the group's other streams begin with this. Null if `names` has all. */
  readonly othersPrefix: string | null;
}

/** Selects the groups of a list. */
export interface GroupFilter {
  readonly prefix: string;
  /** Null accepts every group with the prefix. */
  readonly accepts: ((group: string, streams: KnownStreams) => boolean) | null;
}

export interface GroupPage {
  readonly groups: readonly string[];
  readonly hasMore: boolean;
}

export interface GroupService {
  readonly classic: ClassicGroupService;
  readonly consumer: ConsumerGroupService;
  readonly transactional: TransactionalOffsetService;
  /** Returns the same service, except that each request for an existing group must pass `guard` first, and again after a wait. */
  guardedBy(guard: GroupGuard): GroupService;
  /** Returns the same service for one request, which throws `unavailable` if `clientGone` aborts while its group is being loaded. */
  forClient(clientGone: AbortSignal): GroupService;
  /** Creates the group if needed. Resolves when the rebalance is complete. Rejects with `unavailable` if `signal` aborts first. */
  join(group: string, request: JoinRequest, signal: AbortSignal): Promise<JoinResponse>;
  assignment(group: string, claim: MemberClaim): Promise<Assignment>;
  /** Renews the member's session, even if it then throws `rebalance_in_progress`. */
  heartbeat(group: string, claim: MemberClaim): Promise<void>;
  /** The heartbeat of an incremental member. Returns its assignment once that changes, the wait is over, or `signal` aborts. */
  awaitAssignment(group: string, claim: MemberClaim, held: HeldUnits, signal: AbortSignal): Promise<Assignment>;
  leave(group: string, claim: MemberClaim): Promise<void>;
  /** Stores all of the offsets or none. Without a claim, the commit is not fenced, and creates the group if needed. */
  commit(group: string, commits: readonly UnitCommit[], claim: MemberClaim | null): Promise<void>;
  /** Returns the offsets by unit. `names` are streams, topics or units; none means all. An unknown group has no offsets. */
  offsets(group: string, names: readonly string[]): Promise<ReadonlyMap<string, CommittedOffset>>;
  describe(group: string, options?: DescribeOptions): Promise<GroupDescription>;
  /** Unlike `describe`, it works on any node. */
  totals(group: string): Promise<GroupTotals>;
  /**
   * Makes the group forget a stream or topic, with the offsets of all its units, and returns how many offsets those were. An unknown group
   * has none. Throws `conflict` while a member subscribes to it.
   */
  deleteOffsets(group: string, name: string): Promise<number>;
  /** Throws `conflict` while the group has members. */
  delete(group: string): Promise<void>;
  /** Lists the cluster's groups in byte order, on any node, and loads none. */
  list(filter: GroupFilter, after: string | null, limit: number): Promise<GroupPage>;
  /** Loads only the groups that may have members. Leaves out those that are gone, and those that it loads and the guard rejects. */
  overviews(groups: readonly string[]): Promise<GroupOverview[]>;
  /** Ranks the cluster's groups, on any node, and loads none. */
  byUse(filter?: GroupFilter): Promise<GroupsByUse>;
}
