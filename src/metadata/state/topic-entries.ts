/**
 * A topic's entries in the metadata state. The topic's own entry lists only its active segments. Each segment is a stream with a
 * hidden name, whose entry also holds its range, parents and seal, so a long history makes no row larger.
 */
import type { HashRange } from "../../domain/key-hash.ts";
import type { StreamSettings } from "../commands/command.ts";
import type { ReshapeAction, Scaling } from "../commands/topic-commands.ts";
import type { TableExport } from "./table-export.ts";

export interface TopicEntry extends TableExport {
  /** The stream id of the first segment. Never reused. */
  readonly topicId: number;
  readonly name: string;
  /** Every segment has the same settings. */
  readonly settings: StreamSettings;
  /** Null for a partitioned topic. */
  readonly scaling: Scaling | null;
  readonly createdAtMs: number;
  /** Starts at 1, and increases with each split, merge and growth. */
  readonly version: number;
  /** Stream ids: the partitions in order, or the active segments by ascending range. Shrinks while the topic is being deleted. */
  readonly active: readonly number[];
  readonly nextSegmentId: number;
  /** The sum of the final offsets of all removed segments. Tells a reader whether it missed any of their records. */
  readonly removedRecords: number;
  /** `closing` and `deleting` last until every segment's owner has done its part. Only an `open` topic changes its layout. */
  readonly status: "open" | "closing" | "closed" | "deleting";
  /** The latest ones, newest first. */
  readonly decisions: readonly ReshapeDecision[];
}

export interface ReshapeDecision {
  readonly atMs: number;
  readonly action: ReshapeAction;
  /** Segment ids. */
  readonly segments: readonly number[];
  /** Empty if the reshape was skipped. */
  readonly children: readonly number[];
  readonly reason: string;
}

/** What a stream's entry holds in addition if it is a segment of a topic. A partition has the whole hash space as its range. */
export interface SegmentDetails extends HashRange {
  readonly topicId: number;
  /** Counts up from 0 within the topic, so it is higher than the ids of all ancestors. */
  readonly segmentId: number;
  /** Segment ids, in range order. They may have been removed. */
  readonly parents: readonly number[];
  /** The index of the command that added the segment to an existing topic, or 0 if it came with the topic. */
  readonly addedIndex: number;
  /** Why the parents were split or merged, or "" if there are none. */
  readonly reason: string;
  /** Null while the segment is active. */
  readonly seal: SegmentSeal | null;
  /** Ignored after its deadline. */
  readonly request: ReshapeRequest | null;
  /** When a split or merge of this segment was last skipped. */
  readonly skippedAtMs: number | null;
}

export interface SegmentSeal {
  readonly atMs: number;
  readonly finalOffset: number;
  /** No record of this segment or its ancestors has a later timestamp, and none of its descendants an earlier one. */
  readonly lastTimestampMs: number;
  /** Segment ids, in range order. */
  readonly children: readonly number[];
}

/** Both segments of a merge hold the same request. */
export interface ReshapeRequest {
  /** One for a split; two, in range order, for a merge. */
  readonly streamIds: readonly number[];
  readonly reason: string;
  readonly isManual: boolean;
  readonly deadlineMs: number;
}

/** A client's stream name begins with a slash, so it cannot be one of these. They read well in messages. */
export function segmentName(topic: Pick<TopicEntry, "name" | "scaling">, segmentId: number): string {
  return `${segmentNoun(topic)} ${segmentId} of ${topic.name}`;
}

export function segmentNoun(topic: Pick<TopicEntry, "scaling">): "partition" | "segment" {
  return topic.scaling === null ? "partition" : "segment";
}

/** Returns the segment's request, or null if it has none at database time `atMs`. */
export function pendingRequestOf({ request }: SegmentDetails, atMs: number): ReshapeRequest | null {
  return request !== null && atMs < request.deadlineMs ? request : null;
}
