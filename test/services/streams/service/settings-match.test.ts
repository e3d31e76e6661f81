import { describe, expect, test } from "bun:test";
import { differingSettings } from "../../../../src/services/streams/service/settings-match.ts";
import type { CreateRequest, StreamInfo } from "../../../../src/services/streams/stream-service.ts";

function request(changes: Partial<CreateRequest> = {}): CreateRequest {
  return {
    name: "/s",
    contentType: "text/plain",
    ttlSeconds: null,
    expiresAtMs: null,
    isClosed: false,
    records: [],
    fork: null,
    ...changes,
  };
}

function existing(changes: Partial<StreamInfo> = {}): StreamInfo {
  const settings = { contentType: "text/plain; charset=utf-8", ttlSeconds: null, expiresAtMs: null };
  return { streamId: 1, name: "/s", settings, startOffset: 0, nextOffset: 0, isClosed: false, fork: null, ...changes };
}

const ORIGIN = { sourceId: 9, sourceName: "/source", offset: 3, requestedOffset: 3, requestedSubOffset: 0 };
const FORK = { sourceName: "/source", offset: 3, subOffset: 0 };
const withTtl = (ttlSeconds: bigint | null) => existing({ settings: { contentType: "text/plain", ttlSeconds, expiresAtMs: null } });
const SOURCE = { ttlSeconds: 70n, expiresAtMs: null };
const forkWithTtl = (ttlSeconds: bigint) => ({ ...withTtl(ttlSeconds), fork: ORIGIN });

describe("matching a PUT against an existing stream", () => {
  test.each([
    ["the same MIME type with different parameters and case", request({ contentType: "TEXT/Plain; a=b" }), existing(), true],
    ["another MIME type", request({ contentType: "application/json" }), existing(), false],
    ["closed, but the stream is open", request({ isClosed: true }), existing(), false],
    ["open, but the stream has been closed", request(), existing({ isClosed: true }), false],
    ["closed, and the stream is closed", request({ isClosed: true }), existing({ isClosed: true }), true],
    ["the same TTL", request({ ttlSeconds: 60n }), withTtl(60n), true],
    ["another TTL", request({ ttlSeconds: 61n }), withTtl(60n), false],
    ["no TTL, but the stream has one", request(), withTtl(60n), false],
    ["a TTL of 0, but the stream has none", request({ ttlSeconds: 0n }), withTtl(null), false],
    ["a fork that inherits its lifetime, but the stream has a different one", request({ fork: FORK }), forkWithTtl(71n), false],
    [
      "a fork with its own lifetime, but the stream has its source's",
      request({ fork: FORK, ttlSeconds: 5n }),
      forkWithTtl(SOURCE.ttlSeconds),
      false,
    ],
    ["another expiry", request({ expiresAtMs: 5 }), existing(), false],
    ["the same fork", request({ fork: FORK }), forkWithTtl(SOURCE.ttlSeconds), true],
    ["the same fork without a content type", request({ fork: FORK, contentType: null }), forkWithTtl(SOURCE.ttlSeconds), true],
    ["a fork at a different offset", request({ fork: { ...FORK, offset: 2 } }), existing({ fork: ORIGIN }), false],
    ["a fork at a different sub-offset", request({ fork: { ...FORK, subOffset: 1 } }), existing({ fork: ORIGIN }), false],
    ["a fork, but the stream is not one", request({ fork: FORK }), existing(), false],
    ["not a fork, but the stream is one", request(), existing({ fork: ORIGIN }), false],
    ["any origin allowed, and the stream is a fork", request({ mayBeFork: true }), existing({ fork: ORIGIN }), true],
  ])("%s", (_, requested, stream, expected) => {
    expect(differingSettings(requested, stream, SOURCE).length === 0).toBe(expected);
  });
});
