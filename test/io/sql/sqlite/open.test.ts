import { constants, Database } from "bun:sqlite";
import { expect, spyOn, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { openSqliteFile } from "../../../../src/io/sql/sqlite/open.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

test("opens the database in WAL mode with a sync on every commit", async () => {
  await using folder = await makeTemporaryFolder();
  const { database } = openSqliteFile(join(folder.path, "meta.db"));
  const settings = ["journal_mode", "synchronous", "fullfsync"].map((name) => database.query(`PRAGMA ${name}`).get());
  database.close();
  // 2 is FULL. NORMAL (1) could lose the last commits in a power failure.
  expect(settings).toEqual([{ journal_mode: "wal" }, { synchronous: 2n }, { fullfsync: 1n }]);
});

test("syncs the directories created for the database, up to the first existing one", async () => {
  await using folder = await makeTemporaryFolder();
  const paths = new Map<number, string>();
  const synced: string[] = [];
  const { openSync, fsyncSync } = fs;
  const opened = spyOn(fs, "openSync").mockImplementation((...parameters) => {
    const descriptor = openSync(...parameters);
    paths.set(descriptor, String(parameters[0]));
    return descriptor;
  });
  const syncs = spyOn(fs, "fsyncSync").mockImplementation((descriptor) => {
    fsyncSync(descriptor);
    synced.push(paths.get(descriptor) ?? "");
  });
  try {
    openSqliteFile(join(folder.path, "new/deep/meta.db")).database.close();
  } finally {
    opened.mockRestore();
    syncs.mockRestore();
  }
  expect(synced.sort()).toEqual([folder.path, join(folder.path, "new")]);
});

test("closing removes the -wal and -shm files, even if SQLite keeps them by default, as on macOS", async () => {
  await using folder = await makeTemporaryFolder();
  const { run } = Database.prototype;
  const firstStatement = spyOn(Database.prototype, "run").mockImplementation(function (this: Database, sql: string) {
    firstStatement.mockRestore();
    this.fileControl(constants.SQLITE_FCNTL_PERSIST_WAL, 1);
    return run.call(this, sql);
  });
  const { database } = openSqliteFile(join(folder.path, "meta.db"));
  database.run("CREATE TABLE rows (id integer)");
  database.close();
  expect(fs.readdirSync(folder.path)).toEqual(["meta.db"]);
});
