import { describe, expect, test } from "bun:test";
import { Merger } from "../../../src/engine/merging/merger.ts";
import { KIB } from "../../../src/lib/units.ts";
import type { ObjectEntry } from "../../../src/metadata/state/entries.ts";
import { NO_GAIN_CODEC, namedStream } from "../objects/data-object-fixtures.ts";
import { MergeBench, named } from "./merge-fixture.ts";

const UPLOADS = 3;
/** Windows that are large enough to be freed. Batches below 1 KiB are joined. */
const SETTINGS = { blockBytesTarget: 16 * KIB, windowBytesMax: 16 * KIB };

/** Merges uploads with `count` records of each stream, checks every record, and returns the share of the reads that was left to the garbage collector. */
async function garbageShareOf(streamCount: number, count: number, bytes: number, dedicatedBytesMin: number): Promise<number> {
  const bench = new MergeBench({ ...SETTINGS, dedicatedBytesMin });
  bench.codec = NO_GAIN_CODEC;
  const ids = await bench.createMany(streamCount);
  const inputs: ObjectEntry[] = [];
  for (let upload = 0; upload < UPLOADS; upload++) {
    inputs.push(...(await bench.upload(ids.map((id) => namedStream(id, upload * count, count, bytes)))));
  }
  let trafficBytes = 0;
  const noteTraffic = (bytes: number) => {
    trafficBytes += bytes;
  };
  const merger = new Merger({ ...bench.deps, memory: { noteTraffic } });
  expect(await merger.run({ inputs, outputLevel: 1, reason: "level_0" }, bench.aborted.signal)).toBe("done");
  for (const id of ids) {
    const expected = named(id, 0, UPLOADS * count).map((body) => body.padEnd(bytes, "."));
    expect(await bench.read(id, 0, UPLOADS * count)).toEqual(expected);
  }
  return trafficBytes / merger.bytesRead;
}

describe("the read windows of a merge", () => {
  test("are freed once their batches are copied, to shared or to dedicated objects", async () => {
    expect(await garbageShareOf(6, 33, 3000, Number.POSITIVE_INFINITY)).toBeLessThan(0.25);
    expect(await garbageShareOf(6, 33, 3000, 100 * KIB)).toBeLessThan(0.25);
  });

  test("are kept while small batches from them wait to be joined", async () => {
    for (const dedicatedBytesMin of [Number.POSITIVE_INFINITY, 0]) {
      expect(await garbageShareOf(300, 6, 100, dedicatedBytesMin)).toBeGreaterThan(0.5);
    }
  });
});
