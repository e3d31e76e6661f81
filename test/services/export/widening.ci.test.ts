import { expect, spyOn, test } from "bun:test";
import type { ColumnType } from "../../../src/domain/typed-column.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { FIRST_COLUMN_ID } from "../../../src/metadata/state/table-export.ts";
import { marksOfMisfit } from "../../../src/services/export/formats/column-marks.ts";
import { nextWiderType } from "../../../src/services/export/widening.ts";
import { settled } from "../../support/manual-clock.ts";
import { readParquetColumns } from "../../support/parquet-columns.ts";
import { startTableStage } from "./table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;

function guess(stage: Stage, type: ColumnType, isBackfill = false): Promise<void> {
  return stage.setColumns(JSON.stringify([{ name: "n", type, autoWiden: true }]), isBackfill);
}

function appendNumbers(stage: Stage, ...numbers: readonly string[]): Promise<void> {
  return stage.append(...numbers.map((number) => `{"n":${number}}`));
}

/** Returns the type and the sorted values of the column, as a reader of the current snapshot finds them. */
async function readColumn(stage: Stage, table = stage.table()): Promise<{ readonly type: unknown; readonly values: unknown[] }> {
  const { directory, pointer } = table;
  const { schemas } = await directory.readVersion(pointer.version);
  const field = schemas.at(-1)?.fields.find(({ name }) => name === "n");
  return { type: field?.type, values: (await stage.files(field?.id ?? 0, table)).flat().sort() };
}

/** Returns the values of the first typed column in each plain file. */
async function readPlainFiles({ store }: Stage): Promise<unknown[]> {
  const files = await Promise.all([...store.keys].sort().map((key) => store.read(key)));
  return Promise.all(files.map(async (file) => (await readParquetColumns(file ?? new Uint8Array())).get(FIRST_COLUMN_ID)));
}

/** Deletes the stream, and returns its column as the final export has left it. */
async function deleteAndReadColumn(stage: Stage): ReturnType<typeof readColumn> {
  const table = stage.table();
  await stage.wait(stage.core.streams.delete("/s"));
  while (stage.core.metadata.view.streamIdsInFinalExport().size > 0) await stage.clock.advance(1000);
  return readColumn(stage, { ...table, pointer: { ...table.pointer, version: await table.directory.readHint() } });
}

/** Leaves the table with the row 20, and with a fraction that waits for a backfill which fails. */
async function startFailingWidening(): Promise<Stage> {
  const stage = await startTableStage();
  await guess(stage, "long");
  await appendNumbers(stage, "20");
  await stage.flush();
  stage.store.fault = { keys: /merged/, when: "before" };
  await appendNumbers(stage, "0.30000000000000004");
  await expect(stage.flush()).rejects.toThrow("new rows wait for a wider column n");
  return stage;
}

test.each<[ColumnType, string, ColumnType | null]>([
  ["long", "19.99", "decimal(38,9)"],
  ["long", "18446744073709551615", "decimal(38,9)"],
  ["long", "0.30000000000000004", "double"],
  ["long", "1e300", "double"],
  ["long", "1e35", "double"],
  ["double", "9007199254740993", "decimal(38,18)"],
  ["double", "0.33333333333333333333", "decimal(38,20)"],
  ["double", "123456789012345678901", "string"],
  ["double", "1e999", "string"],
  ["decimal(5,2)", "1234.5", "decimal(38,9)"],
  ["decimal(29,9)", "5.551115123125783e-17", "double"],
  ["decimal(38,9)", "0.30000000000000004", "double"],
  ["decimal(38,9)", "1e30", "double"],
  ["decimal(20,10)", "12345678901.5", "decimal(38,18)"],
  ["decimal(38,18)", "1e30", "string"],
  ["boolean", "1", null],
  ["timestamp", "1e30", null],
  ["timestamp", '"soon"', null],
  ["long", '"n/a"', null],
  ["long", '"19.99"', "decimal(38,9)"],
  ["long", '"1,000"', null],
])("%s widens for %s to %s", (type, json, wider) => {
  expect(nextWiderType(type, marksOfMisfit(type, json, true))).toBe(wider);
});

