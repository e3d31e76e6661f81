/** The OpenAPI description of `/_sys/topics/{name}`, which both stream protocols serve. */
import { Type as t } from "@sinclair/typebox";
import type { TopicLayout } from "../../../../services/topics/topic-service.ts";
import { Count, NodeId, Nullable, OneOf, Rate, Timestamp } from "../../../../wire/schemas/parts.ts";
import type { ParameterSpec } from "./operation-spec.ts";
import { NAME_PARAMETER, type SharedRoute, type StreamOperation } from "./shared.ts";

const NOT_ELASTIC = "unless the topic is elastic";
const SegmentId = t.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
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

const Layout = t.Object(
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
    imports: t.Optional(
      Nullable(t.Array(ImportProducer, { description: "Only with `imports=true`" }), "if an owner is too old to list them"),
    ),
  },
  { $id: "TopicLayout" },
);

const Reshape = t.Union(
  [
    t.Object({ split: SegmentId }, { additionalProperties: false }),
    t.Object({ merge: t.Array(SegmentId, { minItems: 2, maxItems: 2, uniqueItems: true }) }, { additionalProperties: false }),
  ],
  { $id: "TopicReshape" },
);

const STATE_PARAMETER: ParameterSpec = {
  name: "state",
  in: "query",
  description: "`active` leaves the sealed segments out.",
  schema: t.String({ pattern: "^(active)?$" }),
};

const IMPORTS_PARAMETER: ParameterSpec = {
  name: "imports",
  in: "query",
  description: "`true` also lists the producers of `pico import`, which needs the segments' owners to respond.",
  schema: t.String({ pattern: "^(true)?$" }),
};

const SPLIT_AT_MS = 1_760_000_060_000;
const REASON = "requested by an operator";
const OWNED = { owner: 1, address: "http://127.0.0.1:4437", startSeq: 0 };
const PARENT = { ...OWNED, state: "sealed", parents: [], children: [1, 2], load: null, finalSeq: 5000, reason: null } as const;
const CHILD = { ...OWNED, state: "active", parents: [0], children: [], finalSeq: null, sealedAtMs: null, reason: REASON } as const;

const EXAMPLE: TopicLayout = {
  name: "/orders",
  id: 7,
  kind: "elastic",
  version: 2,
  closed: false,
  minSegments: 1,
  maxSegments: 64,
  omittedSegments: 0,
  segments: [
    { id: 0, lo: 0, hi: 2 ** 32, ...PARENT, createdAtMs: 1_760_000_000_000, sealedAtMs: SPLIT_AT_MS },
    { id: 1, lo: 0, hi: 2 ** 31, ...CHILD, createdAtMs: SPLIT_AT_MS, load: { recordsPerSec: 512, bytesPerSec: 65_536 } },
    { id: 2, lo: 2 ** 31, hi: 2 ** 32, ...CHILD, createdAtMs: SPLIT_AT_MS, load: { recordsPerSec: 480, bytesPerSec: 61_440 } },
  ],
  decisions: [{ atMs: SPLIT_AT_MS, action: "split", outcome: "done", segments: [0], children: [1, 2], reason: REASON }],
};

export function layoutOperations(path: string, { tag, responses, gone, tooLarge, badRequest, conflict }: SharedRoute): StreamOperation[] {
  const { 307: _anyNode, 412: _unconditional, ...shared } = responses;
  const get: StreamOperation["spec"] = {
    tag,
    summary: "Get a topic's layout",
    description: "Returns the segments with their key ranges, owners and load, and the latest splits and merges. Any node can respond.",
    parameters: [NAME_PARAMETER, STATE_PARAMETER, IMPORTS_PARAMETER],
    responses: {
      ...shared,
      200: { description: "The layout", schema: Layout, example: EXAMPLE },
      400: badRequest("parameter state must be active, or absent to list sealed segments too; it is x"),
      410: gone,
    },
  };
  const post: StreamOperation["spec"] = {
    tag,
    summary: "Split a segment, or merge two",
    description: "Changes an elastic topic's layout regardless of its load, and responds when that is done. Each key stays in order.",
    parameters: [NAME_PARAMETER, STATE_PARAMETER],
    body: {
      description: "The id of the segment to split, or the ids of two neighbours to merge.",
      isRequired: true,
      contents: { "application/json": { schema: Reshape, example: { split: 0 } } },
    },
    responses: {
      ...shared,
      200: { description: "The new layout", schema: Layout, example: EXAMPLE },
      400: badRequest("segments 1 and 4 of /orders are not neighbours; its active segments are 1, 3, 4, in key order"),
      ...(shared[404] === undefined ? {} : { 404: { ...shared[404], description: "No such topic or segment" } }),
      409: conflict(
        "A segment is already sealed, the topic is closed or at its minimum or maximum number of segments, or the owner skipped the request",
        "segment 0 of /orders is sealed; its active segments are 1, 2, in key order",
      ),
      413: { ...tooLarge, description: "The body is larger than 16 KiB" },
    },
  };
  return [
    { path, method: "GET", spec: get },
    { path, method: "POST", spec: post },
  ];
}
