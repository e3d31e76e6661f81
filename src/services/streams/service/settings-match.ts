/**
 * Decides whether a `PUT` of an existing name describes the existing stream (Durable Streams protocol, 5.1 and 4.2). It must
 * have the same MIME type, lifetime, retention, options, fork origin and current closed flag. The Pico protocol has no forks, so it ignores the
 * origin.
 */

import { isDefaultType, mimeOf } from "../../../lib/mime.ts";
import type { ForkOrigin, StreamSettings } from "../../../metadata/commands/command.ts";
import { sameRetention } from "../../../metadata/commands/retention.ts";
import { differingOptions } from "../../../wire/stream-settings.ts";
import type { CreateRequest, StreamInfo } from "../stream-service.ts";

type Lifetime = Pick<StreamSettings, "ttlSeconds" | "expiresAtMs">;

/** `source` is the lifetime of the stream that the existing one was forked from. It is ignored if that is not a fork. */
export function matchesSettings(request: CreateRequest, existing: StreamInfo, source: Lifetime): boolean {
  return (
    request.isClosed === existing.isClosed &&
    (request.mayBeFork === true || matchesFork(request.fork, existing.fork)) &&
    matchesContentType(request, existing) &&
    sameRetention(request.retention, existing.settings.retention) &&
    differingOptions(request, existing.settings).length === 0 &&
    matchesLifetime(request.fork === null ? request : forkLifetime(request, source), existing.settings)
  );
}

/** Returns the lifetime in the request, or the source's if the request has none (Durable Streams protocol, 4.2). */
export function forkLifetime(request: CreateRequest, source: Lifetime): Lifetime {
  return request.ttlSeconds === null && request.expiresAtMs === null ? source : request;
}

function matchesContentType(request: CreateRequest, existing: StreamInfo): boolean {
  if (request.contentType === null) return request.fork !== null;
  return matchesType(request.contentType, existing.settings.contentType, existing.isRetyped === true);
}

/** A stream whose type was changed still matches the default type, with which its producers have always created it. */
export function matchesType(requested: string, existing: string, isRetyped: boolean): boolean {
  return mimeOf(requested) === mimeOf(existing) || (isRetyped && isDefaultType(requested));
}

function matchesLifetime(requested: Lifetime, existing: Lifetime): boolean {
  return requested.ttlSeconds === existing.ttlSeconds && requested.expiresAtMs === existing.expiresAtMs;
}

function matchesFork(requested: CreateRequest["fork"], existing: ForkOrigin | null): boolean {
  if (requested === null || existing === null) return requested === existing;
  // A request that forked at the tail may be repeated with that tail as an explicit offset.
  const isSameOffset =
    requested.offset === existing.requestedOffset || (existing.requestedOffset === null && requested.offset === existing.offset);
  return requested.sourceName === existing.sourceName && isSameOffset && requested.subOffset === existing.requestedSubOffset;
}
