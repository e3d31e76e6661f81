/**
 * Commits a month of five-minute files from 16 segments to a table, and times how PyIceberg plans a query of one day.
 *
 *   bun bench/files/table-month.ts [--days 30] [--segments 16]
 *
 * The upkeep is the server's own, on a simulated clock. The data files stand for 1,000 records in 50 kB each, and are empty, because a
 * plan reads none of them. The latest day is not merged yet when it is planned, and neither is the first day at its end.
 */
import { rm } from "node:fs/promises";
import { parseArgs } from "node:util";
import { DAY_MS, dateOf } from "../../src/services/export/formats/paths.ts";
import { run } from "../../test/e2e/interop/files/python.ts";
import { installPyIceberg } from "../../test/e2e/interop/tables/readers.ts";
import { FIRST_DAY_MS, SimulatedDays } from "../../test/services/export/iceberg/simulated-days.ts";
import { makeTemporaryFolder } from "../../test/support/temporary-folder.ts";
import { renderTable } from "../lib/report.ts";

/** Prints the number of files, and the least CPU time of three plans in milliseconds. */
const PLAN = `
import sys, time
from pyiceberg.table import StaticTable
location, start, end = sys.argv[1:]
times = []
for _ in range(3):
    began = time.process_time()
    scan = StaticTable.from_metadata(location).scan(f"timestamp >= '{start}T00:00:00+00:00' and timestamp < '{end}T00:00:00+00:00'")
    count = len(list(scan.plan_files()))
    times.append(time.process_time() - began)
print(count, round(min(times) * 1000))
`;

const { values } = parseArgs({ options: { days: { type: "string", default: "30" }, segments: { type: "string", default: "16" } } });
const dayCount = Number(values.days);
const python = await installPyIceberg();
await using folder = await makeTemporaryFolder();
const days = new SimulatedDays(`file://${folder.path}`, Number(values.segments));
const rows = [["after day", "snapshots", "manifests", "data files", "objects", "query of day", "files planned", "CPU ms"]];
for (let day = 1; day <= dayCount; day++) {
  await days.runDay();
  if (day === 1 || day === dayCount) await measure(day);
}
console.log(renderTable(rows));

async function measure(day: number): Promise<void> {
  await rm(`${folder.path}/_iceberg`, { recursive: true, force: true });
  await days.store.save(/\/metadata\//);
  const { snapshots = [] } = days.table ?? {};
  const manifests = await days.directory.readManifests(snapshots.at(-1));
  const sizes = [day, snapshots.length, manifests.length, (await days.liveFiles()).length, days.store.keys.size];
  for (const queried of new Set([day, Math.ceil(day / 2)])) {
    const range = [queried - 1, queried].map((offset) => dateOf(FIRST_DAY_MS + offset * DAY_MS));
    const planned = await run([python, "-c", PLAN, days.directory.location, ...range]);
    rows.push([...sizes, queried, ...planned.trim().split(" ")].map(String));
  }
}
