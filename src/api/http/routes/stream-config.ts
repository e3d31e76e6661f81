/**
 * `GET` and `PATCH /_streams/{name}`: the configuration as a JSON document. A stream's owner serves it, and any node a topic's.
 * `POST ?flush` exports the stream's records as files now, on any node.
 */
import { Type as t } from "@sinclair/typebox";
import { FILES_INTERVAL_MS_DEFAULT } from "../../../domain/limits.ts";
import type { TypedColumn } from "../../../domain/typed-column.ts";
import { invalidBody, PicoError } from "../../../lib/errors.ts";
import type { StreamSettings } from "../../../metadata/commands/command.ts";
import type { Scaling } from "../../../metadata/commands/topic-commands.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { actsOfChange } from "../../../services/audit/acts.ts";
import { readColumns } from "../../../services/export/formats/column-list.ts";
import { CHANGE_PERMISSIONS, permissionsForChange } from "../../../services/streams/settings-rights.ts";
import { BODY_BYTES_MAX, invalidMember } from "../../../wire/json-object.ts";
import { kafkaNameOf } from "../../../wire/kafka-name.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { byName, describeDefault, describeType, isValid, type Setting, type SettingValue, storedValue } from "../../../wire/setting.ts";
import {
  COLUMN_SETTINGS,
  COMMON_SETTINGS,
  FILES_SETTINGS,
  FORMAT_SETTINGS,
  SCALING_SETTINGS,
  SETTINGS,
  type SettingsChange,
  toChange,
} from "../../../wire/stream-settings.ts";
import { onStream } from "../access/permissions.ts";
import type { Exchange } from "../server/exchange.ts";
import { findTopic } from "../topics/routing.ts";
import type { Call } from "./framework/call.ts";
import { failure, GONE, invalid, JSON_TOO_LARGE, NOT_FOUND, REDIRECT } from "./framework/operation-spec.ts";
import { STREAM_NAME } from "./framework/parameters.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";
import { CONFIG_EXAMPLE, FlushedFiles, filesMembers, StreamConfig, StreamConfigPatch } from "./stream-config-documents.ts";

interface ConfigChange extends Omit<SettingsChange, "basics"> {
  readonly contentType: string | null;
  readonly partitions: number | null;
  readonly columns: readonly TypedColumn[] | null;
  /** Undefined if the request does not say. */
  readonly isBackfill: boolean | undefined;
}

/** The error for any other request under `/_streams`. */
export function notAConfigRequest(): PicoError {
  return new PicoError("not_found", "use GET or PATCH /_streams/{name} to read or change a stream's configuration", { what: "path" });
}

const FAMILY = {
  listeners: ["pico", "durableStreams"],
  // In the Pico protocol, a PUT is an attempt to create a stream under a reserved name, and gets 400.
  locate: ({ method, rawPath }: Exchange) => (method === "PUT" ? null : { path: rawPath }),
  parameters: { name: STREAM_NAME },
} as const;
const INVALID_NAME = invalid('stream name "/a/%zz" has a malformed percent escape, or one that is not UTF-8');
const ON_OWNER = { 307: REDIRECT, 404: NOT_FOUND, 410: GONE };

type ConfigCall = Call<{ readonly name: string }>;

const route = routeOf(FAMILY);

const get = route({
  method: "GET",
  path: "/_streams/{name}",
  permission: onStream("head"),
  summary: "Get a stream's configuration",
  description:
    "Returns the content type, the retention, the settings of compaction, the number of partitions and the state of any files, and for an elastic topic its limits and policy. Does not renew a sliding TTL.",
  responses: { ...ON_OWNER, 200: { description: "The configuration", schema: StreamConfig, example: CONFIG_EXAMPLE }, 400: INVALID_NAME },
  handle(call) {
    call.exchange.operation = "head";
    return serveConfig(call);
  },
});

const patch = route({
  method: "PATCH",
  path: "/_streams/{name}",
  audit: "handler",
  // A shorter retention trims.
  permission: onStream(...CHANGE_PERMISSIONS),
  variants: { unprotect: onStream(...permissionsForChange({ protection: "off" })) },
  summary: "Change a stream's configuration",
  description: "Records outside the new limits are trimmed soon afterwards, and cannot be brought back. Does not renew a sliding TTL.",
  body: {
    description: "The members to change. An absent member is kept, and `null` removes a limit.",
    schema: StreamConfigPatch,
    example: { retentionMs: CONFIG_EXAMPLE.retentionMs },
  },
  responses: {
    ...ON_OWNER,
    200: { description: "The new configuration, which is durable", schema: StreamConfig, example: CONFIG_EXAMPLE },
    400: invalid("retentionMs must be a whole number from 0 to 2^53-1, or null for no limit; it is -1"),
    409: failure(
      "The topic or stream is closed, so it cannot grow; or its content type is not the default, so it cannot change; or it is a fork or has forks, so it cannot be compacted; or a column would change its type; or it is protected, and the change would remove records (`protected`)",
      "conflict",
      "topic /orders is closed and cannot grow",
    ),
    413: JSON_TOO_LARGE,
  },
  handle: serveConfig,
});

