/**
 * Whether a `PUT` of an existing name asks for the stream that is there (Pico 3.2, Durable Streams 5.1
 * and 4.2): same MIME type, lifetime, fork origin (Pico knows none), and the same closed flag as now. Pure.
 */
import { mimeOf } from "../../lib/mime.ts";
import type { ForkOrigin, StreamSettings } from "../../metadata/commands/command.ts";
import type { CreateRequest, StreamInfo } from "../stream-service.ts";

type Lifetime = Pick<StreamSettings, "ttlSeconds" | "expiresAtMs">;

/** `source`: of the stream that the existing one was forked from; not looked at where that is no fork. */
export function matchesSettings(request: CreateRequest, existing: StreamInfo, source: Lifetime): boolean {
  return (
    request.isClosed === existing.isClosed &&
    (request.mayBeFork === true || matchesFork(request.fork, existing.fork)) &&
    matchesContentType(request, existing) &&
    matchesLifetime(request.fork === null ? request : forkLifetime(request, source), existing.settings)
  );
}

/** The table of Durable Streams 4.2: what the request names, else what the source has. */
export function forkLifetime(request: CreateRequest, source: Lifetime): Lifetime {
  return request.ttlSeconds === null && request.expiresAtMs === null ? source : request;
}

function matchesContentType(request: CreateRequest, existing: StreamInfo): boolean {
  if (request.contentType === null) return request.fork !== null;
  return mimeOf(request.contentType) === mimeOf(existing.settings.contentType);
}

function matchesLifetime(requested: Lifetime, existing: Lifetime): boolean {
  return requested.ttlSeconds === existing.ttlSeconds && requested.expiresAtMs === existing.expiresAtMs;
}

function matchesFork(requested: CreateRequest["fork"], existing: ForkOrigin | null): boolean {
  if (requested === null || existing === null) return requested === existing;
  // A fork that was made at the tail may be repeated with the offset that the tail had.
  const isSameOffset =
    requested.offset === existing.requestedOffset || (existing.requestedOffset === null && requested.offset === existing.offset);
  return requested.sourceName === existing.sourceName && isSameOffset && requested.subOffset === existing.requestedSubOffset;
}
