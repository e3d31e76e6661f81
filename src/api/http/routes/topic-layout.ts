/** `GET` and `POST /_sys/topics/{name}`, in both protocols: show and change a topic's layout. */

import { Type as t } from "@sinclair/typebox";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { invalidBody } from "../../../lib/errors.ts";
import type { SegmentHotKey } from "../../../services/topics/topic-service.ts";
import { keyMembersOf } from "../../../wire/key-members.ts";
import { Expecting, readValue } from "../../../wire/schemas/read-value.ts";
import type { HotKeyLayout, TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import { Layout, SegmentId } from "../../../wire/schemas/topic-layout.ts";
import { eitherOnStream, onStream } from "../access/permissions.ts";
import type { StreamProtocol } from "../pipeline/stream-protocol.ts";
import type { Exchange } from "../server/exchange.ts";
import { failure, GONE, invalid, JSON_TOO_LARGE, NOT_FOUND } from "./framework/operation-spec.ts";
import { type QueryValues, readQuery, STREAM_NAME } from "./framework/parameters.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const ChosenId = Expecting("the id of a segment", SegmentId);
const Split = t.Object({ split: ChosenId }, { additionalProperties: false });
const Merge = t.Object(
  {
    merge: Expecting(
      "a list of two different segment ids, such as [4, 5]",
      t.Array(ChosenId, { minItems: 2, maxItems: 2, uniqueItems: true }),
    ),
  },
  { additionalProperties: false },
);

const QUERY = {
  state: {
    description: "`active` leaves the sealed segments out.",
    schema: Expecting("active, or absent to list sealed segments too", t.String({ pattern: "^(active)?$" })),
  },
  hotKeys: {
    description: "`true` also lists the hot keys. They are named only to a token that may read the topic's records.",
    schema: Expecting("true, or absent", t.String({ pattern: "^(true)?$" })),
  },
  partitioners: {
    description: "`true` also samples the keys of the partitions for `hasMixedPartitioners`, if the token may read the topic's records.",
    schema: Expecting("true, or absent", t.String({ pattern: "^(true)?$" })),
  },
  imports: {
    description: "`true` also lists the producers of `pico import`, which needs the segments' owners to respond.",
    schema: Expecting("true, or absent", t.String({ pattern: "^(true)?$" })),
  },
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

const FAMILY = { listeners: ["pico", "durableStreams"], parameters: { name: STREAM_NAME } } as const;

const route = routeOf(FAMILY);

const describe = route({
  method: "GET",
  path: "/_sys/topics/{name}",
  // Producers route by the layout, and groups find their start in it. Kafka's Metadata shows it to the same tokens.
  permission: eitherOnStream("head", "view", "append"),
  summary: "Get a topic's layout",
  description: "Returns the segments with their key ranges, owners and load, and the latest splits and merges. Any node can respond.",
  query: QUERY,
  responses: {
    200: { description: "The layout", schema: Layout, example: EXAMPLE },
    400: invalid("parameter state must be active, or absent to list sealed segments too; it is x"),
    404: NOT_FOUND,
    410: GONE,
  },
  handle: ({ protocol, exchange, params, query }) => layoutOf(protocol, exchange, params.name, query()),
});

const reshape = route({
  method: "POST",
  path: "/_sys/topics/{name}",
  isRepeatable: true,
  permission: onStream("create"),
  summary: "Split a segment, or merge two",
  description: "Changes an elastic topic's layout regardless of its load, and responds when that is done. Each key stays in order.",
  query: { state: QUERY.state },
  body: {
    description: "The id of the segment to split, or the ids of two neighbours to merge.",
    schema: t.Union([Split, Merge], { $id: "TopicReshape" }),
    example: { split: 0 },
  },
  responses: {
    200: { description: "The new layout", schema: Layout, example: EXAMPLE },
    400: invalid("segments 1 and 4 of /orders are not neighbours; its active segments are 1, 3, 4, in key order"),
    404: { ...NOT_FOUND, description: "No such topic or segment" },
    409: failure(
      "A segment is already sealed, the topic is closed or at its minimum or maximum number of segments, or the owner skipped the request",
      "conflict",
      "segment 0 of /orders is sealed; its active segments are 1, 2, in key order",
    ),
    413: JSON_TOO_LARGE,
  },
  async handle({ protocol, context, exchange, params: { name }, uncheckedBody }) {
    const query = readQuery(QUERY, exchange);
    await context.topics.reshape(name, readReshape(await uncheckedBody()));
    return layoutOf(protocol, exchange, name, query);
  },
});

/** Returns the id of the segment to split, or the ids of the two to merge. */
function readReshape(body: JsonObject): readonly number[] {
  const fields = Object.keys(body).join();
  if (fields === "split") return [readValue(Split, body, "the body").split];
  if (fields === "merge") return readValue(Merge, body, "the body").merge;
  throw invalidBody('the body must have exactly one member, as in {"split": 3} or {"merge": [4, 5]}');
}

async function layoutOf(
  { context, listener }: StreamProtocol,
  { grant }: Exchange,
  name: string,
  { state, hotKeys, partitioners, imports }: QueryValues<typeof QUERY>,
): Promise<TopicLayout> {
  const { topics } = context;
  const layout = await topics.describe(name, listener, state === "active");
  const mayRead = grant === null || grant.allows("view", name);
  return {
    ...layout,
    ...(hotKeys && { hotKeys: (await topics.hotKeysOf(layout.id, listener)).map((hotKey) => describeHotKey(hotKey, mayRead)) }),
    ...(partitioners && mayRead && { hasMixedPartitioners: await context.partitioners.isMixed(name) }),
    ...(imports && { imports: await topics.importsOf(name, listener) }),
  };
}

function describeHotKey({ segmentId, share, key }: SegmentHotKey, mayRead: boolean): HotKeyLayout {
  return { segment: segmentId, share: Math.round(share * 100) / 100, ...keyMembersOf(mayRead ? key : null) };
}

export const LAYOUT_ROUTES: RouteFamily = { ...FAMILY, routes: [describe, reshape] };
