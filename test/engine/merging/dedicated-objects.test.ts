import { describe, expect, test } from "bun:test";
import type { MergeSettings } from "../../../src/engine/merging/settings.ts";
import { DEDICATED_LEVEL } from "../../../src/metadata/commands/command.ts";
import type { ObjectEntry } from "../../../src/metadata/state/entries.ts";
import { NO_GAIN_CODEC, namedStream } from "../objects/data-object-fixtures.ts";
import { MergeBench, named, rounds, SMALL, started } from "./merge-fixture.ts";

const SETTINGS: Partial<MergeSettings> = { ...SMALL, objectBytesTarget: 20_000, smallBytes: 5000, dedicatedBytesMin: 500 };
/** The records in each dedicated object of these tests. They take about 2,000 bytes. */
const COUNT = 100;

function benchWith(settings: Partial<MergeSettings> = {}): MergeBench {
  const bench = new MergeBench({ ...SETTINGS, ...settings });
  bench.codec = NO_GAIN_CODEC;
  return bench;
}

/** Creates a stream that was busy in each of `uploads` uploads. */
async function busyStream(bench: MergeBench, uploads: number): Promise<number> {
  const streamId = await bench.create();
  for (let at = 0; at < uploads; at++) await bench.upload([namedStream(streamId, at * COUNT, COUNT)], DEDICATED_LEVEL);
  return streamId;
}

function rangesOf(objects: readonly ObjectEntry[]): (number | undefined)[][] {
  return objects.map(({ summary }) => [summary?.first.offset, summary?.last.offset]);
}

describe("a merge", () => {
  async function mergeMixed(bench: MergeBench) {
    const ids = [await bench.create(), await bench.create(), await bench.create()] as const;
    const upload = (at: number) =>
      bench.upload([namedStream(ids[0], at, 1), namedStream(ids[1], at * COUNT, COUNT), namedStream(ids[2], at, 1)]);
    const inputs = [...(await upload(0)), ...(await upload(1))];
    expect(await bench.merge(inputs)).toBe("done");
    return ids;
  }

  test("gives a stream with enough bytes dedicated objects, and its neighbours one shared object", async () => {
    const bench = benchWith();
    const [before, busy, after] = await mergeMixed(bench);
    expect(rangesOf(bench.metadata.view.dedicatedObjectsOf(busy))).toEqual([[0, 2 * COUNT - 1]]);
    expect([...bench.metadata.view.sharedObjects()]).toMatchObject([{ summary: { level: 1, streamCount: 2 } }]);
    expect(await bench.read(busy, 0, 2 * COUNT)).toEqual(named(busy, 0, 2 * COUNT));
    for (const streamId of [before, after]) expect(await bench.read(streamId, 0, 2)).toEqual(named(streamId, 0, 2));
    expect((await bench.tail(busy))?.nextOffset).toBe(2 * COUNT);
  });
});

