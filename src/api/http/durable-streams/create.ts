/** `PUT {stream}`: create and fork (Durable Streams protocol, sections 5.1 and 4.2). */

import { mimeOf } from "../../../lib/encoding/mime.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { CreateRequest } from "../../../services/streams/stream-service.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { DEFAULT_CONTENT_TYPE, DURABLE_STREAMS_HEADERS as NAMES } from "../../../wire/header-names.ts";
import { toCount } from "../../../wire/integers.ts";
import { parseTimestamp } from "../../../wire/rfc3339.ts";
import { checkFields, invalidField } from "../../../wire/schema-check.ts";
import { encodeStreamPath, parseStreamReference } from "../../../wire/stream-name.ts";
import { readSettingHeaders } from "../pipeline/setting-headers.ts";
import { parseIssuedOffset } from "../server/durable-streams-offset.ts";
import { absoluteName, type Exchange, type HeaderRecord, reachedAt, requestedName } from "../server/exchange.ts";
import { readU64 } from "../server/header-values.ts";
import { createConditionally } from "../server/preconditions.ts";
import type { DurableStreamsContext } from "./context.ts";
import { durableStreamsResponse, streamHeaders } from "./responses.ts";
import { durableStreamsCreateHeaders } from "./schemas.ts";
import { recordsOf } from "./sent-records.ts";

export async function createDurableStream(context: DurableStreamsContext, exchange: Exchange, name: string): Promise<Response> {
  const body = await context.bodies.read(exchange);
  const { headers } = exchange;
  checkFields(durableStreamsCreateHeaders, headers);
  const fork = readFork(exchange);
  if (fork !== null) {
    await context.queues.authorizedBy(exchange.grant).requireErrorsOf(fork.sourceName, "fork");
    await context.queues.revealOutput(fork.sourceName, "read");
  }
  let contentType = readContentType(headers, fork !== null);
  // Pass the type to the create too, so that a concurrent change cannot put the body into a stream of another type.
  if (contentType === null && fork !== null && body.length > 0) contentType = await forkType(context, name, fork.sourceName);
  const settings = readSettingHeaders(headers, NAMES);
  const request = { name, contentType, ...readLifetime(headers), ...settings, isClosed: isFlagSet(headers[NAMES.closed]), fork };
  // The records get no variable here, which would keep them in memory while the create waits for the WAL.
  const { isNew, info } = await Promise.resolve(contentType === null ? [] : recordsOf(context, exchange, body, mimeOf(contentType))).then(
    (records) => createConditionally(context.service, headers, { ...request, records }),
  );
  const head = streamHeaders(info);
  if (isNew) head.location = absoluteLocation(context, exchange, name);
  return durableStreamsResponse(exchange, isNew ? 201 : 200, null, head);
}

/** The stream that an append creates if there is none. */
export function readImpliedCreate(headers: HeaderRecord, name: string): Omit<CreateRequest, "records"> {
  checkFields(durableStreamsCreateHeaders, headers);
  const settings = readSettingHeaders(headers, NAMES);
  return { name, contentType: readContentType(headers, false), ...readLifetime(headers), ...settings, isClosed: false, fork: null };
}

/** Returns null if a fork inherits the content type of its source. */
function readContentType(headers: HeaderRecord, isFork: boolean): string | null {
  const contentType = headers["content-type"];
  if (contentType !== undefined && contentType !== "") return contentType;
  return isFork ? null : DEFAULT_CONTENT_TYPE;
}

/** Returns the type that a fork inherits. An existing fork is checked first, because its source may be deleted or on another node. */
async function forkType({ service }: DurableStreamsContext, name: string, sourceName: string): Promise<string> {
  try {
    return (await service.head(name)).settings.contentType;
  } catch (error) {
    if (!isPicoError(error, "not_found")) throw error;
    return (await service.head(sourceName)).settings.contentType;
  }
}

function readLifetime(headers: HeaderRecord): Pick<CreateRequest, "ttlSeconds" | "expiresAtMs"> {
  const ttlSeconds = readU64("header", NAMES.ttl, headers[NAMES.ttl]);
  const expiresAt = headers[NAMES.expiresAt];
  if (expiresAt === undefined || expiresAt === "") return { ttlSeconds, expiresAtMs: null };
  const expiresAtMs = parseTimestamp(expiresAt);
  if (expiresAtMs === null) throw invalidField("header", NAMES.expiresAt, "a timestamp such as 2100-01-01T00:00:00Z (RFC 3339)", expiresAt);
  if (ttlSeconds !== null) {
    throw new PicoError("bad_request", "headers Stream-TTL and Stream-Expires-At are mutually exclusive; send only one", {
      what: NAMES.expiresAt,
    });
  }
  return { ttlSeconds: null, expiresAtMs };
}

function readFork(exchange: Exchange): CreateRequest["fork"] {
  const { headers } = exchange;
  const source = headers[NAMES.forkedFrom];
  const offset = headers[NAMES.forkOffset];
  const subOffset = headers[NAMES.forkSubOffset];
  if (source === undefined) {
    const orphan = offset !== undefined ? NAMES.forkOffset : subOffset !== undefined ? NAMES.forkSubOffset : null;
    if (orphan === null) return null;
    throw new PicoError("bad_request", `header ${orphan} requires Stream-Forked-From`, { what: orphan });
  }
  const past = toCount(readU64("header", NAMES.forkSubOffset, subOffset) ?? 0n);
  if (past > 0 && offset === undefined) {
    throw new PicoError("bad_request", "header Stream-Fork-Sub-Offset requires Stream-Fork-Offset", {
      what: NAMES.forkSubOffset,
    });
  }
  return {
    sourceName: absoluteName(exchange, parseStreamReference(source)),
    offset: offset === undefined ? null : parseIssuedOffset("header", NAMES.forkOffset, offset).from,
    subOffset: past,
  };
}

/** Uses the address at which the client reached this node or the forwarding node. Absolute, as clients resolve it without a base. */
export function absoluteLocation(context: DurableStreamsContext, exchange: Exchange, name: string): string {
  const reached = exchange.forwarded?.reachedAt ?? reachedAt(exchange);
  return (
    (reached ?? context.settings.advertisedUrls.durableStreams ?? "http://localhost") + encodeStreamPath(requestedName(exchange, name))
  );
}
