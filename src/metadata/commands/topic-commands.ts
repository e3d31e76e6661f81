/** The commands that create, change and remove topics, and the values that they carry. */

import type { CommandDefinitions, CommandIn } from "./definition.ts";
import { changes, enumeration, flag, list, optional, registration, struct, text, type ValueOf, varint } from "./field-format.ts";
import { Retention, RetentionChange } from "./retention.ts";
import { StreamOptions } from "./stream-options.ts";

const SCALING_FIELDS = {
  minSegments: varint,
  maxSegments: varint,
  splitRecordsPerSec: varint,
  splitBytesPerSec: varint,
  splitAfterMs: varint,
  mergeAfterMs: varint,
};

/** How many segments an elastic topic may have, and at what load they are split and merged. */
export const Scaling = struct(SCALING_FIELDS);
export type Scaling = ValueOf<typeof Scaling>;

export const ReshapeAction = enumeration("reshape action", { split: 0, merge: 1 });
export type ReshapeAction = ValueOf<typeof ReshapeAction>;

/** A new segment and its first owner. The proposer owns it instead if that registration is no longer live. */
const Placement = struct({ streamId: varint, owner: registration });
export type Placement = ValueOf<typeof Placement>;

const SealedParent = struct({
  streamId: varint,
  finalOffset: varint,
  /** No record of this segment or its ancestors has a later timestamp, and none of its descendants an earlier one. */
  lastTimestampMs: varint,
});

const NewChild = struct({ streamId: varint, lo: varint, hi: varint });

export const RESHAPE_REQUEST_FIELDS = {
  /** One for a split; two, in range order, for a merge. */
  streamIds: list(varint),
  reason: text,
  /** An operator's request is carried out even if the segment's load comes from one key. */
  isManual: flag,
  deadlineMs: varint,
};

const CREATE_FIELDS = {
  name: text,
  contentType: text,
  retention: optional(Retention),
  scaling: optional(Scaling),
  segments: list(Placement),
};

export const TOPIC_COMMANDS = {
  /** The topic's id is the stream id of its first segment. Elastic segments get equal ranges. A partitioned topic has no `scaling`. */
  create_topic: { number: 48, since: 4, fields: CREATE_FIELDS },
  create_topic_with_options: { number: 122, since: 9, fields: { ...CREATE_FIELDS, options: StreamOptions } },
  /** Adds partitions. If `topicId` is a plain stream, it becomes partition 0; only its owner may propose that. */
  grow_topic: { number: 49, since: 4, fields: { topicId: varint, fromCount: varint, added: list(Placement) } },
  configure_topic: {
    number: 50,
    since: 4,
    fields: { topicId: varint, retention: RetentionChange, scaling: changes(SCALING_FIELDS) },
  },
  /** Starts a close or a delete, which the segments' owners then carry out. */
  mark_topic: { number: 51, since: 4, fields: { topicId: varint, mark: enumeration("topic mark", { close: 0, delete: 1 }) } },
  /** Asks the owner to split one segment, or to merge two neighbours. */
  request_reshape: { number: 52, since: 4, fields: RESHAPE_REQUEST_FIELDS },
  /** Records why segments were not split or merged, and withdraws their request. */
  skip_reshape: { number: 53, since: 4, fields: { action: ReshapeAction, streamIds: list(varint), reason: text } },
  /** Seals the parents and creates the children, owned by the proposer. Both are in range order. */
  reshape: { number: 54, since: 4, fields: { parents: list(SealedParent), children: list(NewChild), reason: text } },
  /** Confirms that a segment of a closing topic is durably closed. */
  close_segment: { number: 55, since: 4, fields: { streamId: varint } },
  /** Removes a segment of a topic that is being deleted, or a sealed one that is no longer needed. */
  remove_segment: { number: 56, since: 4, fields: { streamId: varint } },
} satisfies CommandDefinitions;

export type TopicCommand = CommandIn<typeof TOPIC_COMMANDS>;
