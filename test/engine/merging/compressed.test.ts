import { describe, expect, spyOn, test } from "bun:test";
import { inlineCodec } from "../../../src/engine/objects/block-codec.ts";
import { isCompressed } from "../../../src/engine/objects/format.ts";
import type { ObjectEntry } from "../../../src/metadata/state/entries.ts";
import { blocksOf, namedStream, type StreamInput } from "../objects/data-object-fixtures.ts";
import { MergeBench, named } from "./merge-fixture.ts";

const SETTINGS = { objectBytesTarget: 50_000, blockBytesTarget: 1000, leafBytes: 200, windowBytesMax: 500 };
const BODY_BYTES = 90;

/** Returns an object of level 1, which a merge has compressed. */
async function compressed(bench: MergeBench, ...uploads: StreamInput[][]): Promise<ObjectEntry> {
  const inputs: ObjectEntry[] = [];
  for (const streams of uploads) inputs.push(...(await bench.upload(streams)));
  expect(await bench.merge(inputs)).toBe("done");
  return bench.object(Math.max(...bench.live().map(({ objectId }) => objectId)));
}

async function blocksIn(bench: MergeBench, object: ObjectEntry) {
  return blocksOf((await bench.store.read(bench.keyOf(object))) ?? new Uint8Array());
}

function padded(streamId: number, from: number, to: number): string[] {
  return named(streamId, from, to).map((body) => body.padEnd(BODY_BYTES, "."));
}

describe("merging compressed objects", () => {
  test("copies the blocks that survive whole without decompressing them, beside old objects", async () => {
    const bench = new MergeBench(SETTINGS);
    const id = await bench.create();
    const first = await compressed(bench, [namedStream(id, 0, 300, BODY_BYTES)]);
    const old = await bench.upload([namedStream(id, 300, 20, BODY_BYTES)], 1);
    const second = await compressed(bench, [namedStream(id, 320, 300, BODY_BYTES)]);
    const blocks = [...(await blocksIn(bench, first)), ...(await blocksIn(bench, second))];
    expect(blocks.length).toBeGreaterThan(50);
    bench.codec = { ...inlineCodec };
    const decompress = spyOn(bench.codec, "decompress");
    expect(await bench.merge([first, ...old, second], 2)).toBe("done");
    // The index does not show where the last block of an input ends.
    expect(decompress).toHaveBeenCalledTimes(2);
    expect(bench.records()).toBe(620);
    expect(await bench.read(id, 0, 620)).toEqual(padded(id, 0, 620));
    for (const object of bench.live()) expect((await blocksIn(bench, object)).every(isCompressed)).toBe(true);
  });

  test("cuts blocks at a trim point and at the end of what a fork needs", async () => {
    const bench = new MergeBench(SETTINGS);
    const id = await bench.create();
    const input = await compressed(bench, [namedStream(id, 0, 300, BODY_BYTES)]);
    const fork = await bench.create(id, 205);
    await bench.trim(fork, 44);
    await bench.delete(id);
    expect(await bench.merge([input], 2)).toBe("done");
    expect(bench.records()).toBe(205 - 44);
    expect(await bench.read(fork, 44, 205)).toEqual(padded(id, 44, 205));
  });

  test("fills a gap within a block from another input", async () => {
    const bench = new MergeBench(SETTINGS);
    const id = await bench.create();
    const outer = await compressed(bench, [namedStream(id, 0, 104, BODY_BYTES)], [namedStream(id, 200, 100, BODY_BYTES)]);
    const inner = await compressed(bench, [namedStream(id, 104, 96, BODY_BYTES)]);
    expect(await bench.merge([outer, inner], 2)).toBe("done");
    expect(bench.records()).toBe(300);
    expect(await bench.read(id, 0, 300)).toEqual(padded(id, 0, 300));
  });

  test("rejects inputs that overlap within a copied block", async () => {
    const bench = new MergeBench(SETTINGS);
    const id = await bench.create();
    const whole = await compressed(bench, [namedStream(id, 0, 300, BODY_BYTES)]);
    const repeat = await bench.upload([namedStream(id, 153, 1, BODY_BYTES)], 1);
    await expect(bench.merge([whole, ...repeat], 2)).rejects.toThrow("has offset 153 in both");
  });

  test("does not copy a corrupt block, and names its object", async () => {
    const bench = new MergeBench(SETTINGS);
    const id = await bench.create();
    const input = await compressed(bench, [namedStream(id, 0, 300, BODY_BYTES)]);
    await bench.store.corrupt(bench.keyOf(input), ((await blocksIn(bench, input))[5]?.position ?? 0) + 20);
    await expect(bench.merge([input], 2)).rejects.toMatchObject({ objectIds: [input.objectId] });
    expect(bench.live()).toEqual([input]);
  });

  test("names the object of a block that does not decompress", async () => {
    const bench = new MergeBench(SETTINGS);
    const id = await bench.create();
    bench.codec = { ...inlineCodec, compress: async () => new Uint8Array(50) };
    const input = await compressed(bench, [namedStream(id, 0, 5, BODY_BYTES)]);
    await expect(bench.merge([input], 2)).rejects.toMatchObject({ objectIds: [input.objectId] });
  });
});
