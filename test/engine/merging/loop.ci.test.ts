import { describe, expect, test } from "bun:test";
import { MERGE_CORRUPTION_RETRY_MS } from "../../../src/engine/merging/loop.ts";
import { PREPARED_OBJECT_TTL_MS } from "../../../src/engine/objects/limits.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { ObjectEntry } from "../../../src/metadata/state/entries.ts";
import { NO_GAIN_CODEC, namedStream } from "../objects/data-object-fixtures.ts";
import { MergeBench, named, rounds, SMALL, started, untilIdle } from "./merge-fixture.ts";

/** Settings under which nothing is merged and only dead objects are rewritten. */
const NO_MERGES = { ...SMALL, depthMax: 1000, objectBytesTarget: 100_000 };

describe("the merge loop", () => {
  test("merges until nothing is left to merge, stays idle, and resumes after the next upload", async () => {
    const bench = new MergeBench();
    const streamId = await bench.create();
    for (let upload = 0; upload < 20; upload++) await bench.upload([namedStream(streamId, upload * 5, 5)]);
    const loop = await started(bench);
    expect(bench.live().length).toBeLessThan(SMALL.depthMax ?? 0 + 3);
    expect(await bench.read(streamId, 0, 100)).toEqual(named(streamId, 0, 100));
    expect(loop.stats.planCount).toBeGreaterThan(0);
    expect(loop.loopStats.lastSuccessMs).not.toBeNull();
    bench.store.reads.length = 0;
    const commands = bench.proposed.length;
    await rounds(bench, 20);
    expect(bench.store.reads).toEqual([]);
    expect(bench.proposed.length).toBe(commands);
    const plans = loop.stats.planCount;
    for (let upload = 20; upload < 24; upload++) await bench.upload([namedStream(streamId, upload * 5, 5)]);
    await rounds(bench);
    expect(loop.stats.planCount).toBeGreaterThan(plans);
    await loop.stop();
    expect(bench.fatal).toEqual([]);
  });

  test("does nothing while another node holds the lease, and catches up once this node does", async () => {
    const bench = new MergeBench();
    const streamId = await bench.create();
    bench.isAllowed = false;
    for (let upload = 0; upload < 4; upload++) await bench.upload([namedStream(streamId, upload * 5, 5)]);
    const loop = await started(bench);
    expect(bench.store.reads).toEqual([]);
    bench.isAllowed = true;
    await rounds(bench);
    expect(loop.stats.planCount).toBe(1);
    await loop.stop();
  });

  test("recovers from an error in any call, and no object is lost or left prepared", async () => {
    for (let at = 0; ; at++) {
      const bench = new MergeBench();
      const streamId = await bench.create();
      for (let upload = 0; upload < 4; upload++) await bench.upload([namedStream(streamId, upload * 40, 40)]);
      let calls = 0;
      bench.store.before = () => {
        if (calls++ === at) throw new PicoError("storage_failed", "injected failure");
      };
      const loop = await started(bench);
      await rounds(bench, 5);
      expect(loop.stats.planCount).toBeGreaterThan(0);
      expect(bench.inState("prepared")).toBe(0);
      expect(bench.fatal).toEqual([]);
      await loop.stop();
      bench.store.before = () => {};
      expect(await bench.read(streamId, 0, 160)).toEqual(named(streamId, 0, 160));
      if (calls <= at) break;
      expect(at).toBeLessThan(200);
    }
  });

  test("reports and skips a corrupt input, merges the others, and retries it much later", async () => {
    const bench = new MergeBench();
    const streamId = await bench.create();
    const [corrupted] = await bench.upload([namedStream(streamId, 0, 5)]);
    if (corrupted === undefined) throw new Error("no object");
    for (let upload = 1; upload < 6; upload++) await bench.upload([namedStream(streamId, upload * 5, 5)]);
    await bench.store.corrupt(bench.keyOf(corrupted), 20);
    const loop = await started(bench);
    expect(loop.stats).toMatchObject({ unusableCount: 1 });
    expect(loop.stats.planCount).toBeGreaterThan(0);
    expect(loop.loopStats.lastError).toContain(bench.keyOf(corrupted));
    expect(loop.loopStats.failures).toBe(1);
    expect(bench.object(corrupted.objectId).state).toBe("live");
    expect(bench.fatal).toEqual([]);
    // The object is not read while it is quarantined.
    bench.store.reads.length = 0;
    await rounds(bench, 10);
    expect(bench.store.reads).toEqual([]);
    // The fault was in the store and is now gone.
    bench.store.overrides.clear();
    await bench.clock.advance(MERGE_CORRUPTION_RETRY_MS);
    for (let upload = 6; upload < 10; upload++) await bench.upload([namedStream(streamId, upload * 5, 5)]);
    await rounds(bench, 5);
    expect(bench.object(corrupted.objectId).state).toBe("destroyed");
    expect(loop.stats.unusableCount).toBe(0);
    await loop.stop();
  });

  test("reports no failure for inputs that disappear after it loses the lease", async () => {
    const bench = new MergeBench();
    const streamId = await bench.create();
    for (let upload = 0; upload < 6; upload++) await bench.upload([namedStream(streamId, upload * 5, 5)]);
    bench.store.before = (call, key) => {
      bench.isAllowed = false;
      if (call === "read") bench.store.overrides.set(key, null);
    };
    const loop = await started(bench);
    expect(bench.store.reads.length).toBeGreaterThan(0);
    expect(loop.stats).toMatchObject({ unusableCount: 0 });
    expect(loop.loopStats.failures).toBe(0);
    await loop.stop();
  });

  test.each([
    ["is not a failure if the log shows that it was replaced", true],
    ["is a failure if it is still live", false],
  ])("an object that is missing during the check for dead bytes %s", async (_, isReplaced) => {
    const bench = new MergeBench(NO_MERGES);
    const [kept = 0, deleted = 0] = await bench.createMany(2);
    const [entry] = await bench.upload([namedStream(kept, 0, 5), namedStream(deleted, 0, 5)]);
    if (entry === undefined) throw new Error("no object");
    await bench.delete(deleted);
    bench.store.overrides.set(bench.keyOf(entry), null);
    if (isReplaced)
      bench.metadata.catchUp = async () => void (await bench.run({ type: "merge_objects", inputs: [entry.objectId], outputs: [] }));
    const loop = await started(bench);
    expect(bench.store.reads.length).toBeGreaterThan(0);
    expect(loop.loopStats.failures).toBe(isReplaced ? 0 : 1);
    await loop.stop();
  });

  test("tries only once to merge small objects whose number a merge would not reduce", async () => {
    // Each stream gets its own object, because a block is larger than the target object size.
    const bench = new MergeBench({ ...SMALL, objectBytesTarget: 1000, blockBytesTarget: 2000, smallBytes: 900 });
    const ids = await bench.createMany(3);
    for (const id of ids) await bench.upload([namedStream(id, 0, 2)], 1);
    const before = bench.live();
    const loop = await started(bench);
    expect(bench.live()).toEqual(before);
    expect(loop.stats.planCount).toBe(0);
    expect(bench.inState("prepared")).toBe(0);
    const commands = bench.proposed.length;
    await rounds(bench, 5);
    expect(bench.proposed.length).toBe(commands);
    await loop.stop();
  });

  test("makes a smaller plan after one was too slow", async () => {
    const bench = new MergeBench({ ...SMALL, depthMax: 8, inputBytesMax: 20_000, objectBytesTarget: 1000 });
    const streamId = await bench.create();
    for (let upload = 0; upload < 16; upload++) await bench.upload([namedStream(streamId, upload * 40, 40)]);
    let creates = 0;
    bench.store.before = (call) => {
      if (call === "create" && ++creates === 2) bench.metadata.databaseOffsetMs += PREPARED_OBJECT_TTL_MS + 1;
    };
    const sizes: number[] = [];
    const { propose } = bench.metadata;
    bench.metadata.propose = (command) => {
      if (command.type === "merge_objects") {
        sizes.push(command.inputs.reduce((sum, objectId) => sum + (bench.object(objectId).summary?.sizeBytes ?? 0), 0));
      }
      return propose.call(bench.metadata, command);
    };
    const loop = bench.loop();
    loop.start();
    await rounds(bench, 10);
    expect(loop.loopStats.failures).toBe(1);
    expect(sizes[0]).toBeLessThanOrEqual(10_000);
    expect(Math.max(...sizes)).toBeGreaterThan(10_000);
    expect(await bench.read(streamId, 0, 640)).toEqual(named(streamId, 0, 640));
    await loop.stop();
  });
});

