/** The OpenAPI description of `/_streams/{name}`, which both stream protocols serve. */
import { Type as t } from "@sinclair/typebox";
import type { ResponseSpec } from "./operation-spec.ts";
import { NAME_PARAMETER, type StreamOperation } from "./shared.ts";

const Limit = (description: string) =>
  t.Union([t.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }), t.Null()], { description: `${description}; null for no limit` });

const MEMBERS = {
  kafkaTopic: t.Null({ description: "Always null, because there is no Kafka listener" }),
  partitions: t.Literal(1),
  retentionMs: Limit("Records older than this many milliseconds are trimmed"),
  retentionBytes: Limit("All but the newest records that hold this many bytes are trimmed"),
};

const StreamConfig = t.Object(MEMBERS, { $id: "StreamConfig" });
const StreamConfigPatch = t.Partial(t.Object(MEMBERS, { additionalProperties: false }), { $id: "StreamConfigPatch" });

const EXAMPLE = { kafkaTopic: null, partitions: 1, retentionMs: 86_400_000, retentionBytes: null };

/** What differs between the protocols. */
export interface ConfigProtocol {
  readonly path: string;
  readonly tag: string;
  /** The responses that all of the protocol's stream operations share. */
  readonly responses: Readonly<Record<number, ResponseSpec>>;
  readonly gone: ResponseSpec;
  readonly tooLarge: ResponseSpec;
  readonly badRequest: (message: string) => ResponseSpec;
}

export function configOperations({ path, tag, responses, gone, tooLarge, badRequest }: ConfigProtocol): StreamOperation[] {
  const { 412: _unconditional, ...shared } = responses;
  const get: StreamOperation["spec"] = {
    tag,
    summary: "Get a stream's configuration",
    description: "Returns the stream's retention. Does not renew a sliding TTL.",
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
      410: gone,
      413: { ...tooLarge, description: "The body is larger than 16 KiB" },
    },
  };
  return [
    { path, method: "GET", spec: get },
    { path, method: "PATCH", spec: patch },
  ];
}
