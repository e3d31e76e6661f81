/** Other programs read a table after the rows of its first day have expired, and after all rows have. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { startTableStage } from "../../../services/export/table-stage.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { READERS, readTable } from "./readers.ts";

const DAY_MS = 86_400_000;

setDefaultTimeout(900_000);

test.each([...READERS])("%s finds only the rows that have not expired", async (reader) => {
  await using folder = await makeTemporaryFolder();
  using stage = await startTableStage({ root: `file://${folder.path}` });
  const read = async (): Promise<number[][]> => {
    await stage.store.save();
    return readTable(reader, { table: stage.table().directory.location }, [["n", ">=", 0]]);
  };
  await stage.setColumns("n:long");
  await stage.setRetentionDays(1);
  for (const n of [1, 10]) {
    await stage.append({ n }, { n: 2 * n });
    await stage.flush();
    await stage.skip(DAY_MS - 60_000);
  }
  expect(await read()).toEqual([[2, 2, 30]]);
  await stage.skip(DAY_MS);
  expect(await read()).toEqual([[0, 0, 0]]);
});