describe("with a failing store", () => {
  test("an object that is permanently unreadable is skipped and the others are merged", async () => {
    const bench = new MergeBench();
    const streamId = await bench.create();
    const [unreadable] = await bench.upload([namedStream(streamId, 0, 5)]);
    for (let upload = 1; upload < 20; upload++) await bench.upload([namedStream(streamId, upload * 5, 5)]);
    failReads(bench, unreadable);
    const loop = await started(bench);
    await rounds(bench, 60);
    expect(loop.stats.planCount).toBeGreaterThan(0);
    expect(loop.stats.unusableCount).toBe(1);
    expect(bench.object(unreadable?.objectId ?? 0).state).toBe("live");
    // It becomes eligible again later.
    bench.store.before = () => {};
    await bench.clock.advance(bench.settings.recheckAfterMs);
    await rounds(bench, 5);
    expect(loop.stats.unusableCount).toBe(0);
    await loop.stop();
  });

  test("an unreadable object does not block the check of others", async () => {
    const bench = new MergeBench(NO_MERGES);
    const [kept = 0, deleted = 0] = await bench.createMany(2);
    const [unreadable] = await bench.upload([namedStream(kept, 0, 5)]);
    const [dead] = await bench.upload([namedStream(deleted, 0, 5)]);
    await bench.delete(deleted);
    failReads(bench, unreadable);
    const loop = await started(bench);
    await rounds(bench, 10);
    expect(bench.object(dead?.objectId ?? 0).state).toBe("destroyed");
    await loop.stop();
  });

  test("failed writes back off instead of rereading the inputs every second", async () => {
    const bench = new MergeBench();
    const streamId = await bench.create();
    for (let upload = 0; upload < 5; upload++) await bench.upload([namedStream(streamId, upload * 5, 5)]);
    bench.store.before = (call) => {
      if (call === "create") throw new PicoError("storage_full", "no space");
    };
    const loop = await started(bench);
    await rounds(bench, 300);
    expect(loop.stats.failureCount).toBeGreaterThan(3);
    expect(loop.stats.failureCount).toBeLessThan(20);
    bench.store.before = () => {};
    await rounds(bench, 70);
    expect(loop.stats.planCount).toBeGreaterThan(0);
    expect(bench.fatal).toEqual([]);
    await loop.stop();
  });

  test("unexpected bytes under an output's key fail the round but do not stop the node", async () => {
    const bench = new MergeBench();
    const streamId = await bench.create();
    for (let upload = 0; upload < 5; upload++) await bench.upload([namedStream(streamId, upload * 5, 5)]);
    const { create } = bench.store;
    bench.store.create = async (key) => {
      await create.call(bench.store, key, new Uint8Array(10));
      return "exists";
    };
    const loop = await started(bench);
    expect(loop.loopStats.lastError).toContain("reads back differently");
    expect(bench.fatal).toEqual([]);
    bench.store.create = create;
    await rounds(bench, 10);
    expect(loop.stats.planCount).toBeGreaterThan(0);
    expect(await bench.read(streamId, 0, 25)).toEqual(named(streamId, 0, 25));
    await loop.stop();
  });

  test("the rewrite of a mostly dead object is retried", async () => {
    const bench = new MergeBench(NO_MERGES);
    const ids = await bench.createMany(4);
    const [object] = await bench.upload(ids.map((id) => namedStream(id, 0, 50)));
    const loop = await started(bench);
    bench.store.before = (call) => {
      if (call === "create") throw new PicoError("storage_full", "no space");
    };
    for (const id of ids.slice(1)) await bench.delete(id);
    await rounds(bench, 5);
    expect(bench.object(object?.objectId ?? 0).state).toBe("live");
    expect(loop.stats.failureCount).toBeGreaterThan(0);
    bench.store.before = () => {};
    await rounds(bench, 70);
    expect(bench.object(object?.objectId ?? 0).state).toBe("destroyed");
    expect(bench.records()).toBe(50);
    await loop.stop();
  });
});

