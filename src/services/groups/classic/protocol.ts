/**
 * The requests and results of Kafka's classic group protocol, without its wire format. In it, the coordinator only gathers the members.
 * One of them, the leader, decides the assignment.
 */

/** Bytes that only the members interpret, in base64. */
export type Opaque = string;

/** A consumer's assignment of version 0, without partitions or user data. Java cannot parse one that has no bytes at all. */
export const NO_PARTITIONS: Opaque = "AAAAAAAA/////w==";

export type ClassicState = "Empty" | "PreparingRebalance" | "CompletingRebalance" | "Stable";

export interface MemberProtocol {
  /** For consumers, the name of an assignor. */
  readonly name: string;
  readonly metadata: Opaque;
}

/** What a member says about itself in each join. */
export interface MemberProfile {
  /** A static member has one. A new member replaces the one that has the same instance id. */
  readonly instanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  /** In order of preference. */
  readonly protocols: readonly MemberProtocol[];
  /** The streams and topics in the metadata, sorted. Empty unless the member is a consumer. */
  readonly subscription: readonly string[];
}

export interface MemberShare {
  readonly assignment: Opaque;
  /** The stream ids of the partitions in the assignment. Empty unless the member is a consumer. */
  readonly assigned: readonly number[];
}

export interface ClassicMember extends MemberProfile, MemberShare {
  readonly memberId: string;
}

export interface ClassicGroup {
  readonly state: ClassicState;
  readonly generation: number;
  /** Such as `consumer` or `connect`. */
  readonly protocolType: string;
  /** The protocol that was selected for this generation. */
  readonly protocolName: string | null;
  readonly leaderId: string | null;
  readonly members: readonly ClassicMember[];
  /** The members of Kafka's consumer protocol were there first (`protocol-change.ts`). */
  readonly isWaiting?: true;
  /** The streams and topics that belong to the side that waits, sorted. */
  readonly newcomerTopics?: readonly string[];
  /** In a group without members, the subscription of the last one. */
  readonly lastSubscription?: readonly string[];
}

export interface ClassicJoin {
  /** Null for a new member. */
  readonly memberId: string | null;
  readonly protocolType: string;
  readonly profile: MemberProfile;
  /** A new member that is not static gets only its id, and joins again with it. So a lost response leaves no member behind. */
  readonly needsIdFirst: boolean;
  /** The client understands `skipsAssignment`. */
  readonly canSkipAssignment: boolean;
  /** How long a group that was empty waits for another member, so that members that start together need one rebalance. @default 0 */
  readonly initialDelayMs?: number;
}

export interface JoinedGeneration {
  readonly kind: "joined";
  readonly memberId: string;
  readonly generation: number;
  readonly protocolType: string;
  readonly protocolName: string;
  readonly leaderId: string;
  /** The member is the leader of a stable group, and must not assign again. */
  readonly skipsAssignment: boolean;
  /** Empty except for the leader. */
  readonly members: readonly { readonly memberId: string; readonly instanceId: string | null; readonly metadata: Opaque }[];
}

export type JoinResult = JoinedGeneration | { readonly kind: "id_required"; readonly memberId: string };

export interface ClassicClaim {
  readonly memberId: string;
  readonly instanceId: string | null;
  readonly generation: number;
}

export interface ClassicSync extends ClassicClaim {
  /** Null is not checked. */
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  /** By member id. Only the leader's are used. */
  readonly shares: ReadonlyMap<string, MemberShare>;
  /** Returns a consumer's share with only the topics that pass, or null if its bytes cannot be read. */
  readonly narrow?: (share: MemberShare, mayRead: TopicFilter) => MemberShare | null;
}

/** Takes the name of a stream or topic. */
export type TopicFilter = (name: string) => boolean;

export interface SyncResult {
  readonly protocolType: string;
  readonly protocolName: string;
  readonly assignment: Opaque;
}

/** An operator removes a static member by its instance id alone, with an empty member id. */
export type Leaver = Omit<ClassicClaim, "generation">;
