import { expect, test } from "bun:test";
import { settleColumnNames } from "../../../src/services/export/column-naming.ts";
import { readColumns } from "../../../src/services/export/formats/column-list.ts";
import { decodeColumns } from "../../../src/services/export/iceberg/table-metadata.ts";
import { tableSchemaOf } from "../../../src/services/export/iceberg/table-schema.ts";
import { readParquetColumns } from "../../support/parquet-columns.ts";
import { startTableStage } from "./table-stage.ts";

const OPEN = { prefixed: [], isFrozen: false };
const FROZEN = { prefixed: ["key"], isFrozen: true };

function namesOf(requested: string, current: string | null, names: Parameters<typeof settleColumnNames>[2]): string[] {
  return settleColumnNames(readColumns(requested), readColumns(current), names).map(({ name }) => name);
}

test("a field keeps its name unless the standard names are frozen without its prefix", () => {
  expect(namesOf("Timestamp:long,key:string,date=day:date", null, OPEN)).toEqual(["Timestamp", "key", "date"]);
  expect(namesOf("Timestamp:long,key:string", null, FROZEN)).toEqual(["body_Timestamp", "key"]);
});

test("a list that is sent again keeps the columns that it got before", () => {
  expect(namesOf("value:long", "body_value=value:long", OPEN)).toEqual(["body_value"]);
  expect(namesOf("value:long,body.value:long", null, FROZEN)).toEqual(["body_value_2", "body_value"]);
  expect(namesOf("value:long,body.value:long", "body_value_2=value:long,body.value:long", OPEN)).toEqual(["body_value_2", "body_value"]);
});

test("a chosen name that a standard column has is refused", () => {
  expect(() => namesOf("date=day:date", null, FROZEN)).toThrow('already has a standard column "date"');
  expect(() => namesOf("PICO_key:string", null, FROZEN)).toThrow('already has a standard column "PICO_key"');
  expect(() => namesOf("seq:long,pico_seq:long", null, OPEN)).toThrow('already has a standard column "pico_seq"');
  expect(namesOf("pico_seq:long", null, FROZEN)).toEqual(["pico_seq"]);
});

test("all plain Parquet files have the standard names of the first", async () => {
  using stage = await startTableStage({ format: "parquet" });
  await stage.setColumns("date:date");
  await stage.append({ date: "2001-02-03" });
  await stage.flush();
  await stage.restart();
  await stage.setColumns("timestamp:long");
  await stage.append({ timestamp: 5 });
  await stage.flush();
  expect(stage.core.files.columnsOf("/s")).toEqual([{ name: "body_timestamp", type: "long", path: "timestamp" }]);
  expect([stage.store.count(/^s\/pico_date=/), (await stage.status())?.prefixedColumns]).toEqual([2, ["date"]]);
});

test("JSON Lines have no typed columns, so they neither get a prefix nor freeze the names", async () => {
  using stage = await startTableStage({ format: "jsonl" });
  await stage.setColumns("date:date");
  await stage.append({ key: 1 });
  await stage.flush();
  await stage.setColumns("key:long");
  expect([stage.store.count(/^s\/date=/), stage.core.files.columnsOf("/s")[0]?.name]).toEqual([1, "key"]);
});

test("a table that has rows keeps the names of its standard columns", async () => {
  using stage = await startTableStage();
  await stage.append({ timestamp: 1 });
  await stage.flush();
  await stage.setColumns("timestamp:long");
  expect([stage.core.files.columnsOf("/s")[0]?.name, (await stage.status())?.prefixedColumns]).toEqual(["body_timestamp", undefined]);
});

/** Leaves a file with these typed columns in the directory of `/s`, and creates the stream again without an export. */
async function startWithEarlierFile(columns: string): ReturnType<typeof startTableStage> {
  const stage = await startTableStage({ format: "parquet" });
  await stage.setColumns(columns);
  await stage.append({});
  await stage.flush();
  await stage.wait(stage.core.streams.delete("/s"));
  await stage.createStream("/s");
  return stage;
}

test.each(["before", "after"])(
  "a stream that is created again keeps its directory's names, with columns set %s the files",
  async (when) => {
    using stage = await startWithEarlierFile("id:long");
    if (when === "after") await stage.configure({ format: "parquet" });
    await stage.setColumns("timestamp:timestamp,date:date");
    if (when === "before") await stage.configure({ format: "parquet" });
    expect(stage.core.files.columnsOf("/s").map(({ name }) => name)).toEqual(["body_timestamp", "body_date"]);
    await stage.append({});
    await stage.flush();
    expect([stage.store.count(/^s\/date=/), (await stage.status())?.prefixedColumns]).toEqual([2, undefined]);
  },
);

test("a stream that is created again keeps its directory's prefixes, also without those fields", async () => {
  using stage = await startWithEarlierFile("timestamp:timestamp,date:date");
  await stage.configure({ format: "parquet" });
  await stage.append({});
  await stage.flush();
  expect([stage.store.count(/^s\/pico_date=/), (await stage.status())?.prefixedColumns?.toSorted()]).toEqual([2, ["date", "timestamp"]]);
});

test("a table with rows writes no plain files into a directory that has other names", async () => {
  using stage = await startWithEarlierFile("id:long");
  await stage.setColumns("timestamp:timestamp");
  await stage.configure({ format: "iceberg" });
  await stage.append({});
  await stage.flush();
  await stage.configure({ format: "parquet" });
  await expect(stage.flush()).rejects.toThrow("fake:/s has Parquet files with other names for the standard columns");
  await stage.store.delete([...stage.store.keys].filter((key) => key.startsWith("s/")));
  await stage.flush();
  expect(stage.store.count(/^s\//)).toBe(1);
});

test("a merge keeps the records of files whose standard columns have the prefix", async () => {
  using stage = await startTableStage();
  await stage.setColumns("value:long,seq:long,headers:string,timestamp:long");
  await stage.append({ value: 1 });
  await stage.flush();
  await stage.append({ value: 2, seq: 9, timestamp: 3 });
  await stage.flush();
  while ((await stage.files(2)).length > 1) await stage.clock.advance(10_000);
  const [merged = ""] = [...stage.store.keys].filter((key) => key.includes("merged"));
  const columns = await readParquetColumns((await stage.store.read(merged)) ?? new Uint8Array());
  expect([2, 7, 101, 102].map((id) => columns.get(id))).toEqual([
    [0n, 1n],
    ['{"value":1}', '{"value":2,"seq":9,"timestamp":3}'],
    [1n, 2n],
    [null, 9n],
  ]);
});

test("a restore takes the prefixes of a deleted stream's table from its metadata", async () => {
  using stage = await startTableStage();
  await stage.setColumns("key:string");
  await stage.flush();
  const { directory, pointer, columns } = stage.table();
  const schema = tableSchemaOf(decodeColumns(await directory.readMetadataFile(pointer.version)));
  expect(schema).toEqual(tableSchemaOf(columns));
  expect(schema.fields.filter(({ name }) => /^(pico_)?key$/.test(name))).toMatchObject([
    { id: 4, name: "pico_key" },
    { id: 101, name: "key" },
  ]);
});