function failReads(bench: MergeBench, object: ObjectEntry | undefined): void {
  const unreadableKey = object === undefined ? "" : bench.keyOf(object);
  bench.store.before = (call, key) => {
    if (call === "read" && key === unreadableKey) throw new PicoError("storage_failed", "input/output error");
  };
}

describe("dead objects", () => {
  test("are found even if a stream that spans many objects is trimmed constantly", async () => {
    const bench = new MergeBench({ ...NO_MERGES, checkIntervalMsMin: 30_000 });
    const [busy = 0, other = 0] = await bench.createMany(2);
    for (let upload = 0; upload < 12; upload++) await bench.upload([namedStream(busy, upload * 50, 50)]);
    const [dead] = await bench.upload([namedStream(other, 0, 50)]);
    const loop = await started(bench);
    await rounds(bench, 10);
    bench.store.reads.length = 0;
    await bench.delete(other);
    for (let round = 0; round < 100; round++) {
      await bench.trim(busy, 1);
      await rounds(bench, 1);
    }
    expect(bench.object(dead?.objectId ?? 0).state).toBe("destroyed");
    // A few checks per object with a few reads each, rather than one check per trim.
    expect(bench.store.reads.length).toBeLessThan(13 * 4 * 10);
    await loop.stop();
  });

  test("are destroyed even if uploads keep a merge permanently due", async () => {
    const bench = new MergeBench();
    const [kept = 0, deleted = 0] = await bench.createMany(2);
    const [dead] = await bench.upload([namedStream(deleted, 0, 5)], 1);
    await bench.delete(deleted);
    let uploads = 0;
    const upload = async () => {
      for (let object = 0; object < (SMALL.depthMax ?? 0); object++) await bench.upload([namedStream(kept, uploads++ * 5, 5)]);
    };
    await upload();
    const statesAtMerges: string[] = [];
    let isUploading = false;
    bench.store.before = async (call) => {
      if (call !== "create" || isUploading || statesAtMerges.length === 20) return;
      statesAtMerges.push(bench.object(dead?.objectId ?? 0).state);
      isUploading = true;
      await upload();
      isUploading = false;
    };
    const loop = await started(bench);
    expect(statesAtMerges.length).toBe(20);
    expect(statesAtMerges.at(-1)).toBe("destroyed");
    await loop.stop();
  });

  test("are destroyed even if the store is full and every merge fails", async () => {
    const bench = new MergeBench();
    const [kept = 0, deleted = 0] = await bench.createMany(2);
    const [dead] = await bench.upload([namedStream(deleted, 0, 5)], 1);
    for (let upload = 0; upload < 5; upload++) await bench.upload([namedStream(kept, upload * 5, 5)]);
    await bench.delete(deleted);
    bench.store.before = (call) => {
      if (call === "create") throw new PicoError("storage_full", "no space");
    };
    const loop = await started(bench);
    await rounds(bench, 60);
    expect(bench.object(dead?.objectId ?? 0).state).toBe("destroyed");
    expect(loop.stats.planCount).toBe(0);
    await loop.stop();
  });

  test("are destroyed even if the store is full and the rewrite of another object fails", async () => {
    const bench = new MergeBench(NO_MERGES);
    const [kept = 0, gone = 0, deleted = 0] = await bench.createMany(3);
    await bench.upload([namedStream(kept, 0, 50), namedStream(gone, 0, 50)]);
    const [dead] = await bench.upload([namedStream(deleted, 0, 50)]);
    const loop = await started(bench);
    bench.store.before = (call) => {
      if (call === "create") throw new PicoError("storage_full", "no space");
    };
    await bench.delete(gone);
    await rounds(bench, 5);
    expect(loop.stats.failureCount).toBeGreaterThan(0);
    await bench.delete(deleted);
    await rounds(bench, 300);
    expect(bench.object(dead?.objectId ?? 0).state).toBe("destroyed");
    await loop.stop();
  });

  test("are rewritten in their level if partly dead, and destroyed without reading their records if wholly dead", async () => {
    const bench = new MergeBench(NO_MERGES);
    const ids = await bench.createMany(20);
    const first = await bench.upload(ids.slice(0, 10).map((id) => namedStream(id, 0, 50)));
    const second = await bench.upload(
      ids.slice(10).map((id) => namedStream(id, 0, 50)),
      2,
    );
    const loop = await started(bench);
    expect(bench.live().length).toBe(first.length + second.length);
    for (const id of ids.slice(0, 10)) await bench.delete(id);
    for (const id of ids.slice(10, 14)) await bench.delete(id);
    bench.store.reads.length = 0;
    await rounds(bench, 5);
    for (const { objectId } of first) expect(bench.object(objectId).state).toBe("destroyed");
    const readOfFirst = bench.store.reads.filter(({ key }) => first.some((entry) => bench.keyOf(entry) === key));
    const recordsRead = readOfFirst.filter(({ start }) => start === 8);
    expect(recordsRead).toEqual([]);
    expect(bench.live().map(({ summary }) => [summary?.level, summary?.streamCount])).toEqual([[2, 6]]);
    expect(loop.stats).toMatchObject({ deadObjectCount: first.length, failureCount: 0 });
    for (const id of ids.slice(14)) expect(await bench.read(id, 0, 50)).toEqual(named(id, 0, 50));
    await loop.stop();
  });

  test("are found if their streams were deleted during a merge", async () => {
    const bench = new MergeBench(SMALL);
    const ids = await bench.createMany(10);
    const loop = await started(bench);
    for (let round = 0; round < 4; round++) await bench.upload(ids.map((id) => namedStream(id, round * 20, 20)));
    // An object's contents are already fixed when it is stored.
    let creates = 0;
    bench.store.before = async (call) => {
      if (call === "create" && creates++ === 0) for (const id of ids.slice(0, 8)) await bench.delete(id);
    };
    await rounds(bench, 12);
    expect(creates).toBeGreaterThan(1);
    expect(bench.records()).toBe(2 * 4 * 20);
    await loop.stop();
  });

  test("are found after a delay if their streams were deleted during the upload", async () => {
    const bench = new MergeBench(NO_MERGES);
    const ids = await bench.createMany(10);
    const loop = await started(bench);
    bench.store.before = async (call) => {
      if (call !== "create") return;
      bench.store.before = () => {};
      for (const id of ids.slice(0, 8)) await bench.delete(id);
    };
    await bench.upload(ids.map((id) => namedStream(id, 0, 20)));
    expect(bench.records()).toBe(10 * 20);
    await bench.clock.advance(bench.settings.recheckAfterMs);
    await untilIdle(bench);
    expect(bench.records()).toBe(2 * 20);
    // If no stream has died recently, a new object is not checked.
    await bench.clock.advance(PREPARED_OBJECT_TTL_MS);
    bench.store.reads.length = 0;
    await bench.upload(ids.slice(8).map((id) => namedStream(id, 20, 20)));
    await bench.clock.advance(2 * bench.settings.recheckAfterMs);
    expect(bench.store.reads).toEqual([]);
    await loop.stop();
  });

  test("are also rewritten after trims, and keep their tail states", async () => {
    const bench = new MergeBench(NO_MERGES);
    const ids = await bench.createMany(4);
    await bench.upload(ids.map((id) => namedStream(id, 0, 50)));
    const loop = await started(bench);
    for (const id of ids) await bench.trim(id, 50);
    await rounds(bench, 5);
    expect(bench.records()).toBe(0);
    for (const id of ids) expect((await bench.tail(id))?.nextOffset).toBe(50);
    await loop.stop();
  });

  test("are not looked for above a stream's trim point", async () => {
    const bench = new MergeBench(NO_MERGES);
    const streamId = await bench.create();
    for (let upload = 0; upload < 6; upload++) await bench.upload([namedStream(streamId, upload * 50, 50)]);
    const loop = await started(bench);
    await rounds(bench, 5);
    bench.store.reads.length = 0;
    await bench.trim(streamId, 1);
    await rounds(bench, 5);
    expect(new Set(bench.store.reads.map(({ key }) => key)).size).toBe(1);
    await loop.stop();
  });

  test("of one block are not rewritten for a small trim, and are emptied by a later one", async () => {
    const bench = new MergeBench({ ...NO_MERGES, blockBytesTarget: 40_000 });
    const streamId = await bench.create();
    await bench.upload([namedStream(streamId, 0, 100)]);
    const loop = await started(bench);
    await bench.trim(streamId, 1);
    await rounds(bench, 5);
    expect(bench.records()).toBe(100);
    await bench.trim(streamId, 100);
    await rounds(bench, 5);
    expect(bench.records()).toBe(0);
    await loop.stop();
  });

  test("with few dead bytes are checked once after a delay and kept, and an idle node sends no requests", async () => {
    const bench = new MergeBench({ ...NO_MERGES, recheckAfterMs: 100_000 });
    const ids = await bench.createMany(20);
    const objects = await bench.upload(ids.map((id) => namedStream(id, 0, 50)));
    const loop = await started(bench);
    await bench.delete(ids[3] ?? 0);
    bench.store.reads.length = 0;
    await rounds(bench, 5);
    expect(bench.store.reads).toEqual([]);
    await bench.clock.advance(100_000);
    expect(bench.store.reads.length).toBeGreaterThan(0);
    expect(bench.live().map(({ objectId }) => objectId)).toEqual(objects.map(({ objectId }) => objectId));
    bench.store.reads.length = 0;
    await bench.clock.advance(1_000_000);
    expect(bench.store.reads).toEqual([]);
    await loop.stop();
  });

  test("that only seem dead by a wrong estimate are read once and not rewritten", async () => {
    const bench = new MergeBench({ ...NO_MERGES, blockBytesTarget: 4000 });
    bench.codec = NO_GAIN_CODEC;
    const [many = 0, few = 0, other = 0] = await bench.createMany(3);
    // All three streams share one block, and the trimmed records of the last two are already gone from the object.
    for (const id of [few, other]) await bench.trim(id, 48);
    const trimmed = [few, other].map((id) => ({ ...namedStream(id, 0, 50), fromOffset: 48 }));
    await bench.upload([namedStream(many, 0, 100), ...trimmed]);
    const [object] = bench.live();
    expect(object?.summary?.recordCount).toBe(104);
    const loop = await started(bench);
    expect(bench.live()).toEqual(object === undefined ? [] : [object]);
    expect(loop.stats).toMatchObject({ planCount: 0, failureCount: 0, bytesWritten: 0 });
    bench.store.reads.length = 0;
    await rounds(bench, 5);
    expect(bench.store.reads).toEqual([]);
    await bench.delete(many);
    await rounds(bench, 5);
    expect(bench.records()).toBe(4);
    await loop.stop();
  });

  test("that only seem dead are not replaced if they are little more than a footer", async () => {
    const bench = new MergeBench({ ...NO_MERGES, blockBytesTarget: 4000 });
    bench.codec = NO_GAIN_CODEC;
    const [whole = 0, ...others] = await bench.createMany(3);
    for (const id of others) await bench.trim(id, 48);
    await bench.upload([namedStream(whole, 0, 8), ...others.map((id) => ({ ...namedStream(id, 0, 49), fromOffset: 48 }))]);
    const before = bench.live();
    const loop = await started(bench);
    expect(bench.store.reads.length).toBeGreaterThan(0);
    expect(bench.live()).toEqual(before);
    await loop.stop();
  });

  test("are found after an earlier rewrite gained nothing, if a large stream is then deleted", async () => {
    const recheckAfterMs = 100_000;
    const bench = new MergeBench({ ...NO_MERGES, blockBytesTarget: 4000, recheckAfterMs });
    bench.codec = NO_GAIN_CODEC;
    const [large = 0, ...others] = await bench.createMany(121);
    // Five tiny streams share a block with each larger one, so most streams account for few of the bytes.
    const isTiny = (_: number, at: number) => at % 6 > 0;
    const [object] = await bench.upload([
      namedStream(large, 0, 40, 1000),
      ...others.map((id, at) => namedStream(id, 0, 1, isTiny(id, at) ? 0 : 2000)),
    ]);
    const loop = await started(bench);
    for (const id of others.filter(isTiny)) await bench.delete(id);
    bench.store.reads.length = 0;
    await rounds(bench, 5);
    expect(bench.store.reads.length).toBeGreaterThan(0);
    expect(bench.live().map(({ objectId }) => objectId)).toEqual([object?.objectId ?? 0]);
    await bench.delete(large);
    await rounds(bench, 5);
    await bench.clock.advance(recheckAfterMs);
    await rounds(bench, 5);
    expect(bench.records()).toBe(20);
    await loop.stop();
  });

  test("of a deleted source shrink as its forks are deleted and disappear with the last one", async () => {
    const bench = new MergeBench(NO_MERGES);
    const source = await bench.create();
    for (let upload = 0; upload < 4; upload++) await bench.upload([namedStream(source, upload * 50, 50)]);
    const low = await bench.create(source, 50);
    const high = await bench.create(source, 150);
    const loop = await started(bench);
    await bench.delete(source);
    await rounds(bench, 5);
    // Only the records that the forks need remain.
    expect(bench.records()).toBe(150);
    await bench.delete(high);
    await rounds(bench, 5);
    expect(bench.records()).toBe(50);
    expect(await bench.read(low, 0, 50)).toEqual(named(source, 0, 50));
    await bench.trim(low, 50);
    await rounds(bench, 5);
    expect(bench.records()).toBe(0);
    await bench.delete(low);
    await rounds(bench, 5);
    expect(bench.live()).toEqual([]);
    await loop.stop();
  });

  test("that died before this node got the lease are found when it starts merging", async () => {
    const bench = new MergeBench(NO_MERGES);
    const ids = await bench.createMany(10);
    await bench.upload(ids.map((id) => namedStream(id, 0, 50)));
    for (const id of ids) await bench.delete(id);
    const loop = await started(bench);
    expect(bench.live()).toEqual([]);
    await loop.stop();
  });

  test("are never inferred from errors: every object stays if the store fails or an index is corrupt", async () => {
    for (const fault of ["store", "index"]) {
      const bench = new MergeBench(NO_MERGES);
      const ids = await bench.createMany(10);
      const [object] = await bench.upload(ids.map((id) => namedStream(id, 0, 50)));
      if (object === undefined) throw new Error("no object");
      for (const id of ids) await bench.delete(id);
      if (fault === "index") await bench.store.corrupt(bench.keyOf(object), (object.summary?.sizeBytes ?? 0) - 100);
      else
        bench.store.before = () => {
          throw new PicoError("storage_failed", "injected failure");
        };
      const loop = await started(bench);
      expect(bench.live().length).toBe(1);
      expect(loop.loopStats.failures).toBeGreaterThan(0);
      expect(bench.fatal).toEqual([]);
      bench.store.before = () => {};
      bench.store.overrides.clear();
      await rounds(bench, 3);
      expect(bench.live().length).toBe(fault === "index" ? 1 : 0);
      await loop.stop();
    }
  });
});

