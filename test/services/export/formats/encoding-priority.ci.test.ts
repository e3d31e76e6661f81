/** New rows beside a merge or a backfill, on a manual clock. */
import { describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { MIB } from "../../../../src/lib/units.ts";
import { advanceUntil, settled } from "../../../support/manual-clock.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { startTableStage } from "../table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;

setDefaultTimeout(120_000);
const SEQ = 2;
const OLD_RECORD_COUNT = 12;
const { signal } = new AbortController();
/** Its bytes do not compress. */
const LARGE_BODY = new SeededRandom(1).bytes(MIB);

async function appendLarge(stage: Stage, count: number): Promise<void> {
  for (let appended = 0; appended < count; appended++) await stage.append(LARGE_BODY);
}

const IN_SECONDS = { stepMs: 1000, limitMs: 300_000 };

/** Starts a rewrite of 12 MiB, which is three row groups, and holds it at the read of its first file. */
async function startHeldRewrite(stage: Stage, kind: string): Promise<{ release(): void }> {
  // A flush would wait for the backfill of a new column.
  if (kind === "backfill") await stage.setColumns("n:long");
  for (const count of kind === "merge" ? [OLD_RECORD_COUNT / 2, OLD_RECORD_COUNT / 2] : [OLD_RECORD_COUNT]) {
    await appendLarge(stage, count);
    await stage.flush();
  }
  const released = Promise.withResolvers<void>();
  const { read } = stage.store;
  let isHeld = false;
  const reads = spyOn(stage.store, "read").mockImplementation(async (key, range) => {
    if (key.endsWith(".parquet")) {
      isHeld = true;
      await released.promise;
    }
    return read(key, range);
  });
  if (kind === "backfill") await stage.setColumns("n:long", true);
  await advanceUntil(stage.clock, () => isHeld, IN_SECONDS);
  reads.mockRestore();
  return { release: released.resolve };
}

function isRewritten({ core }: Stage): boolean {
  return core.tableCommitter.stats.mergedFileCount > 0;
}

/** Starts the encoding of a new file of another table, and holds it after the read that samples its records. */
async function startHeldFile(stage: Stage): Promise<{ release(): void; readonly flushed: Promise<void> }> {
  const { engine, files } = stage.core;
  await stage.createStream("/other");
  await settled(files.enable("/other", "iceberg"));
  await stage.appendTo("/other", "new");
  const released = Promise.withResolvers<void>();
  const read = engine.read.bind(engine);
  let isHeld = false;
  spyOn(engine, "read").mockImplementation(async (entry, request) => {
    if (request.recordsMax > 0) {
      isHeld = true;
      await released.promise;
    }
    return read(entry, request);
  });
  const flushed = files.flush("/other", signal);
  await advanceUntil(stage.clock, () => isHeld, IN_SECONDS);
  return { release: released.resolve, flushed };
}

describe.each(["merge", "backfill"])("a %s", (kind) => {
  test("in progress does not keep a large file of the same table from being committed", async () => {
    using stage = await startTableStage();
    const rewrite = await startHeldRewrite(stage, kind);
    await appendLarge(stage, 14);
    await stage.flush();
    expect([(await stage.files(SEQ)).flat().length, isRewritten(stage)]).toEqual([26, false]);
    rewrite.release();
    await advanceUntil(stage.clock, () => isRewritten(stage), IN_SECONDS);
    expect((await stage.files(SEQ)).map(({ length }) => length).sort()).toEqual([OLD_RECORD_COUNT, 14]);
  });

  test("gives way while another table's rows are encoded, and continues as soon as they are done", async () => {
    using stage = await startTableStage();
    const rewrite = await startHeldRewrite(stage, kind);
    const file = await startHeldFile(stage);
    rewrite.release();
    await stage.clock.advance(100);
    expect(stage.store.count(/merged/)).toBe(0);
    file.release();
    await stage.clock.advance(100);
    expect(stage.store.count(/merged/)).toBe(1);
    await stage.wait(file.flushed);
  });

  test("gets one row group a second if new rows never end", async () => {
    using stage = await startTableStage();
    const rewrite = await startHeldRewrite(stage, kind);
    const file = await startHeldFile(stage);
    rewrite.release();
    await stage.clock.advance(2500);
    expect(stage.store.count(/merged/)).toBe(0);
    await stage.clock.advance(1000);
    expect(stage.store.count(/merged/)).toBe(1);
    file.release();
    await stage.wait(file.flushed);
  });
});