test("no snapshot lacks a number while its column widens", async () => {
  using stage = await startTableStage();
  await guess(stage, "long");
  await appendNumbers(stage, "20", "30");
  await stage.flush();
  await appendNumbers(stage, "0.30000000000000004");
  const flushed = stage.core.files.flush("/s", new AbortController().signal);
  const seen = new Set<string>();
  while (Bun.peek.status(flushed) === "pending") {
    await stage.clock.advance(10);
    const { type, values } = await readColumn(stage);
    seen.add(`${type} ${values}`);
  }
  await flushed;
  seen.delete("double 20,30");
  expect([...seen]).toEqual(["long 20,30", "double 0.30000000000000004,20,30"]);
  expect(stage.core.files.columnsOf("/s")).toEqual([{ name: "n", type: "double", path: "n", autoWiden: true }]);
  expect((await stage.status())?.misfits).toEqual({ n: 0 });
});

test("a column widens again if the new type would change an earlier number", async () => {
  using stage = await startTableStage();
  await guess(stage, "long");
  await appendNumbers(stage, "9007199254740993");
  await stage.flush();
  await appendNumbers(stage, "1e-40");
  await stage.flush();
  expect(await readColumn(stage)).toEqual({ type: "string", values: ["1e-40", "9007199254740993"] });
  expect(stage.core.files.columnsOf("/s")).toEqual([{ name: "n", type: "string", path: "n" }]);
});

test("a backfill widens a column for a number from before the sample", async () => {
  using stage = await startTableStage();
  await appendNumbers(stage, "0.30000000000000004", "1");
  await stage.flush();
  await guess(stage, "long", true);
  while ((await stage.status())?.backfill !== undefined) await stage.clock.advance(1000);
  await stage.flush();
  expect(await readColumn(stage)).toEqual({ type: "double", values: [0.30000000000000004, 1] });
  expect((await stage.status())?.columnNotes).toBeUndefined();
});

test("neither a text nor a number that was printed from a double widens a column", async () => {
  using stage = await startTableStage();
  await guess(stage, "double");
  await appendNumbers(stage, "19.989999999999998", "6.0221407599999999e23", '"n/a"');
  await stage.flush();
  expect(await readColumn(stage)).toEqual({ type: "double", values: [19.99, 6.02214076e23, null] });
});

test("a column keeps the note on its other misfits when it widens", async () => {
  using stage = await startTableStage();
  await guess(stage, "long");
  await appendNumbers(stage, '"n/a"');
  await stage.flush();
  await appendNumbers(stage, "19.99");
  await stage.flush();
  const message = expect.stringContaining("n (decimal(38,9)) is null for values that did not fit it (strings)");
  expect(await stage.status()).toMatchObject({ misfits: { n: 1 }, columnNotes: [{ message }] });
});

test.each(["a restart", "a change of the columns"])("a widening that waits for its backfill survives %s", async (event) => {
  using stage = await startFailingWidening();
  expect(await readColumn(stage)).toEqual({ type: "long", values: [20n] });

  if (event === "a restart") await stage.restart();
  else await stage.setColumns(JSON.stringify([...stage.core.files.columnsOf("/s"), { name: "other", type: "string" }]));
  stage.store.fault = null;
  await stage.flush();
  expect(await readColumn(stage)).toEqual({ type: "double", values: [0.30000000000000004, 20] });
});

test("a change of the columns keeps a widening that a backfill has started for an old number", async () => {
  using stage = await startTableStage();
  await appendNumbers(stage, "1");
  await stage.flush();
  await stage.clock.advance(180_000);
  await appendNumbers(stage, "0.30000000000000004");
  await stage.flush();
  await guess(stage, "long");
  await stage.flush();
  // The backfill takes the newest day first.
  stage.store.fault = { keys: /2030-01-01\/merged/, when: "before" };
  await stage.setColumns('[{"name":"n","type":"long","autoWiden":true},{"name":"x","type":"string"}]', true);
  while ((await stage.status())?.error === null) await stage.clock.advance(1000);
  await guess(stage, "long");
  stage.store.fault = null;
  while ((await stage.status())?.backfill !== undefined) await stage.clock.advance(1000);
  await stage.flush();
  expect(await readColumn(stage)).toEqual({ type: "double", values: [0.30000000000000004, 1] });
});

