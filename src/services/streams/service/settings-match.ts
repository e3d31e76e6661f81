/**
 * Decides whether a `PUT` of an existing name describes the existing stream (Durable Streams protocol, 5.1 and 4.2). It must
 * have the same MIME type, lifetime, retention, options, fork origin and current closed flag. The Pico protocol has no forks, so it ignores the
 * origin.
 */

import { isDefaultType, mimeOf } from "../../../lib/encoding/mime.ts";
import type { ForkOrigin, StreamSettings } from "../../../metadata/commands/command.ts";
import { type Retention, sameRetention } from "../../../metadata/commands/retention.ts";
import { formatTimestamp } from "../../../wire/rfc3339.ts";
import { differingOptions } from "../../../wire/stream-settings.ts";
import type { CreateRequest, StreamInfo } from "../stream-service.ts";

type Lifetime = Pick<StreamSettings, "ttlSeconds" | "expiresAtMs">;

/**
 * Describes each setting of the existing stream that differs from the request. `source` is the lifetime of the stream that the existing
 * one was forked from. It is ignored if that is not a fork.
 */
export function differingSettings(request: CreateRequest, existing: StreamInfo, source: Lifetime): string[] {
  const { settings, isClosed, fork } = existing;
  const lifetime = request.fork === null ? request : forkLifetime(request, source);
  const differences: string[] = [];
  if (request.isClosed !== isClosed) differences.push(isClosed ? "closed" : "not closed");
  // The source is not named, because the token may not cover it.
  if (request.mayBeFork !== true && !matchesFork(request.fork, fork))
    differences.push(fork === null ? "not a fork" : "another fork origin");
  if (!matchesContentType(request, existing)) differences.push(`content type ${settings.contentType}`);
  if (!matchesLifetime(lifetime, settings)) differences.push(describeLifetime(settings));
  if (!sameRetention(request.retention, settings.retention)) differences.push(describeRetention(settings.retention));
  return [...differences, ...differingOptions(request, settings)];
}

function describeLifetime({ ttlSeconds, expiresAtMs }: Lifetime): string {
  if (ttlSeconds !== null) return `TTL ${ttlSeconds} s`;
  return expiresAtMs === null ? "no TTL or expiry" : `expiry ${formatTimestamp(expiresAtMs)}`;
}

export function describeRetention(retention: Retention | undefined): string {
  if (retention === undefined) return "no retention";
  const limits = [retention.ms === null ? [] : `${retention.ms} ms`, retention.bytes === null ? [] : `${retention.bytes} bytes`];
  return `retention ${limits.flat().join(" and ")}`;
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
