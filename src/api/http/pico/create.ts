/** `PUT /{name}`: creates a stream, or confirms that it exists with the same settings. */

import { PackedRecords } from "../../../engine/records/packed-records.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { CreateRequest } from "../../../services/streams/stream-service.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { DEFAULT_CONTENT_TYPE, PICO_HEADERS } from "../../../wire/header-names.ts";
import { parsePicoTimestamp } from "../../../wire/rfc3339.ts";
import { checkFields, invalidField } from "../../../wire/schema-check.ts";
import { encodeStreamPath } from "../../../wire/stream-name.ts";
import { parseEpoch } from "../../../wire/time-parser.ts";
import { newTarget } from "../pipeline/append-target.ts";
import { rejectTickets } from "../pipeline/payload-records.ts";
import { readSettingHeaders } from "../pipeline/setting-headers.ts";
import { type Exchange, type HeaderRecord, requestedName } from "../server/exchange.ts";
import { readU64 } from "../server/header-values.ts";
import { createConditionally } from "../server/preconditions.ts";
import type { PicoContext } from "./context.ts";
import { framingOf, readPlainRequest } from "./plain/framing.ts";
import { picoResponse, stateHeaders } from "./responses.ts";
import { picoCreateHeaders } from "./schemas.ts";
import { decodePicoBody, isBatch } from "./sent-records.ts";

export async function createInPico(context: PicoContext, exchange: Exchange, name: string): Promise<Response> {
  const body = await context.bodies.read(exchange);
  const request = readCreateRequest(exchange.headers, name);
  // Not awaited on their own, so the decoded records can be collected while the create waits.
  const { isNew, info } = await Promise.resolve(decodePicoBody(context, exchange, name, body)).then((records) => {
    if (!(records instanceof PackedRecords)) rejectTickets(records);
    return createConditionally(context.service, exchange.headers, { ...request, records });
  });
  // A create ignores its body if the stream exists, which the sender of a batch does not expect.
  if (!isNew && body.length > 0 && readPlainRequest(exchange).split === true) {
    throw new PicoError("conflict", "the stream exists already, so none of these records was stored; to append them, use POST");
  }
  const head = stateHeaders(info);
  if (isNew) head.location = picoLocation(exchange, name);
  return picoResponse(exchange, isNew ? 201 : 200, null, head);
}

export function picoLocation(exchange: Exchange, name: string): string {
  return (exchange.forwarded ?? exchange).basePath + encodeStreamPath(requestedName(exchange, name));
}

/** The stream that an append creates if there is none. */
export function readImpliedCreate(exchange: Exchange, name: string): Omit<CreateRequest, "records"> {
  return readCreateRequest({ ...exchange.headers, "content-type": impliedContentType(exchange) }, name);
}

/** The type of a batch is not that of its records. Those of Pico's own formats may be anything, and those of a split body are JSON. */
function impliedContentType(exchange: Exchange): string | undefined {
  const { headers } = exchange;
  if (isBatch(headers)) return headers[PICO_HEADERS.contentType];
  const request = readPlainRequest(exchange);
  const isSplit = request.split ?? framingOf(request, newTarget("application/json", headers)) === "lines";
  return isSplit ? headers[PICO_HEADERS.contentType] || "application/json" : headers["content-type"];
}

function readCreateRequest(headers: HeaderRecord, name: string): Omit<CreateRequest, "records"> {
  checkFields(picoCreateHeaders, headers);
  const ttlSeconds = readU64("header", PICO_HEADERS.ttl, headers[PICO_HEADERS.ttl]);
  const expiresAtMs = readExpiry(headers[PICO_HEADERS.expiresAt]);
  if (ttlSeconds !== null && expiresAtMs !== null) {
    throw new PicoError("bad_request", "headers Pico-TTL and Pico-Expires-At are mutually exclusive; send only one", {
      what: PICO_HEADERS.expiresAt,
    });
  }
  const contentType = headers["content-type"];
  return {
    name,
    contentType: contentType === undefined || contentType === "" ? DEFAULT_CONTENT_TYPE : contentType,
    ttlSeconds,
    expiresAtMs,
    ...readSettingHeaders(headers, PICO_HEADERS),
    isClosed: isFlagSet(headers[PICO_HEADERS.closed]),
    fork: null,
    mayBeFork: true,
  };
}

function readExpiry(text: string | undefined): number | null {
  if (text === undefined || text === "") return null;
  // As milliseconds, a number of seconds would be in 1970, and the stream would be gone at once.
  const microseconds = /^\d+$/.test(text) ? parseEpoch(text, "s") : null;
  const expiresAtMs = microseconds === null ? parsePicoTimestamp(text) : Number(microseconds / 1000n);
  if (expiresAtMs === null) {
    throw invalidField("header", PICO_HEADERS.expiresAt, "a UTC timestamp such as 2100-01-01T00:00:00Z, or unix milliseconds", text);
  }
  return expiresAtMs;
}
