/** The log tells of the changes of an export that a request can make by accident. */
import { expect, test } from "bun:test";
import { silentLog } from "../../support/silent-log.ts";
import { startTableStage } from "./table-stage.ts";

test("dropping a column and changing a table to plain files are each logged once, with the remedy", async () => {
  const warnings: object[] = [];
  const log = { ...silentLog, warn: (message: string, fields: object) => warnings.push({ message, ...fields }), child: () => log };
  using stage = await startTableStage({ log });
  await stage.setColumns("a:long,b:long");
  for (let repeats = 0; repeats < 2; repeats++) {
    await stage.setColumns("b:long,c:long");
    await stage.configure({ format: "parquet" });
  }
  expect(warnings).toEqual([
    { message: expect.stringContaining("add them again"), stream: "/s", columns: "a:long" },
    { message: expect.stringContaining("set files to iceberg"), stream: "/s", files: "parquet" },
  ]);
});
