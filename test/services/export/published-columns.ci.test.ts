/** A new column is backfilled by default, and no version of the table shows a column with values that are still to come. */
import { expect, test } from "bun:test";
import { encodeClaimCheck } from "../../../src/domain/claim-check.ts";
import type { Snapshot } from "../../../src/services/export/iceberg/table-metadata.ts";
import type { Table } from "../../../src/services/export/table-lookup.ts";
import { settled } from "../../support/manual-clock.ts";
import { startTableStage } from "./table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;

const SEQ = 2;
const FIRST_TYPED = 101;
const WIDENING_CENTS = '[{"name":"cents","type":"long","autoWiden":true}]';

async function startWithRows(columns = "[]"): Promise<Stage> {
  const stage = await startTableStage();
  await stage.setColumns(columns);
  await stage.append({ cents: 100, item: "tea" }, { cents: 200 });
  await stage.flush();
  return stage;
}

function readVersion({ directory, pointer }: Table) {
  return directory.readVersion(pointer.version);
}

/** Returns the sorted values that a reader finds, or null if the table has no such column. */
async function readColumn(stage: Stage, name: string, table = stage.table()): Promise<unknown[] | null> {
  const field = (await readVersion(table)).schemas.at(-1)?.fields.find((each) => each.name === name);
  if (field === undefined) return null;
  const [offsets, values] = [await stage.files(SEQ, table), await stage.files(field.id, table)];
  return offsets.flatMap((file, at) => file.map((_, row) => values[at]?.[row] ?? null)).sort();
}

/** Returns the operations of the snapshots, other than the first, that have no parent. */
async function newAncestries(stage: Stage): Promise<unknown[]> {
  const lacksParent = (snapshot: Snapshot): boolean => snapshot["parent-snapshot-id"] === undefined;
  const [, ...later] = (await readVersion(stage.table())).snapshots;
  return later.filter(lacksParent).map(({ summary }) => summary.operation);
}

test.each(["stream", "topic"])("a new column of a %s has the values of the earlier rows after a flush", async (kind) => {
  using stage = await startWithRows();
  if (kind === "topic") await settled(stage.core.topics.configure("/s", { partitions: 2, scaling: {}, retention: {}, options: {} }));
  await stage.setColumns("cents:long");
  await stage.flush();
  expect(await readColumn(stage, "cents")).toEqual([100n, 200n]);
  expect(await newAncestries(stage)).toEqual(["overwrite"]);
});

test.each([null, "parquet"] as const)("a table whose export is set to %p is backfilled only once it is on again", async (format) => {
  using stage = await startWithRows();
  await stage.configure({ format });
  await stage.setColumns("cents:long");
  await stage.clock.advance(5000);
  expect([stage.store.count(/merged/), await readColumn(stage, "cents"), await newAncestries(stage)]).toEqual([0, null, []]);
  await stage.configure({ format: "iceberg" });
  await stage.flush();
  expect(await readColumn(stage, "cents")).toEqual([100n, 200n]);
});

test("a widening for plain files leaves the table as it is until that is on again", async () => {
  using stage = await startWithRows(WIDENING_CENTS);
  await stage.configure({ format: "parquet" });
  await stage.append({ cents: 0.1 + 0.2 });
  await stage.flush();
  await stage.clock.advance(5000);
  expect([stage.store.count(/merged/), await readColumn(stage, "cents"), await newAncestries(stage)]).toEqual([0, [100n, 200n], []]);
  await stage.configure({ format: "iceberg" });
  await stage.flush();
  expect(await readColumn(stage, "cents")).toEqual([0.1 + 0.2, 100, 200]);
});

