/** Follows the guides to tables and typed columns, and runs their queries in DuckDB. Only the long tier has the time for that. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { PicoClient } from "../../../../src/client/index.ts";
import { readPage } from "../../../docs/recovery/support/blocks.ts";
import { DATA_DIRECTORY, Machine } from "../../../docs/recovery/support/machine.ts";
import { Runbook } from "../../../docs/recovery/support/runbook.ts";
import { eventually } from "../../../support/eventually.ts";
import { run } from "../files/python.ts";
import { installReader, READERS } from "./readers.ts";

const NODE_URL = "http://127.0.0.1:4437";
/** A block of SQL, and the Markdown table that shows its result. */
const QUERY = /^```sql\n([^`]*)```\n\n((?:\|.*\n)+)/gm;
const BACKFILL_MS_MAX = 120_000;

setDefaultTimeout(900_000);

const testWithDuckDb = test.skipIf(!READERS.includes("duckdb"));

/** Returns the cells of each row, beginning with the names of the columns. */
function parseTable(table: string): string[][] {
  const lines = table.trimEnd().split("\n");
  const rows = lines.filter((line) => !line.startsWith("| ---"));
  return rows.map((row) => row.replaceAll("`", "").slice("| ".length, -" |".length).split(" | "));
}

/** Runs the page's query of that number, counted from 0. Only its first query attaches the catalog. */
async function expectQueryAsShown(machine: Machine, page: string, index: number): Promise<void> {
  const queries = Array.from(readPage(page).matchAll(QUERY), ([, sql = "", table = ""]) => ({ sql, table }));
  const [first] = queries;
  const query = queries[index];
  if (first === undefined || query === undefined) throw new Error(`${page} has no query ${index} with a result`);
  const sql = query === first ? query.sql : first.sql + query.sql;
  const output = await run([await installReader("duckdb"), join(import.meta.dir, "query_catalog.py"), machine.real(sql)]);
  const rows: Record<string, unknown>[] = JSON.parse(output);
  const cells = rows.map((row) => Object.values(row).map((value) => String(value ?? "NULL")));
  expect([Object.keys(rows[0] ?? {}), ...cells]).toEqual(parseTable(query.table));
}

testWithDuckDb("the guide to tables creates, queries and drops a table", async () => {
  const page = "../../guides/tables.md";
  await using machine = await Machine.create();
  machine.alias("/srv/pico/data", machine.real(DATA_DIRECTORY));
  await machine.startNode();
  const guide = new Runbook(page, machine);
  const tableStatus = async () => (await fetch(machine.real(`${NODE_URL}/_sys/iceberg/v1/namespaces/shop/tables/payments`))).status;

  await guide.follow("history");
  await expectQueryAsShown(machine, page, 0);
  await guide.follow("interval", "expire", "off");
  await expectQueryAsShown(machine, page, 0);
  expect(await tableStatus()).toBe(200);
  await guide.follow("drop");
  expect([...new Bun.Glob("**").scanSync(machine.real("/srv/pico/data/files/_iceberg"))]).toEqual([]);
  expect(await tableStatus()).toBe(404);
  expect(guide.differences).toEqual([]);
});

testWithDuckDb("the guide to log shippers leads from a batch of lines to a query", async () => {
  const page = "../../guides/log-shippers.md";
  await using machine = await Machine.create();
  machine.alias("/srv/pico/data", machine.real(DATA_DIRECTORY));
  await machine.startNode();
  const guide = new Runbook(page, machine);
  await guide.follow("create", "send", "table");
  await expectQueryAsShown(machine, page, 0);
  expect(guide.differences).toEqual([]);
});

testWithDuckDb("the guide to typed columns adds, widens and renames columns", async () => {
  const page = "../../guides/typed-columns.md";
  await using machine = await Machine.create();
  // A command that pico suggests names the node if its address is not the default.
  machine.alias("' --backfill", `' --backfill --endpoint ${machine.real(NODE_URL)}`);
  await machine.startNode();
  const guide = new Runbook(page, machine);
  const orders = new PicoClient({ url: machine.real(NODE_URL) }).stream("/shop/orders");

  await guide.follow("create");
  await expectQueryAsShown(machine, page, 0);
  await guide.follow("add", "misfit");
  await expectQueryAsShown(machine, page, 1);
  await guide.follow("backfill");
  await eventually("the backfill is done", async () => (await orders.flushFiles()).backfill === undefined, BACKFILL_MS_MAX);
  await expectQueryAsShown(machine, page, 2);
  await guide.follow("rename");
  await expectQueryAsShown(machine, page, 3);
  expect(guide.differences).toEqual([]);
  expect(guide.uncheckedBlocks).toEqual([]);
});
