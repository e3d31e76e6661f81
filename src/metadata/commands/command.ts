/**
 * Commands describe every change to the cluster state. A command already contains every choice (ids, names, random values), so
 * `apply` needs no clock, configuration or randomness; times come from the log row. See `command-format.ts` for the encoding
 * and type numbers, and `../apply/` for the preconditions.
 *
 * Every command has a proposer: the registration that wrote its log row. Once the proposer is fenced or ended, its commands are
 * rejected with `proposer_dead`.
 */

import type { RegistrationName } from "../../lib/identity/registration.ts";
import type { FileCommand } from "./file-commands.ts";
import type { PayloadCommand } from "./payload-commands.ts";
import type { Retention, RetentionChange } from "./retention.ts";
import type { TokenCommand } from "./token-commands.ts";
import type { TopicCommand } from "./topic-commands.ts";

/** Where a registration's WAL is and whether another node can take it over by fencing. */
export interface WalLocation {
  readonly kind: "local" | "object" | "postgres";
  /** Shown to operators, and used to determine which nodes share the WAL (`lib/identity/wal-identity.ts`). Contains no secrets. */
  readonly description: string;
}

export interface Addresses {
  /** Advertised URL of each listener, or null if the node does not have that listener. */
  readonly pico: string | null;
  readonly durableStreams: string | null;
  readonly admin: string | null;
}

export interface StreamSettings {
  /** It can change once, from the default type to another. */
  readonly contentType: string;
  /** Sliding TTL in seconds (a u64), or null for none. Mutually exclusive with `expiresAtMs`. */
  readonly ttlSeconds: bigint | null;
  readonly expiresAtMs: number | null;
  /** Absent if the stream keeps all its records. */
  readonly retention?: Retention;
}

export interface ForkOrigin {
  readonly sourceId: number;
  readonly sourceName: string;
  /** The first offset that belongs to the fork itself. Lower offsets are read from the source. */
  readonly offset: number;
  /** The offset in the original request, for comparison with a repeated PUT. Null means the source's tail at that time. */
  readonly requestedOffset: number | null;
  readonly requestedSubOffset: number;
}

/** Position of a record in the sort order of data objects. */
export interface RecordPosition {
  readonly streamId: number;
  readonly offset: number;
}

/** A data object as described in a commit or compaction. */
export interface ObjectSummary {
  readonly objectId: number;
  readonly level: number;
  readonly sizeBytes: number;
  readonly streamCount: number;
  readonly recordCount: number;
  /** Lowest and highest position in the object. A stream with only a tail state in the object is positioned at its next offset. */
  readonly first: RecordPosition;
  readonly last: RecordPosition;
}