test("a file of another partition that was planned before a widening is encoded again", async () => {
  using stage = await startTableStage();
  await guess(stage, "long");
  await settled(stage.core.topics.configure("/s", { partitions: 2, scaling: {}, retention: {}, options: {} }));
  const streamIds = stage.core.metadata.view.topics.byName("/s")?.active ?? [];
  const appendTo = (partition: number, body: string) =>
    stage.appendTo(stage.core.metadata.view.streamById(streamIds[partition] ?? 0)?.name ?? "", body);
  stage.store.fault = { keys: new RegExp(`/${streamIds[1]}-0-`), when: "after" };
  const { size: readSize } = stage.store;
  const isLate = (key: string): boolean => stage.store.fault?.keys.test(key) === true;
  spyOn(stage.store, "size").mockImplementation((key) =>
    isLate(key) ? Promise.reject(new PicoError("storage_failed", "access denied")) : readSize(key),
  );
  await appendTo(1, '{"n":20}');
  await appendTo(0, '{"n":1}');
  await expect(stage.flush()).rejects.toThrow("is failing");
  await appendTo(0, '{"n":0.30000000000000004}');
  while (stage.core.files.columnsOf("/s")[0]?.type === "long") await stage.clock.advance(10_000);
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.flush();
  expect(await readColumn(stage)).toEqual({ type: "double", values: [0.30000000000000004, 1, 20] });
});

test("a file that was being encoded when a widening began is not planned", async () => {
  using stage = await startFailingWidening();
  const { metadata } = stage.core;
  const plan = { to: 2, key: `${stage.table().directory.key}/data/2030-01-01/1-1-00.parquet`, format: "iceberg", sizeBytes: 0 } as const;
  const { outcome } = metadata.propose({ type: "plan_file", streamId: stage.table().scopeId, from: 1, plan });
  expect(await settled(outcome)).toMatchObject({ applied: false, code: "not_due" });
});

test.each(["iceberg", "parquet"] as const)("a plan from before a guess widens the column when it is resumed, for %s", async (format) => {
  using stage = await startTableStage({ format });
  stage.store.fault = { keys: /\.parquet$/, when: "before" };
  await appendNumbers(stage, "0.30000000000000004");
  await expect(stage.flush()).rejects.toThrow("access denied");
  await guess(stage, "long");
  stage.store.fault = null;
  while ((await stage.status())?.lagRecords !== 0) await stage.clock.advance(1000);
  const values = format === "iceberg" ? (await readColumn(stage)).values : (await readPlainFiles(stage)).flat();
  expect(values).toEqual([0.30000000000000004]);
});

test("a table's column of floats stays numeric after a price", async () => {
  using stage = await startTableStage();
  await guess(stage, "long");
  for (const number of ["1000000", "19.99", "5.551115123125783e-17", "123456789012345680000"]) {
    await appendNumbers(stage, number);
    await stage.flush();
  }
  expect(await readColumn(stage)).toEqual({ type: "double", values: [1e6, 123456789012345680000, 19.99, 5.551115123125783e-17] });
});

test("a column of floats in plain files stays numeric", async () => {
  using stage = await startTableStage({ format: "parquet" });
  await guess(stage, "decimal(29,9)");
  await appendNumbers(stage, "1000000", "5.551115123125783e-17");
  await stage.flush();
  expect(await readPlainFiles(stage)).toEqual([[1e6, 5.551115123125783e-17]]);
});

test("plain files keep the counts and notes of misfits when a column widens", async () => {
  using stage = await startTableStage({ format: "parquet" });
  await stage.setColumns('[{"name":"n","type":"long","autoWiden":true},{"name":"b","type":"long"}]');
  await stage.append({ n: "n/a", b: "n/a" });
  await stage.flush();
  await appendNumbers(stage, "19.99");
  await stage.flush();
  const notes = ["n (decimal(38,9))", "b (long)"].map((column) => ({
    message: expect.stringContaining(`${column} is null for values that did not fit it (strings)`),
  }));
  expect(await stage.status()).toMatchObject({ misfits: { n: 1, b: 1 }, columnNotes: notes });
});