const flush = route({
  method: "POST",
  path: "/_streams/{name}",
  isRepeatable: true,
  permission: onStream("append"),
  when: ({ rawQuery }) => new URLSearchParams(rawQuery).has("flush"),
  summary: "Flush a stream's files",
  description:
    "Responds once every acknowledged record of the stream or topic is in a file, or in a snapshot of its table, or with 503 and the cause after at most a minute. Any node serves it.",
  query: { flush: { description: "Selects the flush. Its value is ignored.", schema: t.String(), example: "true", required: true } },
  responses: {
    200: {
      description: "The records are in files",
      schema: FlushedFiles,
      example: {
        files: "parquet",
        filesIntervalMs: FILES_INTERVAL_MS_DEFAULT,
        filesStatus: { location: "s3://lake/files/orders", fileCount: 12, lagRecords: 0, error: null },
      },
    },
    400: INVALID_NAME,
    404: NOT_FOUND,
    409: failure("Files are off", "conflict", '/orders has no files to flush; set "files" in PATCH /_streams/orders'),
  },
  async handle({ context, exchange, params: { name }, respond }) {
    findTopic(context, exchange, name);
    await context.files.flush(name, AbortSignal.any([exchange.request.signal, context.stopping]));
    return respond(200, filesMembers(await context.files.statusAfterFlush(name, exchange.grant?.namePrefix)));
  },
});

export const CONFIG_ROUTES: RouteFamily = { ...FAMILY, routes: [get, patch, flush] };

/** The routes have no `owner`, because only a plain stream needs one. */
async function serveConfig(call: ConfigCall): Promise<Response> {
  const { protocol, context, exchange, params } = call;
  const isTopic = findTopic(context, exchange, params.name) !== null;
  const change = await readChange(call, params.name);
  if (isTopic) return reviewed(call, change, (allowed) => serveTopicConfig(call, params.name, allowed));
  exchange.gate = context.gate ?? null;
  return protocol.routing.route(exchange, params.name, () =>
    reviewed(call, change, (allowed) => serveStreamConfig(call, params.name, allowed)),
  );
}

/** Serves the request unless the protection, or the token's lack of the right to end it, forbids the change. */
async function reviewed(
  { context, exchange, params, audit }: ConfigCall,
  change: ConfigChange,
  serve: (change: ConfigChange) => Promise<Response>,
): Promise<Response> {
  if (exchange.method !== "PATCH") return serve(change);
  const effects = await context.topics.reviewChange(params.name, change);
  exchange.grant?.requireAll(permissionsForChange(effects), [{ exact: params.name }]);
  if (change.files.format) await context.queues.authorizedBy(exchange.grant).requireErrorsOf(params.name, "export");
  const given = context.queues.givenRetentionOptions(params.name, change, change.retention.ms !== undefined);
  return audit(actsOfChange(params.name, effects), () => serve({ ...change, options: { ...change.options, ...given } }));
}

async function serveStreamConfig(call: ConfigCall, name: string, change: ConfigChange): Promise<Response> {
  const { service, topics } = call.context;
  const [member] = Object.keys(change.scaling);
  if (member !== undefined) {
    await service.head(name);
    throw new PicoError("bad_request", `${member} applies only to elastic topics, and ${name} is a plain stream`, { what: member });
  }
  const isSameType = change.contentType !== null && change.contentType === (await service.head(name)).settings.contentType;
  await changeTypeAndFiles(call, name, isSameType ? { ...change, contentType: null } : change);
  if ((change.partitions ?? 1) > 1) return topicResponse(call, await topics.configure(name, change));
  const changed = Object.keys(change.options).length > 0 ? await topics.setOptions(name, change) : null;
  const isChange = Object.keys(change.retention).length > 0;
  const settings = changed ?? (isChange ? await service.setRetention(name, change.retention) : (await service.head(name)).settings);
  return configResponse(call, { name, settings, partitions: 1, scaling: null });
}

async function serveTopicConfig(call: ConfigCall, name: string, change: ConfigChange): Promise<Response> {
  await changeTypeAndFiles(call, name, change);
  return topicResponse(call, await call.context.topics.configure(name, change));
}

function topicResponse(call: ConfigCall, { name, settings, scaling, active }: TopicEntry): Promise<Response> {
  return configResponse(call, { name, settings, partitions: scaling === null ? active.length : null, scaling });
}

interface Config {
  readonly name: string;
  readonly settings: StreamSettings;
  readonly partitions: number | null;
  readonly scaling: Scaling | null;
}

