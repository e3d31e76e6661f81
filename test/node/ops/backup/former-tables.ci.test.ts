/** The tables of deleted and expired streams, which the metadata no longer names. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import fs from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { PicoClient } from "../../../../src/client/index.ts";
import { FileObjectStore } from "../../../../src/io/storage/file/file-object-store.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { Archive } from "../../../../src/node/ops/backup/archive/archive.ts";
import { decodeManifest } from "../../../../src/services/export/iceberg/manifest.ts";
import { decodeManifestList } from "../../../../src/services/export/iceberg/manifest-list.ts";
import { eventually } from "../../../support/eventually.ts";
import { noted } from "../../../support/noted-log.ts";
import { FileNode, filesIn, makeSite, onlyFile, pico } from "./site.ts";

setDefaultTimeout(120_000);

type Site = Awaited<ReturnType<typeof makeSite>>;

/** The directory of `/Gone`, whose capital is escaped. */
const GONE = "_iceberg/~47one";
const COLUMNS = "at:timestamp,local:timestamp_ntz,price:decimal(12,2),extra:json,count:long";

async function makeTable(node: FileNode): Promise<void> {
  await node.makeTable("/Gone");
  expect(await pico("topic", "set", "/Gone", "--columns", COLUMNS, "--endpoint", node.url)).toStartWith("0 ");
  await node.write("/Gone", "{}");
  await node.flush("/Gone");
}

/** The metadata has the table until its final export has ended. A backup that cannot list the files then lacks it. */
async function deleteStream(site: Site, node: FileNode): Promise<void> {
  await new PicoClient({ url: node.url }).stream("/Gone").delete();
  using _ = failListing();
  await eventually("the table has left the metadata", async () => {
    const directory = site.newPath();
    expect(await pico("backup", "--data-dir", site.data, "--to", directory)).toMatch(/^0 .*backup is incomplete.*cannot list/s);
    return filesIn(directory, `files/${GONE}/**`).length === 0;
  });
}

async function makeSiteWithFormerTable(): Promise<Site> {
  const site = await makeSite();
  await site.run(async (node) => {
    await makeTable(node);
    await deleteStream(site, node);
  });
  return site;
}

function failListing(): Disposable {
  const { list } = FileObjectStore.prototype;
  return spyOn(FileObjectStore.prototype, "list").mockImplementation(function (this: FileObjectStore, prefix, page) {
    return prefix === "_iceberg/" ? Promise.reject(new PicoError("storage_failed", "access denied")) : list.call(this, prefix, page);
  });
}

/** Follows the hint and the absolute URLs as a query engine does, and expects every file inside the root. */
function readTable(root: string) {
  const hint = onlyFile(root, `${GONE}/*/metadata/version-hint.text`);
  const metadata = JSON.parse(fs.readFileSync(join(dirname(hint), `v${fs.readFileSync(hint)}.metadata.json`), "utf8"));
  const read = (url: string): Buffer => {
    expect(fileURLToPath(url)).toStartWith(root);
    return fs.readFileSync(fileURLToPath(url));
  };
  const manifests = decodeManifestList(read(metadata.snapshots.at(-1)["manifest-list"]), "list");
  const entries = manifests.flatMap(({ url }) => decodeManifest(read(url), url));
  return {
    schema: metadata.schemas.at(-1),
    lastColumnId: metadata["last-column-id"],
    rowCount: entries.reduce((sum, { file }) => sum + file.recordCount, 0),
    files: entries.map(({ file }) => Bun.hash(read(file.url))).sort(),
  };
}

async function readRestoredTable(site: Site, ...flags: string[]) {
  const directory = site.newPath();
  expect(await site.restore(directory, ...flags)).toStartWith("0 restored");
  return readTable(join(directory, "files"));
}

test("an archive and a data directory have the table, which a restore makes readable in its new place", async () => {
  await using site = await makeSiteWithFormerTable();
  const original = readTable(join(site.data, "files"));
  expect(original.rowCount).toBe(3);
  // Stands for a table that is created after the backup's moment.
  const table = join(onlyFile(site.data, `files/${GONE}/*/metadata/version-hint.text`), "../..");
  fs.cpSync(table, table.replace(/-\d+$/, "-999999"), { recursive: true });

  expect(await site.backUp("--keep", "1")).not.toContain("warn");
  expect(await site.backUp()).toContain(" 0 bytes copied");
  const directory = site.newPath();
  expect(await pico("backup", "--data-dir", site.data, "--to", directory)).toContain("contains everything");
  fs.rmSync(site.data, { recursive: true });

  expect(await readRestoredTable(site)).toEqual(original);
  expect(readTable(join(directory, "files"))).toEqual(original);
  expect(await readRestoredTable(site, "--from", directory)).toEqual(original);
});

test("a dropped table leaves no file and is no loss, and an earlier generation still has it", async () => {
  await using site = await makeSiteWithFormerTable();
  await site.backUp("--keep", "1");
  await site.run(async (node) => {
    expect(await pico("topic", "drop-table", "/Gone", "--yes", "--endpoint", node.url)).toMatch(/^0 .*dropped=true/s);
  });
  expect(filesIn(site.data, `files/${GONE}/**`)).toEqual([]);
  expect((await readRestoredTable(site)).rowCount).toBe(3);
  expect(await site.backUp()).toMatch(/^0 (?!.*table)/s);
  expect(filesIn(site.archive, "*/files/*")).toEqual([]);
});

