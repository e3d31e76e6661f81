/** The commands that create, change and remove topics, and the values that they carry. */
import type { RegistrationName } from "../../lib/identity/registration.ts";
import type { HashRange } from "../../lib/key-hash.ts";
import type { Retention, RetentionChange } from "./retention.ts";

/** How many segments an elastic topic may have, and at what load they are split and merged. */
export interface Scaling {
  readonly minSegments: number;
  readonly maxSegments: number;
  readonly splitRecordsPerSec: number;
  readonly splitBytesPerSec: number;
  readonly splitAfterMs: number;
  readonly mergeAfterMs: number;
}

/** In stored order. */
export const SCALING_MEMBERS = [
  "minSegments",
  "maxSegments",
  "splitRecordsPerSec",
  "splitBytesPerSec",
  "splitAfterMs",
  "mergeAfterMs",
] as const satisfies readonly (keyof Scaling)[];

export type ReshapeAction = "split" | "merge";

/** A new segment and its first owner. The proposer owns it instead if that registration is no longer live. */
export interface Placement {
  readonly streamId: number;
  readonly owner: RegistrationName;
}

export interface SealedParent {
  readonly streamId: number;
  readonly finalOffset: number;
  /** No record of this segment or its ancestors has a later timestamp, and none of its descendants an earlier one. */
  readonly lastTimestampMs: number;
}

export interface NewChild extends HashRange {
  readonly streamId: number;
}

export type TopicCommand =
  /** The topic's id is the stream id of its first segment. Elastic segments get equal ranges. */
  | {
      readonly type: "create_topic";
      readonly name: string;
      readonly contentType: string;
      readonly retention: Retention | null;
      /** Null for a partitioned topic. */
      readonly scaling: Scaling | null;
      readonly segments: readonly Placement[];
    }
  /** Adds partitions. If `topicId` is a plain stream, it becomes partition 0; only its owner may propose that. */
  | { readonly type: "grow_topic"; readonly topicId: number; readonly fromCount: number; readonly added: readonly Placement[] }
  | { readonly type: "configure_topic"; readonly topicId: number; readonly retention: RetentionChange; readonly scaling: Partial<Scaling> }
  /** Starts a close or a delete, which the segments' owners then carry out. */
  | { readonly type: "mark_topic"; readonly topicId: number; readonly mark: "close" | "delete" }
  /** Asks the owner to split one segment, or to merge two neighbours. `streamIds` are in range order. */
  | {
      readonly type: "request_reshape";
      readonly streamIds: readonly number[];
      readonly reason: string;
      /** An operator's request is carried out even if the segment's load comes from one key. */
      readonly isManual: boolean;
      readonly deadlineMs: number;
    }
  /** Records why segments were not split or merged, and withdraws their request. */
  | { readonly type: "skip_reshape"; readonly action: ReshapeAction; readonly streamIds: readonly number[]; readonly reason: string }
  /** Seals the parents and creates the children, owned by the proposer. Both are in range order. */
  | { readonly type: "reshape"; readonly parents: readonly SealedParent[]; readonly children: readonly NewChild[]; readonly reason: string }
  /** Confirms that a segment of a closing topic is durably closed. */
  | { readonly type: "close_segment"; readonly streamId: number }
  /** Removes a segment of a topic that is being deleted, or a sealed one that is no longer needed. */
  | { readonly type: "remove_segment"; readonly streamId: number };
