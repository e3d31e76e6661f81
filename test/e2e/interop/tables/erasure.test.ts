/** Other programs read a table after an erasure. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { ERASED, recordOf, startErasureStage } from "../../../services/export/erasure-stage.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { type Filter, READERS, readTable } from "./readers.ts";

const FILTERS: readonly Filter[] = [
  ["seq", ">=", 0],
  ["key", "=", ERASED],
  ["n", ">=", 4],
];

setDefaultTimeout(900_000);

test.each([...READERS])("%s finds every row except the erased ones", async (reader) => {
  await using folder = await makeTemporaryFolder();
  using stage = await startErasureStage({ root: `file://${folder.path}` });
  await stage.setColumns("n:long");
  await stage.addFile(recordOf("bob", 1));
  await stage.addFile(recordOf(ERASED, 2), recordOf("bob", 4));
  await stage.addFile(recordOf(ERASED, 8));
  await stage.erase();
  await stage.store.save();
  expect(await readTable(reader, { table: stage.table().directory.location }, FILTERS)).toEqual([
    [2, 2, 5],
    [0, 0, 0],
    [1, 1, 4],
  ]);
});