describe("dedicated objects", () => {
  test("are neither read nor copied while all their records are needed", async () => {
    const bench = benchWith();
    await busyStream(bench, 30);
    await (await started(bench)).stop();
    expect(bench.store.reads).toEqual([]);
    expect(bench.live().length).toBe(30);
  });

  test("are read without searching the blocks of shared objects that span their stream", async () => {
    const bench = benchWith({ objectBytesTarget: 1_000_000, blockBytesTarget: 4000, leafBytes: 4000 });
    const [before, streamId, after] = [await bench.create(), await busyStream(bench, 1), await bench.create()];
    const large = (id: number, at: number) => namedStream(id, at * 300, 300, 400);
    const shared = [
      ...(await bench.upload([large(before, 0), large(after, 0)], 1)),
      ...(await bench.upload([large(before, 1), large(after, 1)], 1)),
    ];
    // A committed read also needs the tail state, which the stream's owner has loaded before.
    expect(await bench.read(streamId, 0, COUNT, { isUncommitted: true })).toEqual(named(streamId, 0, COUNT));
    // At most the head of each.
    for (const object of shared) expect(bench.store.reads.filter(({ key }) => key === bench.keyOf(object)).length).toBeLessThanOrEqual(1);
  });

  test("are destroyed unread once they are trimmed or their stream is deleted", async () => {
    const bench = benchWith();
    const streamId = await busyStream(bench, 30);
    const loop = await started(bench);
    await bench.trim(streamId, 10.5 * COUNT);
    await rounds(bench);
    expect(bench.live().length).toBe(20);
    expect(bench.store.reads).toEqual([]);
    expect(await bench.read(streamId, 10.5 * COUNT, 30 * COUNT)).toEqual(named(streamId, 10.5 * COUNT, 30 * COUNT));
    bench.store.reads.length = 0;
    await bench.delete(streamId);
    await rounds(bench);
    expect(bench.live()).toEqual([]);
    expect(bench.store.reads).toEqual([]);
    expect(loop.stats).toMatchObject({ deadObjectCount: 30, bytesWritten: 0 });
    await loop.stop();
  });

  test("are rewritten if their trimmed part is a large share of the stream", async () => {
    const bench = benchWith();
    const streamId = await busyStream(bench, 3);
    await bench.trim(streamId, 1.5 * COUNT);
    await (await started(bench)).stop();
    expect(bench.records()).toBe(1.5 * COUNT);
    expect(await bench.read(streamId, 1.5 * COUNT, 3 * COUNT)).toEqual(named(streamId, 1.5 * COUNT, 3 * COUNT));
  });

  test("leave the newest tail state behind if every record is trimmed", async () => {
    const bench = benchWith();
    const streamId = await busyStream(bench, 5);
    const tail = await bench.tail(streamId);
    await bench.trim(streamId, 5 * COUNT);
    await (await started(bench)).stop();
    expect(bench.live()).toMatchObject([{ summary: { level: 1, recordCount: 0 } }]);
    expect(await bench.tail(streamId)).toEqual(tail);
  });

  test("keep what a fork of a deleted stream reads", async () => {
    const bench = benchWith();
    const streamId = await busyStream(bench, 10);
    const fork = await bench.create(streamId, 4 * COUNT);
    await bench.trim(fork, 2 * COUNT);
    await bench.delete(streamId);
    await (await started(bench)).stop();
    expect(bench.records()).toBe(2 * COUNT);
    expect(await bench.read(fork, 2 * COUNT, 4 * COUNT)).toEqual(named(streamId, 2 * COUNT, 4 * COUNT));
  });

  test("are destroyed if their stream was deleted before their commit", async () => {
    const bench = benchWith();
    const streamId = await bench.create();
    const loop = await started(bench);
    await bench.delete(streamId);
    await bench.upload([namedStream(streamId, 0, COUNT)], DEDICATED_LEVEL);
    await rounds(bench);
    expect(bench.live()).toEqual([]);
    await loop.stop();
  });

  test("are gathered, newest first, until the cluster has few enough", async () => {
    const bench = benchWith({ dedicatedObjectsTarget: 39 });
    const streamId = await busyStream(bench, 40);
    const loop = await started(bench);
    await loop.stop();
    expect(loop.stats.planCount).toBe(1);
    const ranges = rangesOf(bench.metadata.view.dedicatedObjectsOf(streamId));
    expect(ranges.length).toBeLessThan(36);
    expect(ranges.at(-1)).toEqual([(ranges.length - 1) * COUNT, 40 * COUNT - 1]);
    expect(await bench.read(streamId, 0, 40 * COUNT)).toEqual(named(streamId, 0, 40 * COUNT));
  });

  test("are copied at most once, however many the cluster has", async () => {
    const bench = benchWith({ dedicatedObjectsTarget: 0 });
    const streamId = await bench.create();
    const loop = await started(bench);
    let uploadedBytes = 0;
    for (let at = 0; at < 60; at++) {
      const [object] = await bench.upload([namedStream(streamId, at * COUNT, COUNT)], DEDICATED_LEVEL);
      uploadedBytes += object?.summary?.sizeBytes ?? 0;
      await rounds(bench, 1);
    }
    await loop.stop();
    expect(loop.stats.bytesWritten).toBeLessThanOrEqual(uploadedBytes);
    expect(bench.live().length).toBeLessThan(20);
  });

  test("alternate with shared objects in a stream that is only sometimes busy", async () => {
    const bench = benchWith({ dedicatedObjectsTarget: 0 });
    const streamId = await bench.create();
    const loop = await started(bench);
    let end = 0;
    for (let at = 0; at < 40; at++) {
      const count = at % 2 === 0 ? COUNT : 7;
      await bench.upload([namedStream(streamId, end, count)], at % 2 === 0 ? DEDICATED_LEVEL : 0);
      end += count;
      await rounds(bench, 1);
    }
    expect(await bench.read(streamId, 0, end)).toEqual(named(streamId, 0, end));
    await bench.trim(streamId, end - 200);
    await rounds(bench);
    await loop.stop();
    expect(bench.records()).toBeLessThan(250);
    expect(await bench.read(streamId, end - 200, end)).toEqual(named(streamId, end - 200, end));
    expect((await bench.tail(streamId))?.nextOffset).toBe(end);
  });
});