test.each([
  ["a new column is absent", "item:string", undefined, null],
  ["a changed column has its earlier type", "item:string,cents:double", true, [100, 200, 300]],
])("%s until its backfill ends, also after a restart, while new rows arrive", async (_kind, before, isBackfill, meanwhile) => {
  using stage = await startWithRows(before);
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.setColumns("item:string,cents:long", isBackfill);
  await stage.append({ cents: 300, item: "rum" });
  await stage.flush();
  await stage.restart();
  await stage.clock.advance(2000);
  expect([await readColumn(stage, "cents"), await readColumn(stage, "item")]).toEqual([meanwhile, [null, "rum", "tea"]]);
  expect(await stage.status()).toMatchObject({ backfill: { remainingRecords: 2 }, lagRecords: 0 });
  stage.store.fault = null;
  while ((await stage.status())?.backfill !== undefined) await stage.clock.advance(100);
  expect(await readColumn(stage, "cents")).toEqual([100n, 200n, 300n]);
});

test("the rows that a backfill has done keep the earlier type too, through a second change, and later files do not", async () => {
  using stage = await startWithRows("cents:long");
  await stage.clock.advance(121_000);
  await stage.append({ cents: 300 });
  await stage.flush();
  stage.store.fault = { keys: /2030-01-01.*merged/, when: "before" };
  for (const type of ["string", "double"]) {
    await stage.setColumns(`cents:${type}`, true);
    await stage.clock.advance(12_000);
    expect([stage.table().backfill?.doneRecords, await readColumn(stage, "cents")]).toEqual([1, [100n, 200n, 300n]]);
  }
  stage.store.fault = null;
  await stage.clock.advance(12_000);
  await stage.append({ cents: 400 });
  await stage.flush();
  expect(await readColumn(stage, "cents")).toEqual([100, 200, 300, 400]);
  expect((await stage.files(FIRST_TYPED)).flat().sort()).toEqual([100n, 200n, 300n]);
});

test.each([
  ["a new column", "cents:long,item:string", undefined, "item", [null, "tea"]],
  ["a new type", "cents:double", true, "cents", [100, 200]],
])("the table of a deleted stream still gets %s", async (_change, columns, isBackfill, name, expected) => {
  using stage = await startWithRows("cents:long");
  const table = stage.table();
  await stage.setColumns(columns, isBackfill);
  await stage.wait(stage.core.cluster.delete("/s"));
  await stage.clock.advance(5000);
  expect(stage.core.metadata.view.streamCount).toBe(0);
  const pointer = { ...table.pointer, version: await table.directory.readHint() };
  expect(await readColumn(stage, name, { ...table, pointer })).toEqual(expected);
});

test.each([
  ["a new column", "cents:long"],
  ["a new column that is widened for the flushed record", WIDENING_CENTS],
])("a flush succeeds while the backfill of %s hangs", async (_column, columns) => {
  using stage = await startWithRows();
  const create = stage.store.createStreamed.bind(stage.store);
  stage.store.createStreamed = (key, ...rest) => (key.includes("merged") ? new Promise(() => {}) : create(key, ...rest));
  await stage.setColumns(columns);
  await stage.append({ cents: 0.5 });
  await stage.flush();
  expect([(await stage.files(SEQ)).flat().length, await readColumn(stage, "cents")]).toEqual([3, null]);
});

test("a flush does not wait for the backfill of a large table", async () => {
  using stage = await startWithRows();
  stage.store.createStreamed = () => new Promise(() => {});
  await stage.setColumns("cents:long");
  await stage.clock.advance(3000);
  const { scopeId, backfill, pointer } = stage.table();
  const count = { scopeId, backfillId: backfill?.id ?? 0, version: pointer.version, remainingRecords: 50_000_000 };
  await settled(stage.core.metadata.propose({ type: "count_backfill", ...count }).outcome);
  const startMs = stage.clock.monotonicMs();
  await stage.flush();
  expect(stage.clock.monotonicMs() - startMs).toBeLessThan(5000);
});

test("a backfill that fills the shown columns again ends the ancestry", async () => {
  using stage = await startWithRows();
  await stage.setColumns("cents:long", false);
  await stage.flush();
  await stage.setColumns("cents:long", true);
  await stage.clock.advance(5000);
  expect([await readColumn(stage, "cents"), await newAncestries(stage)]).toEqual([[100n, 200n], ["overwrite"]]);
});

