import { expect, test } from "bun:test";
import { SQLITE_MEMORY_PATH } from "../../../../src/io/sql/sqlite/open.ts";
import { SqliteStore } from "../../../../src/io/sql/sqlite/sqlite-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { repeatRenumberer } from "../../../../src/node/ops/restore/log.ts";

test("a mirrored log with repeated batches can be imported, and only the repeats change", async () => {
  const rows = [0, 1, 2, 1, 2, 3].map((batch, at) => ({
    index: at + 1,
    atMs: 1000,
    rowId: String(batch).repeat(32),
    proposer: { nodeId: 1, nodeEpoch: 1 },
    batch,
    payload: Uint8Array.of(batch),
  }));
  const sql = new SqliteStore({ path: SQLITE_MEMORY_PATH, clock: systemClock });
  await sql.open("a".repeat(32));
  await sql.importPart({ snapshotRows: [], snapshotHead: null, logRows: rows.map(repeatRenumberer()) });
  const imported = (await sql.readLog(0, 10)).rows;
  await sql.close();
  expect(imported.map(({ batch }) => (batch > 4 ? "repeat" : batch))).toEqual([0, 1, 2, "repeat", "repeat", 3]);
});
