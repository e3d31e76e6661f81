import { expect, test } from "bun:test";
import { BlockCache } from "../../../src/engine/read/block-cache.ts";
import { ObjectReader } from "../../../src/engine/read/object-reader.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";
import { buildObjects, CLUSTER_ID } from "../objects/data-object-fixtures.ts";

test("streams that are opened together fetch only a bounded part of their large tail states at a time", async () => {
  const producer = { producerEpoch: 0n, lastSeq: 0n, lastUsedMs: 0 };
  const producers = new Map(Array.from({ length: 40 }, (_, at) => [String(at).padEnd(KIB), producer]));
  const streams = Array.from({ length: 30 }, (_, at) => ({ streamId: at + 1, tail: { ...emptyTailState(at), producers }, batches: [] }));
  const [{ bytes, summary }] = buildObjects(streams);
  let inFlightBytes = 0;
  let mostBytes = 0;
  const read = async (_, { start, end }) => {
    inFlightBytes += end - start;
    mostBytes = Math.max(mostBytes, inFlightBytes);
    await quiet();
    inFlightBytes -= end - start;
    return bytes.slice(start, end);
  };
  const largeReadsBytesMax = 400 * KIB;
  const reader = new ObjectReader({ description: "test", read }, new BlockCache(MIB), CLUSTER_ID, new ManualClock(), {
    largeReadsBytesMax,
  });
  const object = { objectId: summary.objectId, random: "0".repeat(16), summary };
  const tails = await Promise.all(streams.map(({ streamId }) => reader.readTailState(object, streamId)));
  expect(tails).toEqual(streams.map(({ tail }) => tail));
  expect(mostBytes).toBeLessThanOrEqual(largeReadsBytesMax);
});
