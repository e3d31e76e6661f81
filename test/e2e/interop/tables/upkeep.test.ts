/** Other programs read a table by its location, after its manifests and a day's files were merged and its snapshots have expired. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { startTableStage } from "../../../services/export/table-stage.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { READERS, readTable } from "./readers.ts";
import { ADDED_COLUMNS, bodyOf, COLUMNS, expectationsOf } from "./rows.ts";

const FILE_RECORDS = 20;

setDefaultTimeout(900_000);

test.each([...READERS])("%s reads a table before, at and after the merge of a day", async (reader) => {
  await using folder = await makeTemporaryFolder();
  using stage = await startTableStage({ root: `file://${folder.path}`, snapshotsMax: 3 });
  let count = 0;
  const addFiles = async (fileCount: number): Promise<void> => {
    for (let file = 0; file < fileCount; file++) {
      await stage.append(...Array.from({ length: FILE_RECORDS }, () => bodyOf(count++)));
      await stage.flush();
    }
  };
  await stage.setColumns(COLUMNS);
  await addFiles(10);
  await stage.setColumns(ADDED_COLUMNS, false);
  const [addedFrom, addedAtMs] = [count, stage.clock.nowMs()];
  const check = async (): Promise<void> => {
    await stage.store.save();
    const { filters, results } = expectationsOf(count, addedFrom, addedAtMs);
    expect(await readTable(reader, { table: stage.table().directory.location }, filters)).toEqual(results);
  };
  await stage.flush();
  await check();
  await addFiles(2);
  await stage.clock.advance(135_000);
  expect(await stage.files(1)).toHaveLength(1);
  await check();
  await addFiles(4);
  await check();
});