export type Command =
  // Nodes.
  | {
      readonly type: "register";
      /** The new registration, which is also the proposer. */
      readonly node: RegistrationName;
      readonly addresses: Addresses;
      readonly wal: WalLocation;
      readonly slots: number;
      readonly failoverTimeoutMs: number;
      readonly commandVersion: number;
      /** Compare-and-set: the epoch of this node id's previous registration, which is fenced. Null if there was none. */
      readonly replaces: number | null;
    }
  | { readonly type: "fence"; readonly victim: RegistrationName }
  | {
      readonly type: "end";
      readonly victim: RegistrationName;
      /** Number of the victim's last WAL segment. Must equal its committed position. */
      readonly lastNumber: number;
      /** The registration that takes over the victim's streams. If null, they become unowned. */
      readonly successor: RegistrationName | null;
    }
  | { readonly type: "resize"; readonly nodeId: number; readonly slots: number }
  | { readonly type: "remove_node"; readonly nodeId: number }
  /** Reserves `STREAM_IDS_PER_RESERVATION` stream ids for the proposer. The outcome carries `firstStreamId`. */
  | { readonly type: "reserve_ids" }
  // The cluster.
  /** Has no effect but its version, which keeps out the nodes that cannot read Kafka's records. */
  | { readonly type: "enable_kafka" }
  /** GC hold: nothing is deleted from the store until `untilMs`, in database time. Null releases the hold. */
  | { readonly type: "hold_removal"; readonly untilMs: number | null }
  /** Ensures that ids below these values are never allocated again. Values below the current counters have no effect. */
  | { readonly type: "raise_ids"; readonly nextStreamId: number; readonly nextObjectId: number }
  // Streams.
  | {
      readonly type: "create_stream";
      readonly streamId: number;
      readonly name: string;
      readonly settings: StreamSettings;
      readonly isClosed: boolean;
      readonly fork: ForkOrigin | null;
    }
  | { readonly type: "delete_stream"; readonly streamId: number }
  /** Rejected before `deadlineMs`, which is the deadline according to the owner or, for an unowned stream, the state. */
  | { readonly type: "expire_stream"; readonly streamId: number; readonly deadlineMs: number }
  | { readonly type: "trim_stream"; readonly streamId: number; readonly startOffset: number }
  /** The scope is a plain stream or a whole topic. Changes nothing unless it has the default type. */
  | { readonly type: "set_content_type"; readonly scopeId: number; readonly contentType: string }
  | { readonly type: "set_retention"; readonly streamId: number; readonly change: RetentionChange }
  | {
      readonly type: "trim_for_retention";
      readonly streamId: number;
      readonly startOffset: number;
      /** The limits that `startOffset` was computed for. */
      readonly retention: Retention;
      /** The records below `startOffset` have timestamps below this. Null if they are removed because of the size limit. */
      readonly olderThanMs: number | null;
    }
  | { readonly type: "acquire_stream"; readonly streamId: number }
  | { readonly type: "release_stream"; readonly streamId: number; readonly deadlineMs: number | null; readonly walNumber: number }
  /** Completes a transfer in one step, so the stream always has an owner. Its TTL expires `remainingMs` after this command. */
  | {
      readonly type: "hand_over_stream";
      readonly streamId: number;
      readonly to: RegistrationName;
      readonly remainingMs: number;
      readonly walNumber: number;
    }
  | { readonly type: "start_transfer"; readonly streamId: number; readonly toNodeId: number; readonly deadlineMs: number }
  | { readonly type: "finish_transfer"; readonly streamId: number }
  | TopicCommand
  | PayloadCommand
  | FileCommand
  | TokenCommand
  // Objects.
  | {
      readonly type: "prepare_objects";
      /** One element per object: 64 random bits as 16 hex digits, used in the object's key. */
      readonly randoms: readonly string[];
      readonly expiresAtMs: number;
    }
  | {
      readonly type: "commit";
      /** The registration whose WAL is committed: the proposer itself, or a fenced registration. */
      readonly wal: RegistrationName;
      /** The WAL interval (from, to] whose records the objects hold. */
      readonly from: number;
      readonly to: number;
      readonly objects: readonly ObjectSummary[];
      /** Streams that were closed within the interval. */
      readonly closedStreams: readonly number[];
    }
  | { readonly type: "compact"; readonly inputs: readonly number[]; readonly outputs: readonly ObjectSummary[] }
  /** Abandons prepared objects that will not be committed. */
  | { readonly type: "destroy_objects"; readonly objectIds: readonly number[] }
  | { readonly type: "remove_objects"; readonly objectIds: readonly number[] };

export type RejectionCode =
  | "proposer_dead" // the proposer is unknown, fenced or ended
  | "epoch_conflict" // register: another registration of this node id is current
  | "unknown_registration"
  | "already_fenced"
  | "not_fenced"
  | "already_ended"
  | "wal_position" // end, commit, release, hand-over: not the committed position
  | "name_taken" // create: a stream or a topic has the name
  | "id_taken"
  | "unknown_stream"
  | "not_owner" // the proposer does not own the stream
  | "owned" // acquire: another registration owns it
  | "owner_in_recovery" // the owner is fenced and not ended
  | "not_due" // expire: the deadline is not reached; retention trim: the current limits do not call for it
  | "expired" // acquire: past the deadline; the stream was removed
  | "transfer_pending"
  | "no_transfer"
  | "unknown_node"
  | "node_alive"
  | "unknown_object"
  | "object_state" // the object is not in the state that the command requires
  | "fork_source" // the source is unknown, deleted, or not owned by the proposer
  | "stale_version" // proposed by a node that does not support the cluster's command version
  | "topic_state" // the kind or status of the topic, stream or segment does not allow the command
  | "layout" // the segments or the partition count are not the topic's current ones
  | "segment_limit" // the topic's minimum or maximum number of segments
  | "reshape_pending"
  | "gc_held" // layouts do not change during a GC hold
  | "unknown_token"
  | "token_limit"
  | "batch_order"; // out of sequence for its registration: a delayed retry of an older batch

/** The result of applying one command, with any numeric values that the proposer needs. */
export type Outcome =
  | { readonly applied: true; readonly details: Readonly<Record<string, number>> }
  | { readonly applied: false; readonly code: RejectionCode; readonly details: Readonly<Record<string, number>> };
