/** The OpenAPI description of `/_streams/{name}`, which both stream protocols serve. */
import { Type as t } from "@sinclair/typebox";
import { settingSchema, valueSchema } from "../../../../wire/schemas/settings.ts";
import { byName } from "../../../../wire/setting.ts";
import { COMMON_SETTINGS, HEADER_SETTINGS, SCALING_SETTINGS, STREAM_SETTINGS } from "../../../../wire/stream-settings.ts";
import { FILES_MEMBERS, FILES_PATCH_MEMBERS, flushOperation } from "./files.ts";
import type { HeaderSpec } from "./operation-spec.ts";
import { header, NAME_PARAMETER, type SharedRoute, type StreamOperation } from "./shared.ts";

const { contentType, partitions } = STREAM_SETTINGS;

const MEMBERS = {
  kafkaTopic: t.Union([t.String(), t.Null()], {
    description: "The name for Kafka clients, which follows from the path and cannot be changed. Null if they cannot name it",
  }),
  contentType: valueSchema(contentType.type, { description: contentType.description }),
  partitions: t.Union([valueSchema(partitions.type), t.Null()], { description: partitions.description }),
  ...byName(COMMON_SETTINGS, settingSchema),
  ...byName(SCALING_SETTINGS, (setting) => t.Optional(settingSchema(setting))),
};

const StreamConfig = t.Object({ ...MEMBERS, ...FILES_MEMBERS }, { $id: "StreamConfig" });
const StreamConfigPatch = t.Partial(t.Object({ ...MEMBERS, ...FILES_PATCH_MEMBERS }, { additionalProperties: false }), {
  $id: "StreamConfigPatch",
});

const EXAMPLE = {
  kafkaTopic: "orders",
  contentType: "application/json",
  partitions: 1,
  ...byName(COMMON_SETTINGS, (setting) => setting.default),
  retentionMs: 86_400_000,
};

/** The response headers that report a stream's lifetime and settings. */
export function settingResponseHeaders(prefix: "Pico" | "Stream"): Readonly<Record<string, HeaderSpec>> {
  const texts = [
    ["TTL", "Sliding TTL in seconds"],
    ["Expires-At", "Expiry time in RFC 3339 format"],
    ...HEADER_SETTINGS.map((setting) => [setting.header.name, setting.header.responseText ?? setting.description]),
  ];
  return Object.fromEntries(texts.map(([name, text]) => [`${prefix}-${name}`, header(`${text}, if set`)]));
}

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
