/** Backfills, and tables of records with a schema, on a manual clock. */
import { expect, test } from "bun:test";
import { settled } from "../../support/manual-clock.ts";
import { avroRecord, framed } from "../schemas/fake-registry.ts";
import { startTableStage } from "./table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;
const [SEQ, VALUE, VALUE_BINARY] = [2, 7, 8];

/** In the order of the offsets, each of which must be in the table once. */
async function column(stage: Stage, nameOrId: string | number): Promise<unknown[]> {
  const id = stage.table().columns.list.find(({ name }) => name === nameOrId)?.id ?? Number(nameOrId);
  const [offsets, values] = [await stage.files(SEQ), await stage.files(id)];
  const rows = offsets.flatMap((file, at) => file.map((offset, row) => ({ offset: Number(offset), value: values[at]?.[row] ?? null })));
  rows.sort((left, right) => left.offset - right.offset);
  expect(rows.map(({ offset }) => offset)).toEqual([...rows.keys()]);
  return rows.map(({ value }) => value);
}

async function finish(stage: Stage): Promise<void> {
  for (let seconds = 0; seconds < 100 && (await stage.status())?.backfill !== undefined; seconds++) await stage.clock.advance(1000);
  expect(await stage.status()).not.toHaveProperty("backfill");
}

async function startWithPrices(): Promise<Stage> {
  const stage = await startTableStage();
  await stage.setColumns("price:long");
  for (const price of [10, 19.99, "free"]) {
    await stage.append({ price, item: "tea" });
    await stage.flush();
  }
  return stage;
}

const useRegistry = (stage: Stage) => settled(stage.core.topics.setOptions("/s", { options: { valueFormat: "registry" }, retention: {} }));

test("a backfill changes a type and adds a column on every day, and counts the misfits again", async () => {
  using stage = await startWithPrices();
  await stage.clock.advance(121_000);
  await stage.append({ price: 0.5 });
  await stage.flush();
  await stage.setColumns("price:double,item:string", true);
  expect(await stage.status()).toMatchObject({ backfill: { doneRecords: 0, remainingRecords: null } });
  await finish(stage);
  expect(await column(stage, "price")).toEqual([10, 19.99, null, 0.5]);
  expect(await column(stage, "item")).toEqual(["tea", "tea", "tea", null]);
  expect(await stage.files(SEQ)).toHaveLength(2);
  expect(await stage.status()).toMatchObject({ misfits: { price: 1, item: 0 }, error: null });
});

test.each([
  [/merged/, "before"],
  [/merged/, "after"],
  [/\.avro$/, "before"],
  [/metadata\.json$/, "after"],
  [/version-hint/, "before"],
] as const)("it resumes after a restart, when %p has failed %s its write", async (keys, when) => {
  using stage = await startWithPrices();
  await stage.setColumns("price:double", true);
  await finish(stage);
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.setColumns("price:decimal(6,2)", true);
  await stage.clock.advance(2000);
  expect(await stage.status()).toMatchObject({ backfill: { remainingRecords: 3 }, error: "access denied" });
  stage.store.fault = { keys, when };
  await stage.clock.advance(10_000);
  expect(await column(stage, SEQ)).toHaveLength(3);
  await stage.restart();
  stage.store.fault = null;
  await finish(stage);
  expect(await column(stage, "price")).toEqual([10, 19.99, null]);
  expect(await stage.status()).toMatchObject({ misfits: { price: 1 }, error: null });
});

test("a file that was begun before the backfill, and arrives after its end, is filled too", async () => {
  using stage = await startWithPrices();
  await stage.append({ price: 0.5 }, { price: "none" });
  stage.store.fault = { keys: /\/\d+-3-\w+\.parquet$/, when: "before" };
  await expect(stage.flush()).rejects.toThrow("access denied");
  await stage.setColumns("price:double", true);
  await finish(stage);
  stage.store.fault = null;
  await stage.flush();
  await finish(stage);
  expect(await column(stage, "price")).toEqual([10, 19.99, null, 0.5, null]);
  expect(await stage.status()).toMatchObject({ misfits: { price: 2 } });
});

test("a column that followed a renamed field keeps its earlier values", async () => {
  using stage = await startWithPrices();
  await stage.setColumns("price=cost:long");
  await stage.setColumns("price=cost:long,item:string", true);
  await finish(stage);
  expect(await column(stage, "price")).toEqual([10n, null, null]);
});

test("while the registry is down the export waits, and a record that cannot be decoded keeps its bytes", async () => {
  using stage = await startTableStage();
  const id = stage.registry.add(avroRecord("R", { n: "long" }));
  await useRegistry(stage);
  await stage.setColumns("n:long");
  const bodies = [framed(id, 2n ** 60n), framed(id), framed(99, 1)];
  await stage.append(...bodies, { n: 5 });
  stage.registry.fault = "down";
  await expect(stage.flush()).rejects.toThrow("cannot reach the schema registry");
  expect(await stage.status()).toMatchObject({ lagRecords: 4, misfits: { n: 0 } });
  stage.registry.fault = null;
  await stage.flush();
  expect(await column(stage, "n")).toEqual([2n ** 60n, null, null, 5n]);
  expect(await column(stage, VALUE)).toEqual(['{"n":1152921504606846976}', null, null, '{"n":5}']);
  expect(await column(stage, VALUE_BINARY)).toEqual([...bodies, null]);
  expect(await stage.status()).toMatchObject({ misfits: { n: 2 }, error: null });
});

test("a backfill decodes the rows from before the format was set, once the registry is up", async () => {
  using stage = await startTableStage();
  const id = stage.registry.add(avroRecord("R", { n: "long" }));
  // Only the first is valid UTF-8.
  const bodies = [framed(id, 1), framed(id, 100)];
  await stage.append(...bodies);
  await stage.flush();
  stage.registry.fault = "down";
  await useRegistry(stage);
  await stage.setColumns("n:long", true);
  await stage.clock.advance(3000);
  expect((await stage.status())?.error).toContain("cannot reach the schema registry");
  stage.registry.fault = null;
  await finish(stage);
  expect([await column(stage, "n"), await column(stage, VALUE_BINARY)]).toEqual([[1n, 100n], bodies]);
});
