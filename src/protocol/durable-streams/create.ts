/** `PUT {stream}`: create and fork (Durable Streams 5.1, 4.2). */
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { mimeOf } from "../../lib/mime.ts";
import type { CreateRequest } from "../../streams/stream-service.ts";
import { type Exchange, type HeaderRecord, reachedAt } from "../http/exchange.ts";
import { readU64 } from "../http/header-values.ts";
import { createConditionally } from "../http/preconditions.ts";
import { isFlagSet } from "../wire/field-schemas.ts";
import { DEFAULT_CONTENT_TYPE, DURABLE_STREAMS_HEADERS as NAMES } from "../wire/header-names.ts";
import { toCount } from "../wire/integers.ts";
import { parseInstant } from "../wire/rfc3339.ts";
import { badPart, checkPart } from "../wire/schema-check.ts";
import { encodeStreamPath, parseStreamReference } from "../wire/stream-name.ts";
import { recordsOf } from "./append.ts";
import type { DurableStreamsContext } from "./context.ts";
import { parseIssuedOffset } from "./offset.ts";
import { durableStreamsAnswer, streamHeaders } from "./responses.ts";
import { durableStreamsCreateHeaders } from "./schemas.ts";

export async function createDurableStream(context: DurableStreamsContext, exchange: Exchange, name: string): Promise<Response> {
  const body = await context.bodies.read(exchange);
  const { headers } = exchange;
  checkPart(durableStreamsCreateHeaders, headers);
  const fork = readFork(headers);
  let contentType = readContentType(headers, fork !== null);
  // Named to the create as well, so that the body is in no stream of another type, whatever changes meanwhile.
  if (contentType === null && fork !== null && body.length > 0) contentType = await forkType(context, name, fork.sourceName);
  const request = { name, contentType, ...readLifetime(headers), isClosed: isFlagSet(headers[NAMES.closed]), fork };
  // The records get no variable here, which would keep them in memory while the create waits for the WAL.
  const { isNew, info } = await Promise.resolve(contentType === null ? [] : recordsOf(context, body, mimeOf(contentType))).then((records) =>
    createConditionally(context.service, headers, { ...request, records }),
  );
  const head = streamHeaders(info);
  if (isNew) head.location = absoluteLocation(context, exchange, name);
  return durableStreamsAnswer(exchange, isNew ? 201 : 200, null, head);
}

/** Null: the fork takes its source's. */
function readContentType(headers: HeaderRecord, isFork: boolean): string | null {
  const contentType = headers["content-type"];
  if (contentType !== undefined && contentType !== "") return contentType;
  return isFork ? null : DEFAULT_CONTENT_TYPE;
}

/** Type of a fork that shares its source's. One that exists tells it itself: its source may be deleted, or another node's. */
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
  const expiresAtMs = parseInstant(expiresAt);
  if (expiresAtMs === null) throw badPart("header", NAMES.expiresAt, "an instant such as 2100-01-01T00:00:00Z (RFC 3339)", expiresAt);
  if (ttlSeconds !== null) {
    throw new PicoError("bad_request", "headers Stream-TTL and Stream-Expires-At exclude each other", { what: NAMES.expiresAt });
  }
  return { ttlSeconds: null, expiresAtMs };
}

function readFork(headers: HeaderRecord): CreateRequest["fork"] {
  const source = headers[NAMES.forkedFrom];
  const offset = headers[NAMES.forkOffset];
  const subOffset = headers[NAMES.forkSubOffset];
  if (source === undefined) {
    const orphan = offset !== undefined ? NAMES.forkOffset : subOffset !== undefined ? NAMES.forkSubOffset : null;
    if (orphan === null) return null;
    throw new PicoError("bad_request", `header ${orphan} needs Stream-Forked-From`, { what: orphan });
  }
  const past = toCount(readU64("header", NAMES.forkSubOffset, subOffset) ?? 0n);
  if (past > 0 && offset === undefined) {
    throw new PicoError("bad_request", "header Stream-Fork-Sub-Offset needs Stream-Fork-Offset: behind the tail there is nothing", {
      what: NAMES.forkSubOffset,
    });
  }
  return {
    sourceName: parseStreamReference(source),
    offset: offset === undefined ? null : parseIssuedOffset("header", NAMES.forkOffset, offset).from,
    subOffset: past,
  };
}

/** Absolute, as clients resolve it without a base: under the address that they reached us, or the node that forwarded this, by. */
function absoluteLocation(context: DurableStreamsContext, exchange: Exchange, name: string): string {
  const reached = exchange.forwarded?.reachedAt ?? reachedAt(exchange);
  return (reached ?? context.settings.advertisedUrls.durableStreams ?? "http://localhost") + encodeStreamPath(name);
}
