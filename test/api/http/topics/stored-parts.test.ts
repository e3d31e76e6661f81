import { expect, test } from "bun:test";
import { picoError } from "../../../../src/api/http/pico/responses.ts";
import type { Exchange } from "../../../../src/api/http/server/exchange.ts";
import { globalSeams } from "../../../../src/client/core/environment.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { HASH_SPACE } from "../../../../src/domain/key-hash.ts";
import { OFFSET_MAX, PARTITIONS_MAX, TOPIC_SEGMENTS_MAX } from "../../../../src/domain/limits.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { KIB } from "../../../../src/lib/units.ts";
import type { TopicEntry } from "../../../../src/metadata/state/topic-entries.ts";
import { PartlyFencedError } from "../../../../src/services/topics/partly-stored.ts";
import type { StoredPart } from "../../../../src/services/topics/topic-service.ts";
import { expectError } from "../../../client/client-suite.ts";

/** Clients of every release read this much of an error's body. */
const ERROR_BYTES_MAX = 64 * KIB;

test.each([
  { count: PARTITIONS_MAX, scaling: null },
  { count: TOPIC_SEGMENTS_MAX, scaling: {} },
])("a client can read the error `fenced` with $count stored parts", async ({ count, scaling }) => {
  const result = { startOffset: OFFSET_MAX - 1, nextOffset: OFFSET_MAX, timestampMs: Date.UTC(2100, 0) };
  const parts = Array.from({ length: count }, (_, segmentId) => ({ segmentId, lo: HASH_SPACE - 1, hi: HASH_SPACE, result }) as StoredPart);
  const fenced = new PartlyFencedError([new PicoError("fenced", "the epoch is stale")], { scaling } as TopicEntry, parts);
  const exchange = {
    method: "POST",
    rawPath: "/t",
    headers: {},
    request: new Request("http://localhost/t"),
    server: {},
    grant: null,
  } as Exchange;
  const fetch = async () => picoError(exchange, fenced, undefined as never);
  expect((await (await fetch()).bytes()).length).toBeLessThan(ERROR_BYTES_MAX);
  const client = new PicoClient({ url: "http://localhost", seams: { ...globalSeams, fetch } });
  const { facts } = await expectError(client.topic("/t").append("a"), "fenced");
  expect(facts.storedParts?.map(({ segment }) => segment)).toEqual([...parts.keys()]);
});
