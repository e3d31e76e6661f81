/**
 * `GET` and `PATCH /_streams/{name}`: the configuration as a JSON document. A stream's owner serves it, and any node a topic's.
 * `POST ?flush` exports the stream's records as files now, on any node.
 */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { StreamSettings } from "../../../metadata/commands/command.ts";
import type { Scaling } from "../../../metadata/commands/topic-commands.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { invalidMember, parseObject } from "../../../wire/json-object.ts";
import { kafkaNameOf } from "../../../wire/kafka-name.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { byName, describeDefault, describeType, isValid, type Setting, type SettingValue, storedValue } from "../../../wire/setting.ts";
import { parseStreamName } from "../../../wire/stream-name.ts";
import {
  COMMON_SETTINGS,
  FILES_SETTINGS,
  SCALING_SETTINGS,
  SETTINGS,
  type SettingsChange,
  toChange,
} from "../../../wire/stream-settings.ts";
import { CONFIG_PATH, isConfigPath } from "../paths/config-path.ts";
import type { Exchange } from "../server/exchange.ts";
import { NO_STORE } from "../server/response.ts";
import { filesMembers } from "./files.ts";
import type { TopicProtocol } from "./topic-protocol.ts";

const PATCH_EXAMPLE = '{"retentionMs": 3600000}';

interface ConfigChange extends Omit<SettingsChange, "basics"> {
  readonly contentType: string | null;
  readonly partitions: number | null;
}

/** Requests with other methods are rejected like those for any reserved name. */
export function isConfigRequest({ rawPath, rawQuery, method }: Exchange): boolean {
  const isFlush = method === "POST" && new URLSearchParams(rawQuery).has("flush");
  return isConfigPath(rawPath) && (method === "GET" || method === "HEAD" || method === "PATCH" || isFlush);
}

/** The error for any other request under `/_streams`. */
export function notAConfigRequest(): PicoError {
  return new PicoError("not_found", "use GET or PATCH /_streams/{name} to read or change a stream's configuration", { what: "path" });
}

export function configNameOf({ rawPath }: Exchange): string {
  return parseStreamName(rawPath.slice(CONFIG_PATH.length));
}

export function serveStreamConfig(protocol: TopicProtocol, exchange: Exchange, name: string): MaybePromise<Response> {
  const { service, topics, gate = null } = protocol.context;
  if (exchange.method === "GET") exchange.operation = "head";
  exchange.gate = gate;
  return protocol.routing.route(exchange, name, async () => {
    const change = await readChange(protocol, exchange, name);
    const [member] = Object.keys(change.scaling);
    if (member !== undefined) {
      await service.head(name);
      throw new PicoError("bad_request", `${member} applies only to elastic topics, and ${name} is a plain stream`, { what: member });
    }
    const isSameType = change.contentType !== null && change.contentType === (await service.head(name)).settings.contentType;
    await changeTypeAndFiles(protocol, name, isSameType ? { ...change, contentType: null } : change);
    if ((change.partitions ?? 1) > 1) return topicResponse(protocol, exchange, await topics.configure(name, change));
    const isChange = Object.keys(change.retention).length > 0;
    const settings = isChange ? await service.setRetention(name, change.retention) : (await service.head(name)).settings;
    return configResponse(protocol, exchange, { name, settings, partitions: 1, scaling: null });
  });
}

export async function serveTopicConfig(protocol: TopicProtocol, exchange: Exchange, name: string): Promise<Response> {
  if (exchange.method === "GET") exchange.operation = "head";
  const change = await readChange(protocol, exchange, name);
  await changeTypeAndFiles(protocol, name, change);
  return topicResponse(protocol, exchange, await protocol.context.topics.configure(name, change));
}

export async function serveFlush(protocol: TopicProtocol, exchange: Exchange, name: string): Promise<Response> {
  const { files, stopping } = protocol.context;
  exchange.operation = "other";
  await files.flush(name, AbortSignal.any([exchange.request.signal, stopping]));
  return jsonResponse(protocol, exchange, filesMembers(await files.status(name, protocol.listener)));
}

function topicResponse(protocol: TopicProtocol, exchange: Exchange, { name, settings, scaling, active }: TopicEntry): Promise<Response> {
  return configResponse(protocol, exchange, { name, settings, partitions: scaling === null ? active.length : null, scaling });
}

interface Config {
  readonly name: string;
  readonly settings: StreamSettings;
  readonly partitions: number | null;
  readonly scaling: Scaling | null;
}

/** The type comes first, so that the first file has it. A shorter retention comes later, so that it removes no unexported record. */
async function changeTypeAndFiles({ context }: TopicProtocol, name: string, { contentType, files }: ConfigChange): Promise<void> {
  if (contentType !== null) await context.topics.setContentType(name, contentType);
  if (Object.keys(files).length > 0) await context.files.configure(name, files);
}

async function configResponse(
  protocol: TopicProtocol,
  exchange: Exchange,
  { name, settings, partitions, scaling }: Config,
): Promise<Response> {
  const { files } = protocol.context;
  return jsonResponse(protocol, exchange, {
    kafkaTopic: scaling === null ? kafkaTopicOf(exchange, name) : null,
    contentType: settings.contentType,
    partitions,
    ...byName(COMMON_SETTINGS, (setting) => storedValue(setting, settings)),
    ...scaling,
    ...filesMembers(await files.status(name, protocol.listener)),
  });
}

/** The name that the same token would use on the Kafka listener. */
function kafkaTopicOf({ grant }: Exchange, name: string): string | null {
  return kafkaNameOf(name, grant?.namePrefix);
}

function jsonResponse(protocol: TopicProtocol, exchange: Exchange, document: object): Response {
  return protocol.respond(exchange, 200, JSON.stringify(document), { "content-type": "application/json", "cache-control": NO_STORE });
}

async function readChange(protocol: TopicProtocol, exchange: Exchange, name: string): Promise<ConfigChange> {
  const { basics, ...sections } = toChange(exchange.method === "PATCH" ? await readPatch(protocol, exchange, name) : {});
  return { ...sections, contentType: basics.contentType ?? null, partitions: basics.partitions ?? null };
}

/** Throws `bad_request` unless every field is valid. */
async function readPatch({ context }: TopicProtocol, exchange: Exchange, name: string): Promise<Record<string, SettingValue>> {
  const body = await context.bodies.read(exchange);
  if (exchange.headers["if-match"] !== undefined || exchange.headers["if-none-match"] !== undefined) {
    throw new PicoError("bad_request", "a stream's configuration has no ETag; leave out If-Match and If-None-Match", { what: "if-match" });
  }
  const values: Record<string, SettingValue> = {};
  for (const [field, value] of Object.entries(parseObject(body, PATCH_EXAMPLE))) {
    if (isEchoed(field, value, kafkaTopicOf(exchange, name))) continue;
    const setting = SETTINGS.find((known) => known.name === field);
    if (setting === undefined) throw unknownField(field);
    values[field] = readValue(setting, value);
  }
  return values;
}

/** A configuration can be sent back as it is, so the fields that only report something are accepted and ignored. */
function isEchoed(field: string, value: unknown, kafkaTopic: string | null): boolean {
  if (field !== "kafkaTopic") return field === "filesStatus" || (field === "partitions" && value === null);
  // An earlier version always had null here.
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
  const others = [...COMMON_SETTINGS, ...FILES_SETTINGS].map(({ name }) => name);
  const known = `contentType, ${others.join(", ")} and partitions can be changed, and for an elastic topic ${elastic.join(", ")}`;
  return new PicoError("bad_request", `unknown member ${quoteInput(field)}; ${known}`, { what: "body" });
}
