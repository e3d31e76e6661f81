/**
 * `GET` and `PATCH /_streams/{name}`: the configuration as a JSON document. A stream's owner serves it, and any node a topic's.
 * `POST ?flush` exports the stream's records as files now, on any node.
 */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { PicoError } from "../../../lib/errors.ts";
import { CONTENT_TYPE_BYTES_MAX, PARTITIONS_MAX, TOPIC_SEGMENTS_MAX } from "../../../lib/limits.ts";
import type { StreamSettings } from "../../../metadata/commands/command.ts";
import type { FilesChange } from "../../../metadata/commands/file-commands.ts";
import type { Scaling } from "../../../metadata/commands/topic-commands.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { DEFAULT_POLICY } from "../../../services/topics/service/lifecycle.ts";
import type { TopicChange } from "../../../services/topics/topic-service.ts";
import { RETENTION_LIMIT_DESCRIPTION } from "../../../wire/field-schemas.ts";
import { invalidMember, isWholeNumber, parseObject } from "../../../wire/json-object.ts";
import { kafkaNameOf } from "../../../wire/kafka-name.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { parseStreamName } from "../../../wire/stream-name.ts";
import { CONFIG_PATH, isConfigPath } from "../paths/config-path.ts";
import type { Exchange } from "../server/exchange.ts";
import { NO_STORE } from "../server/response.ts";
import { filesMembers, readFilesMember } from "./files.ts";
import type { TopicProtocol } from "./topic-protocol.ts";

const PATCH_EXAMPLE = '{"retentionMs": 3600000}';
const NO_CHANGE: ConfigChange = { retention: {}, scaling: {}, partitions: null, files: {}, contentType: null };

interface ConfigChange extends TopicChange {
  readonly files: FilesChange;
  readonly contentType: string | null;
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
  { name, settings: { contentType, retention }, partitions, scaling }: Config,
): Promise<Response> {
  const { files } = protocol.context;
  return jsonResponse(protocol, exchange, {
    kafkaTopic: scaling === null ? kafkaTopicOf(exchange, name) : null,
    contentType,
    partitions,
    retentionMs: retention?.ms ?? null,
    retentionBytes: retention?.bytes ?? null,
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

/** Throws `bad_request` unless every member is valid. */
async function readChange({ context }: TopicProtocol, exchange: Exchange, name: string): Promise<ConfigChange> {
  if (exchange.method !== "PATCH") return NO_CHANGE;
  const body = await context.bodies.read(exchange);
  if (exchange.headers["if-match"] !== undefined || exchange.headers["if-none-match"] !== undefined) {
    throw new PicoError("bad_request", "a stream's configuration has no ETag; leave out If-Match and If-None-Match", { what: "if-match" });
  }
  const kafkaTopic = kafkaTopicOf(exchange, name);
  const members = Object.entries(parseObject(body, PATCH_EXAMPLE));
  return members.reduce((change, [member, value]) => withMember(change, member, value, kafkaTopic), NO_CHANGE);
}

function withMember(change: ConfigChange, member: string, value: unknown, kafkaTopic: string | null): ConfigChange {
  const files = readFilesMember(member, value);
  if (files !== null) return { ...change, files: { ...change.files, ...files } };
  switch (member) {
    case "contentType":
      return { ...change, contentType: readContentType(value) };
    case "retentionMs":
      return { ...change, retention: { ...change.retention, ms: readLimit(member, value) } };
    case "retentionBytes":
      return { ...change, retention: { ...change.retention, bytes: readLimit(member, value) } };
    case "partitions":
      // An elastic topic's document has null here, and can be sent back as it is.
      if (value === null || isWholeNumber(value, 1, PARTITIONS_MAX)) return { ...change, partitions: value };
      throw invalidMember(member, `a whole number from 1 to ${PARTITIONS_MAX}`, value);
    case "minSegments":
    case "maxSegments":
      if (isWholeNumber(value, 1, TOPIC_SEGMENTS_MAX)) return { ...change, scaling: { ...change.scaling, [member]: value } };
      throw invalidMember(member, `a whole number from 1 to ${TOPIC_SEGMENTS_MAX}`, value);
    case "splitRecordsPerSec":
    case "splitBytesPerSec":
    case "splitAfterMs":
    case "mergeAfterMs":
      return { ...change, scaling: { ...change.scaling, [member]: readPolicy(member, value) } };
    case "kafkaTopic":
      // A document can be sent back as it is, and so can one from a version that always had null here.
      if (value === null || value === kafkaTopic) return change;
      throw invalidMember(member, `${JSON.stringify(kafkaTopic)} or left out, because it follows from the stream's name`, value);
    default: {
      const known = `contentType, retentionMs, retentionBytes, files, filesIntervalMs and partitions can be changed, and for an elastic topic minSegments, maxSegments, ${Object.keys(DEFAULT_POLICY).join(", ")}`;
      throw new PicoError("bad_request", `unknown member ${quoteInput(member)}; ${known}`, { what: "body" });
    }
  }
}

function readContentType(value: unknown): string {
  if (typeof value === "string" && value.length <= CONTENT_TYPE_BYTES_MAX && /^[\x20-\x7e]+$/.test(value)) return value;
  throw invalidMember("contentType", `a media type such as application/json, of at most ${CONTENT_TYPE_BYTES_MAX} ASCII characters`, value);
}

function readLimit(member: string, value: unknown): number | null {
  if (value === null) return null;
  // `Math.abs` turns -0 into 0.
  if (isWholeNumber(value)) return Math.abs(value);
  throw invalidMember(member, `${RETENTION_LIMIT_DESCRIPTION}, or null for no limit`, value);
}

function readPolicy(member: keyof typeof DEFAULT_POLICY, value: unknown): number {
  const min = member.endsWith("Ms") ? 0 : 1;
  if (value === null) return DEFAULT_POLICY[member];
  if (isWholeNumber(value, min)) return Math.abs(value);
  throw invalidMember(member, `a whole number from ${min} to 2^53-1, or null for the default of ${DEFAULT_POLICY[member]}`, value);
}