/** The formats, the type and the columns come first, so that the first file has them. A shorter retention comes later, so that it removes no unexported record. */
async function changeTypeAndFiles({ context }: ConfigCall, name: string, change: ConfigChange): Promise<void> {
  const { contentType, columns, files, options, isBackfill } = change;
  if (isBackfill && (files.format ?? (await context.files.formatOf(name))) !== "iceberg") {
    throw new PicoError("conflict", `a backfill rewrites the files of a table, and ${name} has none turned on; set files to iceberg`);
  }
  const formats = byName(FORMAT_SETTINGS, (setting) => options[setting.name]);
  if (Object.keys(formats).length > 0) {
    await context.files.changeFormats(name, () => context.topics.setOptions(name, { options: formats, retention: {} }));
  }
  if (columns !== null || isBackfill) await context.files.setColumns(name, columns ?? context.files.columnsOf(name), isBackfill);
  if (contentType !== null) await context.topics.setContentType(name, contentType);
  if (Object.keys(files).length > 0) await context.files.configure(name, files);
}

async function configResponse(
  { protocol, exchange, respond }: ConfigCall,
  { name, settings, partitions, scaling }: Config,
): Promise<Response> {
  const { files } = protocol.context;
  const columns = files.columnsOf(name);
  return respond(200, {
    kafkaTopic: scaling === null ? kafkaTopicOf(exchange, name) : null,
    contentType: settings.contentType,
    partitions,
    ...byName(COMMON_SETTINGS, (setting) => storedValue(setting, settings)),
    ...scaling,
    ...(columns.length === 0 ? {} : { columns }),
    ...filesMembers(await files.status(name, exchange.grant?.namePrefix)),
  });
}

/** The name that the same token would use on the Kafka listener. */
function kafkaTopicOf({ grant }: Exchange, name: string): string | null {
  return kafkaNameOf(name, grant?.namePrefix);
}

async function readChange(call: ConfigCall, name: string): Promise<ConfigChange> {
  const { values, ...table } =
    call.exchange.method === "PATCH" ? await readPatch(call, name) : { values: {}, columns: null, isBackfill: false };
  const { basics, ...sections } = toChange(values);
  return { ...sections, ...table, contentType: basics.contentType ?? null, partitions: basics.partitions ?? null };
}

/** Throws `bad_request` unless every field is valid. */
async function readPatch(
  { context, exchange, uncheckedBody }: ConfigCall,
  name: string,
): Promise<{ values: Record<string, SettingValue> } & Pick<ConfigChange, "columns" | "isBackfill">> {
  // An error in receiving the body comes before one about the headers.
  await context.bodies.readSmallThen(exchange, BODY_BYTES_MAX, (body) => body);
  if (exchange.headers["if-match"] !== undefined || exchange.headers["if-none-match"] !== undefined) {
    throw new PicoError("bad_request", "a stream's configuration has no ETag; leave out If-Match and If-None-Match", { what: "if-match" });
  }
  const values: Record<string, SettingValue> = {};
  const { columns, backfill: isBackfill, ...fields } = await uncheckedBody();
  if (isBackfill !== undefined && typeof isBackfill !== "boolean") throw invalidMember("backfill", "true or false", isBackfill);
  for (const [field, value] of Object.entries(fields)) {
    if (isEchoed(field, value, kafkaTopicOf(exchange, name))) continue;
    const setting = SETTINGS.find((known) => known.name === field);
    if (setting === undefined) throw unknownField(field);
    values[field] = readValue(setting, value);
  }
  return { values, isBackfill, columns: columns === undefined ? null : readColumns(columns) };
}

/** A configuration can be sent back as it is, so the fields that only report something are accepted and ignored. */
function isEchoed(field: string, value: unknown, kafkaTopic: string | null): boolean {
  if (field !== "kafkaTopic") return field === "filesStatus" || (field === "partitions" && value === null);
  // An elastic topic reports null, although its name has a form for Kafka.
  if (value === null || value === kafkaTopic) return true;
  throw invalidMember(field, `${JSON.stringify(kafkaTopic)} or left out, because it follows from the stream's name`, value);
}

function readValue(setting: Setting, value: unknown): SettingValue {
  if (value === null && setting.default !== undefined) return setting.default;
  // `Math.abs` turns -0 into 0.
  if (isValid(setting.type, value)) return typeof value === "number" ? Math.abs(value) : value;
  const orNull = setting.default === undefined ? "" : `, or null for ${describeDefault(setting)}`;
  throw invalidMember(setting.name, describeType(setting.type) + orNull, value);
}

function unknownField(field: string): PicoError {
  const elastic = SCALING_SETTINGS.map(({ name }) => name);
  const others = [...COMMON_SETTINGS, ...FILES_SETTINGS, ...COLUMN_SETTINGS].map(({ name }) => name);
  const known = `contentType, ${others.join(", ")} and partitions can be changed, and for an elastic topic ${elastic.join(", ")}`;
  return invalidBody(`unknown member ${quoteInput(field)}; ${known}`);
}
