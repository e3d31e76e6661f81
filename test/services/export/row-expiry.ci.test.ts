/** That a table loses the rows of old days and no others, and that their files are deleted in the end. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { ERASED, type ErasureTestStage, findBytes, recordOf, startErasureStage } from "./erasure-stage.ts";

setDefaultTimeout(120_000);
const SEQ = 2;
const FIRST_TYPED = 101;
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const FIRST_DAY_FILES = /\/2030-01-01\//;

/** The table has the rows 0 and 1 in two files of January 1, and the row 2 of January 2. */
async function startWithTwoDays(): Promise<ErasureTestStage> {
  const stage = await startErasureStage();
  await stage.addFile(recordOf(ERASED, 0));
  await stage.addFile(recordOf("bob", 1));
  await stage.skip(HOUR_MS);
  await stage.addFile(recordOf("bob", 2));
  return stage;
}

async function operationsOf(stage: ErasureTestStage): Promise<unknown[]> {
  const { directory, pointer } = stage.table();
  return (await directory.readVersion(pointer.version)).snapshots.map(({ summary }) => summary.operation);
}

test("rows stay for ever by default", async () => {
  using stage = await startWithTwoDays();
  await stage.skip(1000 * DAY_MS);
  expect(await stage.column(SEQ)).toEqual([0n, 1n, 2n]);
});

test("a day's rows go once its end is as old as the retention, and are not exported again", async () => {
  using stage = await startWithTwoDays();
  await stage.setRetentionDays(2);
  await stage.skip(Date.UTC(2030, 0, 4) - stage.clock.nowMs() - 20_000);
  expect(await stage.column(SEQ)).toEqual([0n, 1n, 2n]);
  await stage.clock.advance(20_000);
  expect([await stage.column(SEQ), (await operationsOf(stage)).at(-1)]).toEqual([[2n], "delete"]);
  await stage.setRetentionDays(null);
  await stage.configure({ format: null });
  await stage.configure({ format: "iceberg" });
  await stage.addFile(recordOf("bob", 3));
  expect(await stage.column(SEQ)).toEqual([2n, 3n]);
});

test("an old event time does not make a row expire", async () => {
  using stage = await startErasureStage();
  await stage.setRetentionDays(1);
  await stage.addFile({ ...recordOf("bob", 0), eventTimeMs: 1000 });
  await stage.clock.advance(5000);
  expect(await stage.column(SEQ)).toEqual([0n]);
});

test("the files stay for earlier snapshots and for a backup, and are then deleted although the export is off", async () => {
  using stage = await startWithTwoDays();
  await stage.configure({ format: null });
  await stage.setRetentionDays(1);
  await stage.skip(2 * DAY_MS);
  expect([await stage.column(SEQ), stage.store.count(FIRST_DAY_FILES) > 0]).toEqual([[], true]);
  await stage.skip(7 * HOUR_MS);
  await stage.holdDeletes(stage.clock.nowMs() + 8 * HOUR_MS);
  await stage.skip(7 * HOUR_MS);
  expect(stage.store.count(FIRST_DAY_FILES)).toBeGreaterThan(0);
  await stage.skip(7 * HOUR_MS);
  expect(stage.store.count(/\.parquet$/)).toBe(0);
});

test("records that are exported too late are appended before they expire, so a reader of the appends gets them", async () => {
  using stage = await startErasureStage({ format: null });
  await stage.appendRecords("/s", [recordOf("bob", 0)]);
  await stage.setRetentionDays(1);
  await stage.skip(3 * DAY_MS);
  await stage.configure({ format: "iceberg" });
  await stage.flush();
  await stage.clock.advance(3000);
  expect([await stage.column(SEQ), (await operationsOf(stage)).slice(-2)]).toEqual([[], ["append", "delete"]]);
  expect(stage.store.count(FIRST_DAY_FILES)).toBe(1);
});

test("no row expires while retention is paused, or because the clock has jumped", async () => {
  using stage = await startWithTwoDays();
  await stage.setRetentionDays(1);
  stage.clock.stepWall(10 * DAY_MS);
  await stage.clock.advance(120_000);
  expect(await stage.column(SEQ)).toEqual([0n, 1n, 2n]);
  await stage.restart(() => Object.assign(stage.settings, { isRetentionPaused: true }));
  await stage.clock.advance(5000);
  expect(await stage.column(SEQ)).toEqual([0n, 1n, 2n]);
});

test("a commit that fails halfway is repeated after a restart, also in a table that has moved", async () => {
  using stage = await startWithTwoDays();
  await stage.skip(DAY_MS);
  stage.store.fault = { keys: /metadata\.json$/, when: "after" };
  await stage.setRetentionDays(1);
  await stage.clock.advance(1000);
  stage.store.fault = null;
  stage.store.description = "moved:";
  await stage.skip(1000);
  expect([await stage.column(SEQ), (await stage.status())?.error]).toEqual([[2n], null]);
});

test("a backfill whose files expire meanwhile brings back no row, and ends", async () => {
  using stage = await startWithTwoDays();
  await stage.skip(DAY_MS);
  const gate = Promise.withResolvers<void>();
  const createStreamed = stage.store.createStreamed.bind(stage.store);
  const creates = spyOn(stage.store, "createStreamed").mockImplementation(async (...values) => {
    await gate.promise;
    return createStreamed(...values);
  });
  await stage.setColumns("n:long", true);
  await stage.clock.advance(3000);
  await stage.setRetentionDays(1);
  await stage.clock.advance(3000);
  expect([creates.mock.calls.length, await stage.column(SEQ)]).toEqual([1, [2n]]);
  gate.resolve();
  await stage.clock.advance(15_000);
  expect([await stage.column(FIRST_TYPED), (await stage.status())?.backfill]).toEqual([[2n], undefined]);
});

test("an erasure deletes the files of rows that have expired, and that earlier snapshots still have", async () => {
  using stage = await startWithTwoDays();
  await stage.setRetentionDays(1);
  await stage.skip(DAY_MS);
  expect([await stage.column(SEQ), (await findBytes(stage.store)).length > 0]).toEqual([[2n], true]);
  await stage.erase();
  expect([await stage.column(SEQ), await findBytes(stage.store)]).toEqual([[2n], []]);
});

test("a stream that has become a topic keeps the setting", async () => {
  using stage = await startWithTwoDays();
  await stage.setRetentionDays(1);
  await stage.wait(stage.core.topics.configure("/s", { partitions: 2, scaling: {}, retention: {} }));
  await stage.skip(DAY_MS);
  await stage.flush();
  expect(await stage.column(SEQ)).toEqual([2n]);
});
