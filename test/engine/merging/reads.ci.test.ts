import { describe, expect, test } from "bun:test";
import { LogCache } from "../../../src/engine/log-cache/log-cache.ts";
import { BlockCache } from "../../../src/engine/read/block-cache.ts";
import { ObjectReader } from "../../../src/engine/read/object-reader.ts";
import { StreamReader } from "../../../src/engine/read/stream-reader.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { settled } from "../../support/manual-clock.ts";
import { bodiesOf } from "../../support/test-node.ts";
import { CLUSTER_ID, namedStream } from "../objects/data-object-fixtures.ts";
import { MergeBench, named } from "./merge-fixture.ts";

describe("a reader whose objects are merged and deleted concurrently", () => {
  /** Uploads one stream six times. The objects are merged and deleted during store read number `at`. */
  async function prepare(at: number) {
    const bench = new MergeBench();
    const streamId = await bench.create();
    for (let upload = 0; upload < 6; upload++) await bench.upload([namedStream(streamId, upload * 20, 20)]);
    const inputs = bench.live();
    let reads = 0;
    let isMerged = false;
    bench.store.before = async (call) => {
      if (call !== "read" || reads++ !== at) return;
      bench.store.before = () => {};
      await bench.merge(inputs);
      for (const input of inputs) bench.store.overrides.set(bench.keyOf(input), null);
      isMerged = true;
    };
    return { bench, streamId, isMerged: () => isMerged };
  }

  test("gets every record of its page, whichever of its requests is affected", async () => {
    for (let at = 0; ; at++) {
      const { bench, streamId, isMerged } = await prepare(at);
      expect(await settled(bench.read(streamId, 0, 120))).toEqual(named(streamId, 0, 120));
      if (!isMerged()) break;
      expect(at).toBeLessThan(100);
    }
  });

  test("gets every record when it reads in small pages", async () => {
    for (let at = 0; at < 12; at++) {
      const { bench, streamId } = await prepare(at);
      const reader = bench.reader();
      const entry = bench.metadata.view.streamById(streamId);
      if (entry === null) throw new Error("no stream");
      const bodies: string[] = [];
      while (bodies.length < 120) {
        const page = await settled(reader.read(entry, { from: bodies.length, end: 120, recordsMax: 7, bytesMax: 1 << 20 }));
        bodies.push(...bodiesOf(page));
      }
      expect(bodies).toEqual(named(streamId, 0, 120));
    }
  });

  test("gets the tail state, even from an older view", async () => {
    for (let at = 0; ; at++) {
      const { bench, streamId, isMerged } = await prepare(at);
      expect((await settled(bench.tail(streamId)))?.nextOffset).toBe(120);
      if (!isMerged()) break;
    }
  });
});

test("after merging, one of 10,000 interleaved streams is read in full, with its tail state, in at most four requests", async () => {
  const bench = new MergeBench({});
  const ids = await bench.createMany(10_000);
  for (let upload = 0; upload < 8; upload++) {
    await bench.upload(ids.map((id) => namedStream(id, upload * 2, 2, 200)));
  }
  const cold = () => {
    bench.store.reads.length = 0;
    return new StreamReader(
      new LogCache(0),
      bench.metadata,
      new ObjectReader(bench.store, new BlockCache(100 * MIB), CLUSTER_ID, bench.clock),
    );
  };
  /** Counts the requests needed for the tail state and all records of the stream at this index. */
  const requests = async (at: number): Promise<number> => {
    const entry = bench.metadata.view.streamById(ids[at] ?? 0);
    if (entry === null) throw new Error("no stream");
    const reader = cold();
    expect((await reader.readTailState(entry.streamId))?.nextOffset).toBe(16);
    const page = await reader.read(entry, { from: 0, end: 16, recordsMax: 0, bytesMax: 64 * KIB });
    expect(bodiesOf(page).length).toBe(16);
    return bench.store.reads.length;
  };
  const before = await requests(5000);
  await settled(bench.merge(bench.live()));
  const after: number[] = [];
  for (const at of [0, 1, 17, 4999, 5000, 9998, 9999]) after.push(await requests(at));
  expect(Math.max(...after)).toBeLessThanOrEqual(4);
  expect(before).toBeGreaterThan(20);
}, 180_000);
