/** Backups to a data directory, and restores from one. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { PicoClient } from "../../../../src/client/index.ts";
import { FileObjectStore } from "../../../../src/io/storage/file/file-object-store.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { NewDatabaseFile } from "../../../../src/node/ops/restore/database-file.ts";
import { FileNode, filesIn, makeFilledSite, makeSite, onlyFile, pico } from "./site.ts";

setDefaultTimeout(120_000);

/** A directory's time also changes if a file is created in it and removed again. */
function stateOf(directory: string): string[] {
  const names = ["", ...fs.readdirSync(directory, { recursive: true, encoding: "utf8" })];
  return names.sort().map((name) => `${name} ${fs.statSync(join(directory, name)).mtimeMs}`);
}

test("the copy has the rows that only a table holds, and goes on without the original", async () => {
  await using site = await makeSite();
  await site.run(async (node) => {
    await node.makeTable("/t");
    expect(await site.backUp()).toMatch(/^0 .*\ntables: .*contains everything/s);
  });
  const rows = fs.readFileSync(onlyFile(site.data, "**/*.parquet"));
  fs.rmSync(site.data, { recursive: true });
  expect(fs.readFileSync(onlyFile(site.archive, "**/*.parquet"))).toEqual(rows);
  await using node = await FileNode.start(site.archive);
  await node.write("/t", "third row");
  await node.flush("/t");
  expect(filesIn(site.archive, "**/*.parquet")).toHaveLength(2);
});

test("a copy without a table does not claim to have everything, and the rest of it restores", async () => {
  await using site = await makeFilledSite();
  await site.run((node) => node.makeTable("/t"));
  expect(await site.backUp("--files", site.newPath())).toMatch(/^0 .*is incomplete.*table of \/t/s);
  expect(await site.restore(site.newPath())).toMatch(/^0 .*table of \/t is not in the backup/s);
  expect(await site.readRestored((node) => node.bodies("/s"))).toEqual(["one"]);
  expect(await site.restore(site.newPath(), "--files", join(site.data, "files"))).toMatch(/^1 .*choose another --files/);
});

test("a node whose tables are outside its directory is not moved without them", async () => {
  await using site = await makeSite();
  await site.run((node) => node.makeTable("/t"));
  const lake = site.newPath();
  fs.renameSync(join(site.data, "files"), lake);
  const moved = site.newPath();
  expect(await site.restore(moved, "--from", site.data)).toMatch(/^1 .*table of \/t.*run pico backup with its flags/);
  await site.backUp("--files", lake);
  expect(await site.restore(moved)).toStartWith("0 ");
  expect(filesIn(moved, "**/*.parquet")).toHaveLength(1);
});

test("a move says that exported files stay behind", async () => {
  await using site = await makeFilledSite();
  await site.run((node) => node.makeTable("/t"));
  expect(await site.restore(site.newPath(), "--from", site.data)).not.toContain("exported files");
  await site.run(async (node) => {
    await new PicoClient({ url: node.url }).stream("/s").updateSettings({ files: "parquet" });
    await node.flush("/s");
  });
  expect(await site.restore(site.newPath(), "--from", site.data)).toMatch(/^0 .*exported files other than tables are not copied/s);
});

test("a restore warns of a node that is running, but not of one that was stopped or killed", async () => {
  const warning = "may still be running";
  await using site = await makeFilledSite();
  const killed = site.newPath();
  await site.run(async () => {
    expect(await site.restore(site.newPath(), "--from", site.data)).toContain(warning);
    // A copy has the files that a crash would leave, and no process holds its lock.
    fs.cpSync(site.data, killed, { recursive: true });
  });
  // On macOS, earlier releases left this file when they stopped.
  fs.writeFileSync(join(site.data, "meta.db-wal"), "");
  const stopped = stateOf(site.data);
  for (const directory of [site.data, killed]) {
    const output = await site.restore(site.newPath(), "--from", directory);
    expect(output).toStartWith("0 ");
    expect(output).not.toContain(warning);
  }
  expect(stateOf(site.data)).toEqual(stopped);
});

