/** The OpenAPI description of `/_streams/{name}`, which both stream protocols serve. */
import { type TSchema, Type as t } from "@sinclair/typebox";
import { CONTENT_TYPE_BYTES_MAX, PARTITIONS_MAX, TOPIC_SEGMENTS_MAX } from "../../../../lib/limits.ts";
import { DEFAULT_POLICY } from "../../../../services/topics/service/lifecycle.ts";
import { FILES_MEMBERS, FILES_PATCH_MEMBERS, flushOperation } from "./files.ts";
import { NAME_PARAMETER, type SharedRoute, type StreamOperation } from "./shared.ts";

const Limit = (description: string) =>
  t.Union([t.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }), t.Null()], { description: `${description}; null for no limit` });

const MEMBERS = {
  kafkaTopic: t.Union([t.String(), t.Null()], {
    description: "The name for Kafka clients, which follows from the path and cannot be changed. Null if they cannot name it",
  }),
  contentType: t.String({
    maxLength: CONTENT_TYPE_BYTES_MAX,
    description: "The type of the records. Only `application/octet-stream`, the default, can be changed, and that cannot be undone",
  }),
  partitions: t.Union([t.Integer({ minimum: 1, maximum: PARTITIONS_MAX }), t.Null()], {
    description: "1 for a plain stream, null for an elastic topic. It can only grow, which remaps keys and makes a plain stream a topic",
  }),
  retentionMs: Limit("Records older than this many milliseconds are trimmed"),
  retentionBytes: Limit("All but the newest records that hold this many bytes are trimmed"),
};

const SegmentCount = (description: string) => t.Optional(t.Integer({ minimum: 1, maximum: TOPIC_SEGMENTS_MAX, description }));

function Policy(member: keyof typeof DEFAULT_POLICY, minimum: number, description: string): TSchema {
  const value = t.Integer({ minimum, maximum: Number.MAX_SAFE_INTEGER });
  return t.Optional(t.Union([value, t.Null()], { description: `${description}; null restores the default of ${DEFAULT_POLICY[member]}` }));
}

const ELASTIC_MEMBERS = {
  minSegments: SegmentCount("Elastic topics only: the fewest active segments"),
  maxSegments: SegmentCount("Elastic topics only: the most active segments"),
  splitRecordsPerSec: Policy("splitRecordsPerSec", 1, "Elastic topics only: a segment splits above this many records per second"),
  splitBytesPerSec: Policy("splitBytesPerSec", 1, "Elastic topics only: a segment splits above this many bytes per second"),
  splitAfterMs: Policy("splitAfterMs", 0, "Elastic topics only: how long the load must stay above a limit before a split"),
  mergeAfterMs: Policy("mergeAfterMs", 0, "Elastic topics only: how long two neighbours must stay quiet before a merge"),
};

const StreamConfig = t.Object({ ...MEMBERS, ...ELASTIC_MEMBERS, ...FILES_MEMBERS }, { $id: "StreamConfig" });
const StreamConfigPatch = t.Partial(t.Object({ ...MEMBERS, ...ELASTIC_MEMBERS, ...FILES_PATCH_MEMBERS }, { additionalProperties: false }), {
  $id: "StreamConfigPatch",
});

const EXAMPLE = { kafkaTopic: "orders", contentType: "application/json", partitions: 1, retentionMs: 86_400_000, retentionBytes: null };

export function configOperations(path: string, route: SharedRoute): StreamOperation[] {
  const { tag, responses, gone, tooLarge, badRequest, conflict } = route;
  const { 412: _unconditional, ...shared } = responses;
  const get: StreamOperation["spec"] = {
    tag,
    summary: "Get a stream's configuration",
    description:
      "Returns the content type, the retention, the number of partitions and the state of any files, and for an elastic topic its limits and policy. Does not renew a sliding TTL.",
    parameters: [NAME_PARAMETER],
    responses: {
      ...shared,
      200: { description: "The configuration", schema: StreamConfig, example: EXAMPLE },
      400: badRequest('stream name "/a/%zz" has a malformed percent escape, or one that is not UTF-8'),
      410: gone,
    },
  };
  const patch: StreamOperation["spec"] = {
    tag,
    summary: "Change a stream's configuration",
    description: "Records outside the new limits are trimmed soon afterwards, and cannot be brought back. Does not renew a sliding TTL.",
    parameters: [NAME_PARAMETER],
    body: {
      description: "The members to change. An absent member is kept, and `null` removes a limit.",
      isRequired: true,
      contents: { "application/json": { schema: StreamConfigPatch, example: { retentionMs: EXAMPLE.retentionMs } } },
    },
    responses: {
      ...shared,
      200: { description: "The new configuration, which is durable", schema: StreamConfig, example: EXAMPLE },
      400: badRequest("retentionMs must be a whole number from 0 to 2^53-1, or null for no limit; it is -1"),
      409: conflict(
        "The topic or stream is closed, so it cannot grow; or its content type is not the default, so it cannot change",
        "topic /orders is closed and cannot grow",
      ),
      410: gone,
      413: { ...tooLarge, description: "The body is larger than 16 KiB" },
    },
  };
  return [
    { path, method: "GET", spec: get },
    { path, method: "PATCH", spec: patch },
    { path, method: "POST", spec: flushOperation(route) },
  ];
}
