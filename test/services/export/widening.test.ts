import { expect, test } from "bun:test";
import type { ColumnType } from "../../../src/domain/typed-column.ts";
import { marksOfMisfit } from "../../../src/services/export/formats/column-marks.ts";
import { nextWiderType } from "../../../src/services/export/widening.ts";
import { settled } from "../../support/manual-clock.ts";
import { startTableStage } from "./table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;

function guess(stage: Stage, type: ColumnType, isBackfill = false): Promise<void> {
  return stage.setColumns(JSON.stringify([{ name: "n", type, autoWiden: true }]), isBackfill);
}

function appendNumbers(stage: Stage, ...numbers: readonly string[]): Promise<void> {
  return stage.append(...numbers.map((number) => `{"n":${number}}`));
}

/** Returns the type and the sorted values of the column, as a reader of the current snapshot finds them. */
async function readColumn(stage: Stage): Promise<{ readonly type: unknown; readonly values: unknown[] }> {
  const { directory, pointer } = stage.table();
  const { schemas } = await directory.readVersion(pointer.version);
  const field = schemas.at(-1)?.fields.find(({ name }) => name === "n");
  return { type: field?.type, values: (await stage.files(field?.id ?? 0)).flat().sort() };
}

test.each<[ColumnType, string, ColumnType | null]>([
  ["long", "19.99", "decimal(38,9)"],
  ["long", "18446744073709551615", "decimal(38,9)"],
  ["long", "0.30000000000000004", "double"],
  ["long", "1e300", "double"],
  ["long", "1e35", "decimal(38,0)"],
  ["double", "9007199254740993", "decimal(38,9)"],
  ["double", "0.33333333333333333333", "decimal(38,20)"],
  ["double", "1e999", "string"],
  ["decimal(5,2)", "1234.5", "decimal(38,9)"],
  ["decimal(38,9)", "0.30000000000000004", "decimal(38,18)"],
  ["decimal(38,9)", "1e30", "string"],
  ["long", '"n/a"', null],
  ["long", '"1.000"', null],
])("%s widens for %s to %s", (type, json, wider) => {
  expect(nextWiderType(type, marksOfMisfit(type, json))).toBe(wider);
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
  using stage = await startTableStage();
  await guess(stage, "long");
  await appendNumbers(stage, "20");
  await stage.flush();
  stage.store.fault = { keys: /merged/, when: "before" };
  await appendNumbers(stage, "0.30000000000000004");
  await expect(stage.flush()).rejects.toThrow("wait for the backfill that widens its column n to double");
  expect(await readColumn(stage)).toEqual({ type: "long", values: [20n] });

  if (event === "a restart") await stage.restart();
  else await stage.setColumns(JSON.stringify([...stage.core.files.columnsOf("/s"), { name: "other", type: "string" }]));
  stage.store.fault = null;
  await stage.flush();
  expect(await readColumn(stage)).toEqual({ type: "double", values: [0.30000000000000004, 20] });
});

test("the last records of a deleted stream do not wait for a wider column", async () => {
  using stage = await startTableStage();
  await guess(stage, "long");
  await appendNumbers(stage, "19.99");
  await stage.wait(stage.core.streams.delete("/s"));
  while (stage.core.metadata.view.streamIdsInFinalExport().size > 0) await stage.clock.advance(1000);
  expect(stage.store.count(/\.parquet$/)).toBe(1);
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