test.each([[[]], [["--keep", "1"]]])("with %j, neither command changes what it reads", async (flags) => {
  await using site = await makeFilledSite();
  const data = stateOf(site.data);
  await site.backUp(...flags);
  expect(stateOf(site.data)).toEqual(data);
  const backup = stateOf(site.archive);
  expect(await site.readRestored((node) => node.contents("/p"))).toEqual(["payload"]);
  expect(stateOf(site.archive)).toEqual(backup);
});

test("the backup of a node without any records restores", async () => {
  await using site = await makeSite();
  await site.run(() => site.backUp());
  fs.rmSync(join(site.archive, "objects"), { recursive: true });
  expect(await site.restore(site.newPath())).toMatch(/^0 .*0 streams/s);
});

test("a wrong --wal fails the backup even before the node's first upload", async () => {
  await using site = await makeFilledSite();
  await using node = await FileNode.start(site.data);
  await node.write("/s", "only in the WAL");
  const empty = site.newPath();
  fs.mkdirSync(empty);
  expect(await site.backUp(`--wal=2@file://${empty}`)).toMatch(/^1 .*may hold acknowledged records/);
});

test("a command that fails at its last step can be repeated, and leaves nothing of the first attempt", async () => {
  await using site = await makeSite();
  await using node = await FileNode.start(site.data);
  await node.makeTable("/t");
  await node.write("/t", "in the WAL");
  const restored = site.newPath();
  const commands = [
    { to: site.archive, words: ["backup", "--data-dir", site.data, "--to", site.archive] },
    { to: restored, words: ["restore", "--from", site.data, "--data-dir", restored, "--files", site.newPath()] },
  ];
  for (const { to, words } of commands) {
    const publish = spyOn(NewDatabaseFile.prototype, "publish").mockImplementation(() => Promise.reject(new Error("interrupted")));
    const first = await pico(...words).finally(() => publish.mockRestore());
    expect(first).toMatch(/^1 .*interrupted/);
    const objectCount = filesIn(to, "objects/picomq/data/**").length;
    await expect(FileNode.start(to)).rejects.toThrow("there is no database");
    expect(await pico(...words)).toStartWith("0 ");
    expect(filesIn(to, "objects/picomq/copy/**")).toHaveLength(1);
    expect(filesIn(to, "objects/picomq/**")).toHaveLength(objectCount + 1);
    expect(filesIn(to, "meta.db*")).toEqual([join(to, "meta.db")]);
  }
});

test("no node starts on a restore that failed before its first object, so the restore can be repeated", async () => {
  await using site = await makeSite();
  await site.run(async (node) => {
    await node.create("/s");
    await node.write("/s", "kept");
  });
  await site.backUp("--keep", "1");
  const restored = site.newPath();
  const full = () => Promise.reject(new PicoError("storage_full", "no space"));
  const create = spyOn(FileObjectStore.prototype, "create").mockImplementation(full);
  expect(await site.restore(restored).finally(() => create.mockRestore())).toMatch(/^1 .*no space/);
  expect(filesIn(restored, "objects/picomq/data/**")).toEqual([]);

  await expect(FileNode.start(restored)).rejects.toThrow(/unfinished restore.*run it again/);
  expect(await site.restore(restored)).toStartWith("0 ");
  await using node = await FileNode.start(restored);
  expect(await node.bodies("/s")).toEqual(["kept"]);
});

test("a destination that is too full for the WAL's records fails the backup", async () => {
  await using site = await makeSite();
  await using node = await FileNode.start(site.data);
  await node.create("/s");
  await node.write("/s", "in the WAL");
  using _ = spyOn(FileObjectStore.prototype, "create").mockImplementation(() => Promise.reject(new PicoError("storage_full", "no space")));
  expect(await site.backUp()).toMatch(/^1 .*no space.*The unfinished copy was removed/);
});

test("a restore with --files looks there for the files of a stream whose name is escaped", async () => {
  await using site = await makeSite();
  await site.run(async (node) => {
    await node.create("/Orders");
    await node.write("/Orders", "one");
    await new PicoClient({ url: node.url }).stream("/Orders").updateSettings({ files: "jsonl" });
    await node.flush("/Orders");
  });
  expect(await site.restore(site.newPath(), "--from", site.data, "--files", site.newPath())).toStartWith("0 restored");
});