test("a restore changes nothing in a --files that still has the table", async () => {
  await using site = await makeSiteWithFormerTable();
  const root = join(site.data, "files");
  const contents = () => filesIn(root, `${GONE}/**`).map((path) => [path, Bun.hash(fs.readFileSync(path))]);
  const before = contents();
  await site.backUp("--keep", "1");
  expect(await site.restore(site.newPath(), "--files", root)).toStartWith("0 restored");
  expect(contents()).toEqual(before);

  fs.writeFileSync(onlyFile(root, `${GONE}/*/metadata/version-hint.text`), "1");
  expect(await site.restore(site.newPath(), "--files", root)).toMatch(/^0 .*is left at its version 1/s);
});

test("a backup that cannot list the files says so, and keeps the table from earlier backups", async () => {
  await using site = await makeSite();
  await site.run(async (node) => {
    await makeTable(node);
    await site.backUp("--keep", "1");
    await deleteStream(site, node);
  });
  using _ = failListing();
  for (let night = 0; night < 2; night++) expect(await site.backUp()).toMatch(/^0 .*cannot list .*access denied.*keeps 1 such table/s);
  expect(await site.times()).toHaveLength(1);
  expect(await readRestoredTable(site)).toEqual(readTable(join(site.data, "files")));
});

test("a damaged table is a loss, and a removed one expires once that is confirmed", async () => {
  await using site = await makeSiteWithFormerTable();
  await site.backUp("--keep", "1");
  const manifests = filesIn(site.data, `files/${GONE}/*/metadata/manifest-*`);
  for (const path of manifests) fs.renameSync(path, `${path}.away`);
  expect(await site.backUp()).toMatch(
    /^1 .*deleted or expired stream is not in the backup, because .* is missing; to drop it, run pico topic drop-table/s,
  );
  expect(await site.times()).toHaveLength(2);
  for (const path of manifests) fs.renameSync(`${path}.away`, path);
  expect(await site.backUp()).toStartWith("0 ");

  fs.rmSync(join(site.data, "files", GONE), { recursive: true });
  expect(await site.backUp("--force")).toMatch(/^0 .*~47one.* counts as dropped/s);
  expect(await site.backUp()).toMatch(/^0 (?!.*dropped)/s);
  expect(filesIn(site.archive, "*/files/*")).toEqual([]);
});

test.each(["files", `files/${GONE}/*/metadata`])("while %s is missing, every backup fails and keeps the table's copy", async (pattern) => {
  await using site = await makeSiteWithFormerTable();
  const original = readTable(join(site.data, "files"));
  await site.backUp("--keep", "1");
  const copies = filesIn(site.archive, "*/files/*");
  const [path = ""] = new Bun.Glob(pattern).scanSync({ cwd: site.data, onlyFiles: false, absolute: true });
  const away = site.newPath();
  fs.renameSync(path, away);
  for (let night = 0; night < 2; night++) expect(await site.backUp()).toMatch(/^1 .*~47one.* is no longer in .*--files.*--force/s);
  expect(await site.times()).toHaveLength(3);
  expect(filesIn(site.archive, "*/files/*")).toEqual(copies);

  fs.renameSync(away, path);
  expect(await site.backUp()).toStartWith("0 ");
  expect(await readRestoredTable(site)).toEqual(original);
});

test("a copy of a table under another name is left out with a warning, and is no loss", async () => {
  await using site = await makeSiteWithFormerTable();
  const root = join(site.data, "files");
  fs.cpSync(join(root, GONE), join(root, `${GONE}.bak`), { recursive: true });
  expect(await site.backUp("--keep", "1")).toMatch(/^0 .*~47one\.bak\S+ is not in the backup, because it is a copy/s);
  expect(await readRestoredTable(site)).toEqual(readTable(root));
});

test.each(["stream", "table"])("renaming the directory of the %s fails the backup, which keeps the table's copy", async (level) => {
  await using site = await makeSiteWithFormerTable();
  await site.backUp("--keep", "1");
  const copies = filesIn(site.archive, "*/files/*");
  const path = join(onlyFile(site.data, `files/${GONE}/*/metadata/version-hint.text`), level === "table" ? "../.." : "../../..");
  fs.renameSync(path, join(dirname(path), "2030"));
  expect(await site.backUp()).toMatch(/^1 .*~47one.* is no longer in /s);
  expect(filesIn(site.archive, "*/files/*")).toEqual(copies);
});

test("after a failed listing, a full archive keeps the older generation that has the table's last copy", async () => {
  await using site = await makeSiteWithFormerTable();
  await site.backUp("--keep", "2");
  fs.rmSync(join(site.data, "files", GONE), { recursive: true });
  await site.backUp("--force");
  const times = await site.times();
  expect(times).toHaveLength(2);

  using _listing = failListing();
  using _room = spyOn(Archive.prototype, "addGeneration").mockImplementation(() => Promise.reject(new PicoError("storage_full", "full")));
  expect(await site.backUp("--keep", "1")).toMatch(/^1 .*No generation was deleted to make room: cannot list/s);
  expect(await site.times()).toEqual(times);
});

test("after a move, a node says that the table names its previous location, and a restore repairs that", async () => {
  await using site = await makeSiteWithFormerTable();
  const original = readTable(join(site.data, "files"));
  const moved = site.newPath();
  fs.renameSync(site.data, moved);
  const { log, lines } = noted();
  await using _node = await FileNode.start(moved, {}, log);
  await eventually("the node has warned", () => lines.some(({ text }) => text.includes("at a previous location")));
  expect(await pico("backup", "--data-dir", moved, "--to", site.archive)).toStartWith("0 ");
  expect(await readRestoredTable(site)).toEqual(original);
});