test("live objects take at most 1.3 times the live bytes within a bounded number of rounds after most streams are deleted", async () => {
  const bench = new MergeBench({ objectBytesTarget: 400_000, blockBytesTarget: 8000, smallBytes: 50_000 });
  const streamCount = 500;
  const [uploads, perUpload, bodyBytes] = [12, 4, 200];
  const ids = await bench.createMany(streamCount);
  for (let upload = 0; upload < uploads; upload++) {
    await bench.upload(ids.map((id) => namedStream(id, upload * perUpload, perUpload, bodyBytes)));
  }
  const loop = await started(bench);
  const kept = ids.filter((_, at) => at % 10 === 0);
  for (const id of ids) if (!kept.includes(id)) await bench.delete(id);
  const end = uploads * perUpload;
  let liveBytes = 0;
  for (const [at, id] of kept.entries()) {
    const start = at % 2 === 0 ? end / 2 : 0;
    await bench.trim(id, start);
    liveBytes += (end - start) * bodyBytes;
  }
  await rounds(bench, 30);
  const stored = bench.live().reduce((sum, { summary }) => sum + (summary?.sizeBytes ?? 0), 0);
  expect(stored / liveBytes).toBeLessThan(1.3);
  for (const [at, id] of kept.entries()) {
    const start = at % 2 === 0 ? end / 2 : 0;
    expect((await bench.read(id, start, end)).map((body) => body.replace(/\.+$/, ""))).toEqual(named(id, start, end));
  }
  expect(loop.stats.failureCount).toBe(0);
  await loop.stop();
}, 180_000);
