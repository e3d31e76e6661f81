/** The document at `/_sys/topics/{name}`. The service and the route take their types from it. */
import { Type as t } from "@sinclair/typebox";
import { Count, type Document, NodeId, Nullable, OneOf, Rate, Timestamp } from "./parts.ts";

const NOT_ELASTIC = "unless the topic is elastic";
export const SegmentId = t.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const SegmentIds = (description: string) => t.Array(SegmentId, { description });

const Segment = t.Object(
  {
    id: Count("Counts up from 0 and is never reused. For a partition, its number"),
    state: OneOf(["active", "sealed"], "A segment is sealed when it is split or merged. Its records stay readable"),
    lo: Nullable(Count("First key hash of the segment's range"), NOT_ELASTIC),
    hi: Nullable(Count("First key hash after the range, at most 2^32"), NOT_ELASTIC),
    parents: SegmentIds("The segments that it continues. They may have been removed"),
    children: SegmentIds("The segments that continue it; empty while it is active"),
    owner: Nullable(NodeId("Id of the owner"), "while the segment is unowned"),
    address: Nullable(t.String({ description: "URL of the owner's listener" }), "if there is no live owner, or nodes proxy requests"),
    load: Nullable(
      t.Object({ recordsPerSec: Rate("Records appended"), bytesPerSec: Rate("Bytes appended") }, { description: "Recent appends" }),
      "if the segment is sealed, or its owner has sent no recent report",
    ),
    startSeq: Count("The trim point: the first position that can still be read"),
    finalSeq: Nullable(Count("The position after its last record"), "while it is active"),
    createdAtMs: Timestamp("When it was created"),
    sealedAtMs: Nullable(Timestamp("When it was sealed"), "while it is active"),
    reason: Nullable(t.String({ description: "Why its parents were split or merged" }), "if it has no parents"),
  },
  { $id: "TopicSegment" },
);

const Decision = t.Object(
  {
    atMs: Timestamp("When it was made"),
    action: OneOf(["split", "merge"], "What was requested"),
    outcome: OneOf(["done", "skipped"], "Whether the layout changed"),
    segments: SegmentIds("The segment to split, or the two to merge"),
    children: SegmentIds("The new segments; empty if it was skipped"),
    reason: t.String({ description: "Why it was done or skipped" }),
  },
  { $id: "TopicDecision" },
);

const ImportProducer = t.Object({
  id: t.String({ description: "A producer id that starts with `pico-import-`" }),
  epoch: Count("The producer's epoch"),
  lastSeq: Count("The highest sequence that any segment has accepted"),
  lastUsedMs: Timestamp("When that request was accepted"),
});

const HotKey = t.Object(
  {
    segment: Count("The id of the overloaded segment"),
    share: t.Number({ minimum: 0, maximum: 1, description: "The key's estimated share of the segment's load" }),
    key: t.Optional(
      t.String({
        description: "The key's first 1,024 bytes. Absent if the token may not read the records, or if they are routed by their producer",
      }),
    ),
    key_b64: t.Optional(t.String({ description: "The same in base64, instead of `key`, if the bytes are not UTF-8" })),
  },
  { $id: "TopicHotKey" },
);

export const Layout = t.Object(
  {
    name: t.String({ description: "Name as stored, not percent-encoded" }),
    id: Count("Never reused; a topic that is recreated under the same name gets a new id"),
    kind: OneOf(["elastic", "partitioned", "stream"], "A plain stream is described as one partition"),
    version: Count("Increases with each split, merge and growth; 0 for a plain stream"),
    closed: t.Boolean({ description: "Closed for appends" }),
    minSegments: Nullable(Count("Merges stop at this many active segments"), NOT_ELASTIC),
    maxSegments: Nullable(Count("Splits stop at this many active segments"), NOT_ELASTIC),
    omittedSegments: Count("Older sealed segments that are not listed"),
    segments: t.Array(Segment, { description: "The active and the newest sealed segments, by ascending id" }),
    decisions: t.Array(Decision, { description: "The latest splits and merges, including skipped ones, newest first" }),
    hotKeys: t.Optional(
      t.Array(HotKey, { description: "The keys that carry more than half of an overloaded segment's load. Only with `hotKeys=true`" }),
    ),
    hasMixedPartitioners: t.Optional(
      t.Boolean({
        description:
          "Whether some keys are in librdkafka's partitions, and others in those of Kafka's Java client. Only with `partitioners=true`",
      }),
    ),
    imports: t.Optional(t.Array(ImportProducer, { description: "Only with `imports=true`" })),
  },
  { $id: "TopicLayout" },
);

export type TopicLayout = Document<typeof Layout>;
export type HotKeyLayout = Document<typeof HotKey>;
export type SegmentLayout = Document<typeof Segment>;