test("beside a node of 0.11.0, a new column needs a choice, and the table hides none", async () => {
  using stage = await startTableStage({ commandVersion: 17 });
  await stage.append({ cents: 100, item: "tea" });
  await stage.flush();
  await expect(stage.setColumns("cents:long")).rejects.toThrow(/runs an older version; upgrade it first, or .* --no-backfill/);
  await stage.setColumns("cents:long", false);
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.setColumns("cents:long,item:string", true);
  await stage.flush();
  expect([await readColumn(stage, "cents"), await readColumn(stage, "item")]).toEqual([[null], [null]]);
});

test("a new column waits for a file that was written without it, and has not joined the table", async () => {
  using stage = await startWithRows();
  await stage.append({ cents: 300 });
  stage.store.fault = { keys: /\/\d+-2-\w+\.parquet$/, when: "before" };
  await expect(stage.flush()).rejects.toThrow("access denied");
  await stage.setColumns("cents:long");
  await stage.clock.advance(5000);
  expect([stage.table().backfill?.remainingRecords, await readColumn(stage, "cents")]).toEqual([0, null]);
  stage.store.fault = null;
  await stage.flush();
  expect(await readColumn(stage, "cents")).toEqual([100n, 200n, 300n]);
});

test("a file that was being encoded when a column was added is not planned", async () => {
  using stage = await startWithRows();
  await stage.append({ cents: 300 });
  await stage.setColumns("cents:long");
  const { scopeId, directory } = stage.table();
  const plan = { to: 3, key: `${directory.key}/data/2030-01-01/1-2-00.parquet`, format: "iceberg", sizeBytes: 0 } as const;
  const { outcome } = stage.core.metadata.propose({ type: "plan_file", streamId: scopeId, from: 2, plan });
  expect(await settled(outcome)).toMatchObject({ applied: false, code: "not_due" });
});

test("without a backfill, a new column is there at once, and the snapshots keep their parents", async () => {
  using stage = await startWithRows();
  await stage.setColumns("cents:long", false);
  await stage.flush();
  expect([await readColumn(stage, "cents"), await newAncestries(stage)]).toEqual([[null, null], []]);
});

test("neither the first columns of an empty table, nor a drop, nor another field starts a backfill", async () => {
  using stage = await startWithRows("cents:long,item:string");
  await stage.setColumns("cents=price:long");
  expect(stage.table().backfill).toBeUndefined();
});

test("a dropped column ends the ancestry", async () => {
  using stage = await startWithRows("cents:long,item:string");
  await stage.setColumns("cents:long");
  await stage.flush();
  expect(await newAncestries(stage)).toEqual(["overwrite"]);
});

test.each([
  ["has rows", [1], "overwrite"],
  ["is empty", [], "append"],
])("a widening ends the ancestry of a table that %s", async (_state, numbers, operation) => {
  using stage = await startTableStage();
  await stage.setColumns('[{"name":"n","type":"long","autoWiden":true}]');
  for (const n of numbers) await stage.append({ n });
  await stage.flush();
  await stage.append({ n: 19.99 });
  await stage.flush();
  expect(await newAncestries(stage)).toEqual([operation]);
});

test("rows that refer to a payload are counted and named when a column is added", async () => {
  using stage = await startWithRows();
  const claimCheck = encodeClaimCheck("7/1/ab", 5, "0f".repeat(32), "application/json");
  await stage.appendRecords("/s", [{ key: null, headers: [], body: claimCheck, isReference: true }]);
  await stage.flush();
  await stage.setColumns("cents:long");
  await stage.flush();
  expect(await readColumn(stage, "cents")).toEqual([100n, 200n, null]);
  const note = { kind: "bodies", message: expect.stringContaining("records that refer to a payload") };
  expect(await stage.status()).toMatchObject({ misfits: { cents: 1 }, columnNotes: [note] });
});
