import { describe, expect, test } from "bun:test";
import { outputTtlMsFor } from "../../../src/engine/merging/merger.ts";
import { MERGE_INPUT_BYTES_MAX } from "../../../src/engine/merging/settings.ts";
import { PREPARED_OBJECT_TTL_MS } from "../../../src/engine/objects/limits.ts";
import { MIB } from "../../../src/lib/units.ts";
import { DEDICATED_LEVEL } from "../../../src/metadata/commands/command.ts";
import { NO_GAIN_CODEC, namedStream } from "../objects/data-object-fixtures.ts";
import { MergeBench, named, rounds, SMALL, started } from "./merge-fixture.ts";

const STREAM_COUNT = 20;
const UPLOAD_RECORDS = 4;
/** Three uploads leave a stream well below the size for a dedicated object, and nine bring it well above. */
const SETTINGS = { ...SMALL, inputsMax: 9, dedicatedBytesMin: 3000, objectBytesTarget: 5000, recentMs: 60_000 };

async function flooded(uploadCount: number, blockBytesTarget = 200) {
  const bench = new MergeBench({ ...SETTINGS, blockBytesTarget });
  bench.codec = NO_GAIN_CODEC;
  const ids = await bench.createMany(STREAM_COUNT);
  const loop = await started(bench);
  for (let upload = 0; upload < uploadCount; upload++) {
    const objects = await bench.upload(ids.map((id) => namedStream(id, upload * UPLOAD_RECORDS, UPLOAD_RECORDS, 150)));
    expect(objects.length).toBeGreaterThanOrEqual(3);
    await rounds(bench, 1);
  }
  const expectAllRecords = async () => {
    const end = uploadCount * UPLOAD_RECORDS;
    for (const id of ids) {
      expect((await bench.read(id, 0, end)).map((body) => body.replace(/\.+$/, ""))).toEqual(named(id, 0, end));
      expect((await bench.tail(id))?.nextOffset).toBe(end);
    }
  };
  const levels = () => new Set(bench.live().map(({ summary }) => summary?.level));
  return { bench, ids, loop, levels, expectAllRecords };
}

describe("a flood over many streams", () => {
  // An upload has about 650 bytes of each stream, so in the larger blocks no stream has one of its own.
  test.each([200, 800])("is rewritten once, into dedicated objects, with blocks of %d bytes", async (blockBytes) => {
    const { bench, loop, levels, expectAllRecords } = await flooded(9, blockBytes);
    await rounds(bench);
    await loop.stop();
    expect(loop.stats.planCount).toBe(1);
    expect(levels()).toEqual(new Set([DEDICATED_LEVEL]));
    await expectAllRecords();
  });

  test("that ends early is merged as usual, without a further command", async () => {
    const { bench, loop, levels, expectAllRecords } = await flooded(6);
    expect(loop.stats.planCount).toBe(0);
    await expectAllRecords();
    await bench.clock.advance(SETTINGS.recentMs);
    await rounds(bench);
    await loop.stop();
    expect(loop.stats.planCount).toBe(2);
    expect(levels()).toEqual(new Set([1]));
    await expectAllRecords();
  });

  test("has time for its merge at 1.2 MiB/s, while the outputs of an ordinary merge expire as usual", () => {
    expect(outputTtlMsFor(MERGE_INPUT_BYTES_MAX)).toBeGreaterThan((1000 * MERGE_INPUT_BYTES_MAX) / (1.2 * MIB));
    expect(outputTtlMsFor(512 * MIB)).toBe(PREPARED_OBJECT_TTL_MS);
  });

  test("gives back the space of deleted streams while its uploads wait", async () => {
    const { bench, ids, loop } = await flooded(6);
    for (const id of ids) await bench.delete(id);
    await rounds(bench, 10);
    await loop.stop();
    expect(bench.live()).toEqual([]);
  });
});