test("plain files do not wait for the backfill of the table that they have replaced", async () => {
  using stage = await startFailingWidening();
  await stage.configure({ format: "parquet" });
  await stage.flush();
  expect([stage.core.files.columnsOf("/s")[0]?.type, stage.store.count(/^s\//)]).toEqual(["double", 1]);
});

test.each<[ColumnType, string[], string, unknown[]]>([
  ["timestamp", ["1790000000000", "0"], "timestamptz", [0n, 1_790_000_000_000_000n]],
  ["long", ['"21"', '"0.30000000000000004"'], "double", [0.30000000000000004, 21]],
  ["double", ['"19.989999999999998"', '"123456789012345680000"'], "double", [123456789012345680000, 19.99]],
  ["double", ["1.5", '"123456789012345678901"'], "string", ["1.5", "123456789012345678901"]],
])("a guessed %s makes none of %j null", async (guessed, numbers, type, values) => {
  using stage = await startTableStage();
  await guess(stage, guessed);
  for (const number of numbers) {
    await appendNumbers(stage, number);
    await stage.flush();
  }
  expect(await readColumn(stage)).toEqual({ type, values });
});

test.each<[ColumnType, string, string]>([
  ["boolean", "true", "1"],
  ["date", '"2030-01-31"', "0"],
  ["timestamp_ntz", '"2030-01-31T12:00:00"', "0"],
  ["timestamp", "1790000000", "1e30"],
  ["timestamp", "1790000000", "20270105120000"],
  ["timestamp", "1790000000", "20270105"],
  ["timestamp", "1790000000", "1234.5"],
  ["timestamp", "1790000000", "-1"],
  ["timestamp", "1790000000", "640000000000000000"],
])("a guessed %s with %s keeps its type, and has a misfit for %s", async (type, good, stray) => {
  using stage = await startTableStage();
  await guess(stage, type);
  await appendNumbers(stage, good, stray);
  await stage.flush();
  const status = await stage.status();
  expect(status?.misfits).toEqual({ n: 1 });
  expect(status?.columnNotes?.[0]?.message).toContain(`n (${type}) is null for values that did not fit it (numbers)`);
});

test.each(["iceberg", "parquet"] as const)("a price in a string widens a guessed long, for %s", async (format) => {
  using stage = await startTableStage({ format });
  await guess(stage, "long");
  await appendNumbers(stage, '"21"', '"19.99"', '"20.00"');
  await stage.flush();
  expect([stage.core.files.columnsOf("/s")[0]?.type, (await stage.status())?.misfits]).toEqual(["decimal(38,9)", { n: 0 }]);
});

test("the final export of a table widens its column", async () => {
  using stage = await startTableStage();
  await guess(stage, "long");
  await appendNumbers(stage, "20");
  await stage.flush();
  await appendNumbers(stage, "0.30000000000000004");
  expect(await deleteAndReadColumn(stage)).toEqual({ type: "double", values: [0.30000000000000004, 20] });
});

test("the final export of plain files widens their column", async () => {
  using stage = await startTableStage({ format: "parquet" });
  await guess(stage, "long");
  await appendNumbers(stage, "0.30000000000000004");
  await stage.wait(stage.core.streams.delete("/s"));
  while (stage.core.metadata.view.streamIdsInFinalExport().size > 0) await stage.clock.advance(1000);
  expect(await readPlainFiles(stage)).toEqual([[0.30000000000000004]]);
});

test("a final export keeps its rows if the backfill for a wider column fails", async () => {
  using stage = await startFailingWidening();
  expect(await deleteAndReadColumn(stage)).toEqual({ type: "long", values: [20n, null] });
});

test("the error of a widening that fails names the way out", async () => {
  using stage = await startFailingWidening();
  const wayOut = "pico topic set /s --columns n:long";
  expect((await stage.status())?.error).toContain(wayOut);
  await expect(stage.flush()).rejects.toThrow(wayOut);
  await stage.setColumns("n:long");
  await stage.flush();
  expect(await readColumn(stage)).toEqual({ type: "long", values: [20n, null] });
});

test("a type that the user states ends the widening", async () => {
  using stage = await startTableStage();
  await guess(stage, "long");
  await stage.setColumns("n:long");
  await appendNumbers(stage, "19.99");
  await stage.flush();
  expect(await readColumn(stage)).toEqual({ type: "long", values: [null] });
});

test("a stream that becomes a topic keeps its prefixes and its widening", async () => {
  using stage = await startTableStage();
  await stage.setColumns('[{"name":"value","type":"long","autoWiden":true}]');
  await settled(stage.core.topics.configure("/s", { partitions: 2, scaling: {}, retention: {}, options: {} }));
  expect(stage.core.files.columnsOf("/s")).toEqual([{ name: "value", type: "long", path: "value", autoWiden: true }]);
  expect((await stage.status())?.prefixedColumns).toEqual(["value"]);
});
