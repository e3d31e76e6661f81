/** DuckDB, pyarrow and PyIceberg read what `--columns auto` has made of fields with standard names, and of numbers that change their form. */
import { beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { FIRST_COLUMN_ID } from "../../../../src/metadata/state/table-export.ts";
import { useFileCommands } from "../../../cli/file-commands.ts";
import { installPackages, run, runScript } from "../files/python.ts";
import { installPyIceberg, installReader, READERS } from "./readers.ts";

setDefaultTimeout(480_000);
beforeAll(installPackages, 480_000);
const { client, succeed, url } = useFileCommands();

const EVENT = '{"timestamp":"2001-02-03T04:05:06Z","date":"2001-02-03","Key":"sensor","value":1.5,"seq":77,"headers":"none"}';
const LARGE_ID = "9007199254740993";

async function append(name: string, ...bodies: readonly string[]): Promise<void> {
  await client()
    .topic(name)
    .append(bodies.map((body) => ({ key: "k", body })));
}

/** Returns the directory of the files. */
async function flush(name: string): Promise<string> {
  return (await client().topic(name).flushFiles()).location.slice("file://".length);
}

/** Returns each row as the texts of the columns, which pyarrow or PyIceberg has read. */
async function readRows(
  source: { readonly directory: string } | { readonly table: string },
  columns: string,
  filter = "true",
): Promise<string[]> {
  const words = "table" in source ? [`${url()}/_sys/iceberg`, source.table] : ["", source.directory];
  return JSON.parse(await run([await installPyIceberg(), join(import.meta.dir, "read_rows.py"), ...words, columns, filter]));
}

/** `filter` is a condition that both engines understand. */
async function expectTable(table: string, columns: string, rows: readonly string[], filter = "true"): Promise<void> {
  expect(await readRows({ table }, columns, filter)).toEqual([...rows]);
  if (!READERS.includes("duckdb")) return;
  const attach = `attach '' as pico (type iceberg, endpoint '${url()}/_sys/iceberg', authorization_type 'none')`;
  const texts = columns.split(",").map((name) => `coalesce(${name}::text, 'None')`);
  const query = `${attach}; select concat_ws(' ', ${texts}) as line from pico.${table} where ${filter} order by line`;
  const output = await run([await installReader("duckdb"), join(import.meta.dir, "query_catalog.py"), query]);
  expect(JSON.parse(output)).toEqual(rows.map((line) => ({ line })));
}

test("in plain files, fields keep their names beside the standard columns, and an import gives the records back", async () => {
  await succeed("create /events --content-type application/json --files parquet");
  await append("/events", EVENT);
  await succeed("topic set /events --columns auto");
  const directory = await flush("/events");
  const columns = "year(timestamp), date, key, value, seq, pico_seq, pico_key, pico_value, pico_date > date";
  const query = `select ${columns} from read_parquet('${directory}/pico_date=*/*.parquet') where timestamp < '2002-01-01'`;
  expect(JSON.parse(await runScript("query.py", query))).toEqual([
    [[2001, "2001-02-03", "sensor", 1.5, "77.000000000", 0, "k", EVENT, true]],
  ]);
  const [row] = await readRows({ directory }, "timestamp,date,Key,pico_key,pico_date");
  expect(row).toMatch(/^2001-02-03 04:05:06\+00:00 2001-02-03 sensor k 20[2-9]\d-\d\d-\d\d$/);

  await succeed("create /imported");
  await succeed(`import /imported ${directory}`);
  const [record, ...others] = await Array.fromAsync(client().topic("/imported").records({ from: "start", live: "off" }));
  expect([Buffer.from(record?.key ?? []).toString(), record?.text(), others]).toEqual(["k", EVENT, []]);
});

test("in a new table, fields keep their names beside the standard columns", async () => {
  await succeed("create /fresh --content-type application/json");
  await append("/fresh", EVENT);
  await succeed("topic set /fresh --files iceberg --columns auto");
  await flush("/fresh");
  await expectTable("default.fresh", "pico_seq,pico_key,pico_value,date,Key,value,seq", [
    `0 k ${EVENT} 2001-02-03 sensor 1.5 77.000000000`,
  ]);
  await expectTable("default.fresh", "pico_seq", ["0"], "timestamp < '2002-01-01T00:00:00+00:00'");
  await expectTable("default.fresh", "pico_seq", ["0"], "pico_timestamp > '2020-01-01T00:00:00+00:00'");
});

test("the queries of a table that has rows keep their meaning after auto, which fills those rows too", async () => {
  await succeed("create /late --content-type application/json --files iceberg");
  await append("/late", EVENT);
  await flush("/late");
  await succeed("topic set /late --columns auto");
  await append("/late", EVENT);
  await flush("/late");
  const rows = [`0 k ${EVENT} 1.5`, `1 k ${EVENT} 1.5`];
  await expectTable("default.late", "seq,key,value,body_value", rows, "timestamp > '2020-01-01T00:00:00+00:00'");
});

test.each([
  ["stream", 1],
  ["topic", 3],
])("the table of a %s has every digit of the numbers that its sample did not foresee", async (name, partitions) => {
  await succeed(`create /${name} --partitions ${partitions}`);
  await append(`/${name}`, '{"id":1,"price":20,"item":{"share":1,"ref":0.5}}');
  await succeed(`topic set /${name} --files iceberg --columns auto`);
  await flush(`/${name}`);
  await append(`/${name}`, `{"id":${LARGE_ID},"price":19.99,"item":{"share":0.30000000000000004,"ref":${LARGE_ID}}}`);
  await flush(`/${name}`);
  await expectTable(`default.${name}`, "id,price,item_ref", [
    "1 20.000000000 0.500000000000000000",
    `${LARGE_ID} 19.990000000 ${LARGE_ID}.000000000000000000`,
  ]);
  expect(await readRows({ table: `default.${name}` }, "item_share")).toEqual(["0.30000000000000004", "1.0"]);
  expect((await client().topic(`/${name}`).flushFiles()).columnNotes).toBeUndefined();
});

test("a table keeps the field of a whole number when a price arrives, and rewrites nothing", async () => {
  await succeed("create /prices");
  await append("/prices", '{"price":10}');
  await succeed("topic set /prices --files iceberg --columns auto");
  await flush("/prices");
  await append("/prices", '{"price":19.99}');
  await flush("/prices");
  await expectTable("default.prices", "price", ["10.000000000", "19.990000000"]);
  const { metadata } = await (await fetch(`${url()}/_sys/iceberg/v1/namespaces/default/tables/prices`)).json();
  expect(metadata).toMatchObject({ "last-column-id": FIRST_COLUMN_ID });
  expect(JSON.stringify(metadata)).not.toContain("overwrite");
});

test("plain files keep one type when whole numbers turn into prices and large ids", async () => {
  await succeed("create /orders");
  await append("/orders", '{"id":1,"price":20,"ref":2}');
  await succeed("topic set /orders --files parquet --columns auto");
  await flush("/orders");
  await append("/orders", `{"id":${LARGE_ID},"price":19.99,"ref":${LARGE_ID}}`);
  const directory = await flush("/orders");
  const query = `select max(id)::text, sum(price), max(ref) from read_parquet('${directory}/*/*.parquet')`;
  expect(JSON.parse(await runScript("query.py", query))).toEqual([[[LARGE_ID, "39.990000000", `${LARGE_ID}.000000000`]]]);
  expect(await readRows({ directory }, "id,price")).toEqual(["1 20.000000000", `${LARGE_ID} 19.990000000`]);
});

test("new plain files get a wider type for a number that even the wide guess cannot hold", async () => {
  await succeed("create /shares");
  await append("/shares", '{"share":1}');
  await succeed("topic set /shares --files parquet --columns auto");
  await flush("/shares");
  await append("/shares", '{"share":0.30000000000000004}');
  const directory = await flush("/shares");
  const query = `select count(share), sum(share) from read_parquet('${directory}/*/*.parquet', union_by_name = true)`;
  expect(JSON.parse(await runScript("query.py", query))).toEqual([[[2, 1.3]]]);
});
