/** A new column is backfilled by default, and no version of the table shows a column with values that are still to come. */
import { expect, test } from "bun:test";
import { encodeClaimCheck } from "../../../src/domain/claim-check.ts";
import type { Snapshot } from "../../../src/services/export/iceberg/table-metadata.ts";
import { settled } from "../../support/manual-clock.ts";
import { startTableStage } from "./table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;

const SEQ = 2;

async function startWithRows(columns = "[]"): Promise<Stage> {
  const stage = await startTableStage();
  await stage.setColumns(columns);
  await stage.append({ cents: 100, item: "tea" }, { cents: 200 });
  await stage.flush();
  return stage;
}

function readVersion(stage: Stage) {
  const { directory, pointer } = stage.table();
  return directory.readVersion(pointer.version);
}

/** Returns the sorted values that a reader finds, or null if the table has no such column. */
async function readColumn(stage: Stage, name: string): Promise<unknown[] | null> {
  const table = stage.table();
  const field = (await readVersion(stage)).schemas.at(-1)?.fields.find((each) => each.name === name);
  if (field === undefined) return null;
  const [offsets, values] = [await stage.files(SEQ, table), await stage.files(field.id, table)];
  return offsets.flatMap((file, at) => file.map((_, row) => values[at]?.[row] ?? null)).sort();
}

/** Returns the operations of the snapshots, other than the first, that have no parent. */
async function newAncestries(stage: Stage): Promise<unknown[]> {
  const lacksParent = (snapshot: Snapshot): boolean => snapshot["parent-snapshot-id"] === undefined;
  const [, ...later] = (await readVersion(stage)).snapshots;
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

test("a table that is turned off is backfilled too", async () => {
  using stage = await startWithRows();
  await stage.configure({ format: null });
  await stage.setColumns("cents:long");
  await stage.clock.advance(5000);
  expect(await readColumn(stage, "cents")).toEqual([100n, 200n]);
});

test.each([
  ["new", "item:string", undefined],
  ["changed", "item:string,cents:double", true],
])("a %s column is absent until its backfill ends, also after a restart, while new rows arrive", async (_kind, before, isBackfill) => {
  using stage = await startWithRows(before);
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.setColumns("item:string,cents:long", isBackfill);
  await stage.append({ cents: 300, item: "rum" });
  await expect(stage.flush()).rejects.toThrow("access denied");
  await stage.restart();
  await stage.clock.advance(2000);
  expect([await readColumn(stage, "cents"), await readColumn(stage, "item")]).toEqual([null, [null, "rum", "tea"]]);
  expect(await stage.status()).toMatchObject({ backfill: { remainingRecords: 2 }, lagRecords: 0 });
  stage.store.fault = null;
  while ((await stage.status())?.backfill !== undefined) await stage.clock.advance(100);
  expect(await readColumn(stage, "cents")).toEqual([100n, 200n, 300n]);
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
