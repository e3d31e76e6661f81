/** Windows rejects the sync of a directory, and of a file that is open only for reading, with EPERM. These tests emulate both. */
import { afterEach, beforeEach, expect, mock, spyOn, test } from "bun:test";
import fs from "node:fs";
import fsPromises from "node:fs/promises";
import { join } from "node:path";
import { openSqliteFile } from "../../../../src/io/sql/sqlite/open.ts";
import { ReadOnlySqliteSource } from "../../../../src/io/sql/sqlite/read-only-source.ts";
import { SqliteStatements } from "../../../../src/io/sql/sqlite/statements.ts";
import { DurableDirectories } from "../../../../src/io/storage/file/durable-mkdir.ts";
import { FsWalDirectory } from "../../../../src/io/storage/file/fs-wal-directory.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { importDump } from "../../../../src/node/ops/backup/capture/dump.ts";
import { NewDatabaseFile } from "../../../../src/node/ops/restore/database-file.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const { platform } = process;

function rejectSync(): never {
  throw Object.assign(new Error("EPERM: operation not permitted, fsync"), { code: "EPERM" });
}

beforeEach(() => {
  Object.defineProperty(process, "platform", { value: "win32" });
  const { openSync, fsyncSync } = fs;
  const { open } = fsPromises;
  const flagsByDescriptor = new Map<number, fs.OpenMode>();
  spyOn(fs, "openSync").mockImplementation((path, flags, mode) => {
    const descriptor = openSync(path, flags, mode);
    flagsByDescriptor.set(descriptor, flags);
    return descriptor;
  });
  spyOn(fs, "fsyncSync").mockImplementation((descriptor) =>
    flagsByDescriptor.get(descriptor) === "r" ? rejectSync() : fsyncSync(descriptor),
  );
  spyOn(fsPromises, "open").mockImplementation(async (path, flags, mode) => {
    const handle = await open(path, flags, mode);
    return flags === "r" ? Object.assign(handle, { sync: rejectSync }) : handle;
  });
});

afterEach(() => {
  Object.defineProperty(process, "platform", { value: platform });
  mock.restore();
});

test("on Windows, the WAL directory is created and its files are added and removed", async () => {
  await using folder = await makeTemporaryFolder();
  const directory = new FsWalDirectory(join(folder.path, "new/wal"));
  await directory.lock();
  for (const name of ["a", "b"]) await (await directory.create(name, 4096)).close();
  await directory.remove("a");
  expect(await directory.list()).toEqual(["b"]);
  await directory.unlock();
});

test("on Windows, object directories are created, and a missing root is still an error", async () => {
  await using folder = await makeTemporaryFolder();
  const folders = new DurableDirectories(folder.path);
  await folders.make("a/b");
  await folders.sync(["a/b"]);
  expect(fs.readdirSync(join(folder.path, "a"))).toEqual(["b"]);
  await expect(new DurableDirectories(join(folder.path, "missing")).sync([""])).rejects.toMatchObject({ code: "ENOENT" });
});

test("on Windows, a database is created in a new directory and copied for a backup", async () => {
  await using folder = await makeTemporaryFolder();
  const [path, copy] = [join(folder.path, "new/meta.db"), join(folder.path, "copy.db")];
  const { database } = openSqliteFile(path);
  new SqliteStatements(database, () => 0).open("0".repeat(32));
  await using file = await NewDatabaseFile.lock(copy);
  const sql = await file.open({ clock: systemClock, log: silentLog });
  await importDump(sql, new ReadOnlySqliteSource(path).dump());
  await sql.close();
  await file.publish();
  database.close();
  expect(fs.statSync(copy).size).toBeGreaterThan(0);
});
