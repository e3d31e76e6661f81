/** Other programs read a table whose columns were wrong or missing, after a backfill has overwritten its files. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { startTableStage } from "../../../services/export/table-stage.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { run } from "../files/python.ts";
import { installPyIceberg, READERS, readTable } from "./readers.ts";
import { ADDED_COLUMNS, bodyOf, expectationsOf } from "./rows.ts";

const DAY_RECORDS = 30;
/** Prints each snapshot's operation, and the rows that its summary claims and that a scan finds. */
const SNAPSHOTS_SCRIPT = `
import json, sys
from pyiceberg.table import StaticTable
table = StaticTable.from_metadata(sys.argv[1])
print(json.dumps([
    [each.summary.operation.value, int(each.summary["total-records"]), table.scan(snapshot_id=each.snapshot_id).to_arrow().num_rows]
    for each in table.snapshots()
]))`;
/** Prints the sum of the column in a full scan, and what a reader gets that follows the table from its first snapshot. */
const FOLLOW_SCRIPT = `
import json, sys
from pyiceberg.table import StaticTable
def read(location):
    table = StaticTable.from_metadata(location)
    try:
        scan = table.incremental_append_scan(from_snapshot_id_exclusive=table.snapshots()[0].snapshot_id)
        followed = scan.to_arrow()["cents"].to_pylist()
    except ValueError as error:
        followed = str(error)
    return [float(sum(table.scan().to_arrow()["cents"].to_pylist())), followed]
print(json.dumps([read(location) for location in sys.argv[1:]]))`;

setDefaultTimeout(900_000);

test.each([...READERS])("%s finds the values of today's columns after a backfill", async (reader) => {
  await using folder = await makeTemporaryFolder();
  using stage = await startTableStage({ root: `file://${folder.path}` });
  const addDay = async (from: number): Promise<void> => {
    await stage.append(...Array.from({ length: DAY_RECORDS }, (_, at) => bodyOf(from + at)));
    await stage.flush();
  };
  await stage.setColumns("n=user.id:long,user_id=n:long,price:long,page=country:string");
  await addDay(0);
  await stage.setColumns("n:long,user.id:long,price:long,page:string");
  await stage.clock.advance(121_000);
  await addDay(DAY_RECORDS);
  await stage.setColumns(ADDED_COLUMNS, true);
  while ((await stage.status())?.backfill !== undefined) await stage.clock.advance(1000);
  await stage.store.save();

  const count = 2 * DAY_RECORDS;
  const { location } = stage.table().directory;
  const { filters, results } = expectationsOf(count, 0, 0);
  expect(await readTable(reader, { table: location }, filters)).toEqual(results);
  if (reader !== "pyiceberg") return;
  const snapshots: [string, number, number][] = JSON.parse(await run([await installPyIceberg(), "-c", SNAPSHOTS_SCRIPT, location]));
  // The files are replaced, and then the schema gets the new columns and types.
  expect(snapshots.filter(([operation]) => operation !== "append")).toEqual(Array(2).fill(["overwrite", count, count]));
});

test("after a new column and after a widening, PyIceberg sums every value, and its incremental scan fails instead of reading nulls", async () => {
  await using folder = await makeTemporaryFolder();
  const guessed = '[{"name":"cents","type":"long","autoWiden":true}]';
  const locations: string[] = [];
  for (const [name, firstColumns, lastCents] of [
    ["added", "[]", 20],
    ["widened", guessed, 19.5],
  ] as const) {
    using stage = await startTableStage({ root: `file://${folder.path}/${name}` });
    await stage.setColumns(firstColumns);
    await stage.flush();
    await stage.append({ cents: 10 });
    await stage.flush();
    await stage.setColumns(guessed);
    await stage.append({ cents: lastCents });
    await stage.flush();
    await stage.store.save();
    locations.push(stage.table().directory.location);
  }
  const failure = expect.stringContaining("ancestor");
  expect(JSON.parse(await run([await installPyIceberg(), "-c", FOLLOW_SCRIPT, ...locations]))).toEqual([
    [30, failure],
    [29.5, failure],
  ]);
});
