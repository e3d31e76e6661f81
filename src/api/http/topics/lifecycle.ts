/** `PUT`, `HEAD` and `DELETE` of a topic, in both protocols. */

import { Type } from "@sinclair/typebox";
import { invalidBody, PicoError } from "../../../lib/errors.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { ContentTypeField, isFlagSet } from "../../../wire/field-schemas.ts";
import { DEFAULT_CONTENT_TYPE, DURABLE_STREAMS_HEADERS, PICO_HEADERS, settingHeader } from "../../../wire/header-names.ts";
import { checkFields, compileFields, titleCase } from "../../../wire/schema-check.ts";
import { STREAM_SETTINGS } from "../../../wire/stream-settings.ts";
import { readShape } from "../../../wire/topic-headers.ts";
import { auditRequest } from "../access/audit.ts";
import { createOrKeep } from "../pipeline/keep-existing.ts";
import { addSettingHeaders, readSettingHeaders } from "../pipeline/setting-headers.ts";
import type { StreamProtocol } from "../pipeline/stream-protocol.ts";
import type { Exchange, HeaderRecord, ResponseHeaders } from "../server/exchange.ts";
import { methodNotAllowed } from "../server/exchange.ts";
import { NO_STORE } from "../server/response.ts";

const createHeaders = compileFields("header", Type.Object({ "content-type": ContentTypeField }));

/** Serves any request for a whole topic that is neither an append nor a read. */
export function serveLifecycle(protocol: StreamProtocol, exchange: Exchange, name: string): Promise<Response> {
  const head = () => headOfTopic(protocol, exchange, name);
  if (exchange.method === "PUT") {
    protocol.context.queues.checkStreamCreation(name);
    return createOrKeep(exchange, () => createTopic(protocol, exchange, name), head);
  }
  if (exchange.method === "HEAD") return head();
  if (exchange.method === "DELETE") return deleteTopic(protocol, exchange, name);
  throw methodNotAllowed(exchange);
}

/** Also responds to a PUT for a plain stream if the name belongs to a topic. */
export async function createTopic(protocol: StreamProtocol, exchange: Exchange, name: string): Promise<Response> {
  const { context, names } = protocol;
  const { headers } = exchange;
  const body = await context.bodies.read(exchange);
  exchange.gate = null;
  const shape = readShape(headers, names);
  checkFields(createHeaders, headers);
  if (shape !== null) rejectStreamFeatures(protocol, headers, body);
  const settings = readSettingHeaders(headers, names);
  if (headers["if-match"] !== undefined) await checkConditions(protocol, headers, name);
  const contentType = headers["content-type"] || DEFAULT_CONTENT_TYPE;
  const { isNew, topic } = await context.topics.create({ name, contentType, ...settings, shape: shape ?? { partitions: 1 } });
  if (!isNew && headers["if-none-match"] === "*") throw alreadyExists();
  const head = topicHeaders(protocol, topic);
  if (isNew) head.location = protocol.locationOf(exchange, name);
  return protocol.respond(exchange, isNew ? 201 : 200, null, head);
}

function rejectStreamFeatures({ names }: StreamProtocol, headers: HeaderRecord, body: Uint8Array): void {
  const reject = (header: string, remedy: string) =>
    new PicoError("bad_request", `header ${titleCase(header)} does not apply to a topic; ${remedy}`, { what: header });
  for (const header of [names.ttl, names.expiresAt]) {
    if (headers[header]) throw reject(header, `use ${titleCase(settingHeader(names, STREAM_SETTINGS.retentionMs))} to remove old records`);
  }
  if (headers[DURABLE_STREAMS_HEADERS.forkedFrom]) throw reject(DURABLE_STREAMS_HEADERS.forkedFrom, "only a plain stream can be a fork");
  if (isFlagSet(headers[names.closed])) throw reject(names.closed, "create the topic first, then close it with POST");
  if (headers[PICO_HEADERS.payload]) throw reject(PICO_HEADERS.payload, "create the topic first, then reserve and append the payload");
  if (body.length > 0) throw invalidBody("a topic is created empty; send its records with POST");
}

async function headOfTopic(protocol: StreamProtocol, exchange: Exchange, name: string): Promise<Response> {
  return protocol.respond(exchange, 200, null, topicHeaders(protocol, await protocol.context.topics.head(name)));
}

async function deleteTopic(protocol: StreamProtocol, exchange: Exchange, name: string): Promise<Response> {
  checkWriteConditions(exchange.headers);
  const { context, listener } = protocol;
  await auditRequest(context, listener, exchange, [{ act: "delete", name }], () => context.topics.delete(name));
  return protocol.respond(exchange, 204, null, { "cache-control": NO_STORE });
}

async function checkConditions({ context }: StreamProtocol, headers: HeaderRecord, name: string): Promise<void> {
  if ((await context.topics.lookUp(name)) !== null) checkWriteConditions(headers);
  else throw new PicoError("match_failed", "If-Match failed: the topic does not exist; leave out the header to create it");
}

/** Checks the conditions of a request that changes an existing topic. A topic has no single tail, and therefore no ETag. */
export function checkWriteConditions(headers: HeaderRecord): void {
  const ifMatch = headers["if-match"];
  if (ifMatch !== undefined && ifMatch !== "*") throw new PicoError("match_failed", "If-Match failed: a topic has no ETag");
  if (headers["if-none-match"] === "*") throw alreadyExists();
}

function alreadyExists(): PicoError {
  return new PicoError("match_failed", "If-None-Match failed: the topic exists");
}

function topicHeaders({ names }: StreamProtocol, { settings, scaling, active, version, status }: TopicEntry): ResponseHeaders {
  const head: ResponseHeaders = {
    "content-type": settings.contentType,
    "cache-control": NO_STORE,
    [titleCase(names.topicVersion)]: String(version),
  };
  if (scaling === null) head[titleCase(names.partitions)] = String(active.length);
  else head[titleCase(names.segments)] = `${scaling.minSegments}..${scaling.maxSegments}`;
  addSettingHeaders(head, settings, names);
  if (status === "closed") head[titleCase(names.closed)] = "true";
  return head;
}
