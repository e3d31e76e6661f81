import { expect, test } from "bun:test";
import { streamNamesOf, tableNameOf } from "../../../../src/services/export/iceberg/table-names.ts";
import { FILE_RECORDS, SimulatedDays } from "./simulated-days.ts";

test("after days of commits, a table has few snapshots and manifests, and a finished day has one file", async () => {
  const days = new SimulatedDays("fake:", 4, 3_600_000);
  for (let day = 0; day < 10; day++) await days.runDay();
  const files = await days.liveFiles();
  expect([...Map.groupBy(files, ({ day }) => day).values()].map(({ length }) => length).sort()).toEqual([...Array(9).fill(1), 96]);
  expect(files.reduce((sum, { recordCount }) => sum + recordCount, 0)).toBe(10 * 96 * FILE_RECORDS);
  const { snapshots = [] } = days.table ?? {};
  expect(snapshots.at(-1)?.summary).toMatchObject({ "total-data-files": "105", "total-records": String(10 * 96 * FILE_RECORDS) });
  const lists = await Promise.all(snapshots.map((snapshot) => days.directory.readManifests(snapshot)));
  expect(lists.at(-1)?.length).toBeLessThan(24);
  const counts = [/\.parquet$/, /snap-/, /manifest-/, /metadata\.json$/].map((pattern) => days.store.count(pattern));
  expect(counts).toEqual([105, 7, new Set(lists.flat().map(({ url }) => url)).size, 10]);
}, 120_000);

test.each([
  ["/clicks", "default.clicks"],
  ["/shop/clicks", "shop.clicks"],
  ["/a/b/c", "a.b.c"],
  ["/default", "default.default"],
  ["/default/clicks", "default.default.clicks"],
  ["/escaped/clicks", "escaped.clicks"],
  ["/default/escaped/clicks", "default.default.escaped.clicks"],
  ["/a//b", "default.escaped.~2fa~2f~2fb"],
  ["/É~/", "default.escaped.~2f~c3~89~7e~2f"],
])("the stream %s is the table %s", (stream, expected) => {
  const table = tableNameOf(stream);
  expect([[...table.namespace, table.name].join("."), streamNamesOf(table)]).toEqual([expected, [stream]]);
});

test("no other name leads to a stream", () => {
  expect(streamNamesOf({ namespace: ["default", "a"], name: "b" })).toEqual([]);
  expect(streamNamesOf({ namespace: ["a"], name: "b/c" })).toEqual([]);
});
