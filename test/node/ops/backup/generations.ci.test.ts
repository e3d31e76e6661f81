/** What an archive keeps, lists and restores. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { FileObjectStore } from "../../../../src/io/storage/file/file-object-store.ts";
import { checksum64 } from "../../../../src/lib/checksum.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { listImages, readImage, writeImage } from "../../../../src/node/ops/backup/core/archive-format.ts";
import { FileNode, filesIn, flipBit, makeFilledSite, onlyFile, pico } from "./site.ts";

setDefaultTimeout(120_000);

const bodies = (node: FileNode) => node.bodies("/s");

/** A row of the command log begins with its version, and ends with its checksum. */
function withNewerVersion(payload: Uint8Array): Uint8Array {
  const row = Buffer.from(payload);
  row[0] = 255;
  row.writeBigUInt64BE(checksum64(row.subarray(0, -8)), row.length - 8);
  return row;
}

test("an archive remembers --keep, copies only what is new, and restores each of its generations", async () => {
  await using site = await makeFilledSite();
  await using node = await FileNode.start(site.data);
  expect(await site.backUp("--keep", "2")).toStartWith("0 backed up the cluster");
  const [deleted = ""] = await site.times();
  for (const body of ["two", "three"]) {
    await node.write("/s", body);
    expect(await site.backUp()).toMatch(/^0 .*, 0 bytes copied.*2 generations, and keeps 2/s);
  }
  const [newest = "", earlier = ""] = await site.times();
  expect(await site.readRestored(bodies)).toEqual(["one", "two", "three"]);
  expect(await site.readRestored(bodies, "--at", earlier)).toEqual(["one", "two"]);
  expect(await site.restore(site.newPath(), "--at", newest.replace(/\.\d+/, ""))).toStartWith(`0 restored the cluster as of ${newest}`);
  expect(await site.restore(site.newPath(), "--at", newest.slice(0, 10))).toStartWith(`0 restored the cluster as of ${newest}`);
  expect(await site.restore(site.newPath(), "--at", deleted)).toMatch(/^1 .*is later than --at/);
  expect(await site.backUp("--keep", "1")).toContain("1 generation, and keeps 1");
  expect(filesIn(site.archive, "**/snapshot/**")).toHaveLength(2);
});

test("a copy stays until the last generation that needs it is deleted", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "2");
  await site.run((node) => node.delete("/p"));
  expect(await site.backUp()).toStartWith("0 ");
  const [, earlier = ""] = await site.times();
  expect(await site.readRestored((node) => node.contents("/p"), "--at", earlier)).toEqual(["payload"]);
  expect(await site.backUp()).toStartWith("0 ");
  expect(filesIn(site.archive, "**/payloads/**")).toEqual([]);
});

test("the refusal of a generation that a newer version has made suggests --at, which restores an earlier one", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "2");
  const [earlier = ""] = await site.times();
  const store = await FileObjectStore.open({ path: site.archive, clock: systemClock, random: systemRandom });
  const [index = 0] = await listImages(store, "picomq");
  const image = await readImage(store, "picomq", index);
  const logRows = image.database.logRows.map((row) => ({ ...row, payload: withNewerVersion(row.payload) }));
  const newer = { ...image, atMs: index + 1000, database: { ...image.database, logRows } };
  await writeImage(store, (key, bytes) => store.create(key, bytes), "picomq", newer.atMs, newer);

  expect(await site.restore(site.newPath())).toMatch(/^1 .*unsupported command version.*from before the upgrade with --at/s);
  expect(await site.restore(site.newPath(), "--at", earlier)).toStartWith("0 restored the cluster");
});

test("nothing is deleted while a kept image is unreadable, and a restore does not pass over it", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "2");
  await site.backUp();
  flipBit(filesIn(site.archive, "**/000000").at(-1) ?? "");
  expect(await site.list()).toMatch(/^1 .*damaged.*\n.* ok\n/);
  expect(await site.restore(site.newPath())).toMatch(/^1 .*choose another generation with --at/);
  await site.run((node) => node.delete("/p"));
  expect(await site.backUp()).toMatch(/^0 .*3 generations, and keeps 2.*unreadable/s);
  expect(filesIn(site.archive, "**/payloads/**")).toHaveLength(1);
  expect(await site.backUp()).toContain("2 generations");
});

test("if the store refuses to delete an old image, that generation keeps its copies", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "1");
  await site.run((node) => node.delete("/p"));
  const original = FileObjectStore.prototype.delete;
  using _ = spyOn(FileObjectStore.prototype, "delete").mockImplementation(async function (this: FileObjectStore, keys) {
    const { refused = [], allowed = [] } = Object.groupBy(keys, (key) => (key.endsWith("manifest") ? "refused" : "allowed"));
    if (allowed.length > 0) await original.call(this, allowed);
    return refused.map((key) => ({ key, deleted: false, code: "EPERM", message: "locked" }));
  });
  expect(await site.backUp()).toMatch(/^0 .*unused objects remain/s);
  expect(await site.list()).toMatch(/^0 .* ok\n.* ok\n$/);
});

test("--list needs only the archive, and fails if the newest generation is too old or lacks a copy", async () => {
  await using site = await makeFilledSite();
  expect(await site.list()).toMatch(/^1 .*has no complete backup/);
  expect(fs.existsSync(site.archive)).toBe(false);
  await site.backUp("--keep", "1");
  fs.rmSync(site.data, { recursive: true });
  expect(await site.list("--max-age", "26h")).toMatch(/^0 \S+Z {2}2 objects \(.*\) {2}ok\n$/);
  expect(await site.list("--max-age", "0ms")).toMatch(/^1 .*more than --max-age/s);
  fs.rmSync(onlyFile(site.archive, "**/payloads/**"));
  expect(await site.list()).toMatch(/^1 .*damaged: the payload .* is missing/);
});

test("wrong arguments and places are refused", async () => {
  await using site = await makeFilledSite();
  await using other = await makeFilledSite();
  await site.backUp("--keep", "1");
  expect(await other.backUp("--to", site.archive)).toMatch(/^1 .*another cluster/);
  expect(await site.backUp("--to", other.data, "--keep", "1")).toMatch(/^1 .*is a data directory/);
  expect(await site.backUp("--cluster-id", "other", "--keep", "1")).toMatch(/^1 .*has nothing below other/);
  expect(await site.list("--to", "s3:/backups")).toMatch(/^2 .*mistyped bucket/);
  expect(await site.list("--to", join(site.archive, "picomq.backup"))).toMatch(/^1 .*leave picomq.backup out/);
  expect(await site.backUp("--keep", "0")).toMatch(/^2 .*"0"/);
  expect(await site.backUp("--max-age", "7d")).toMatch(/^2 .*needs --list/);
  expect(await site.list("--max-age", "26")).toMatch(/^2 .*with a unit/);
  expect(await site.list("--keep", "3")).toStartWith("2 ");
  expect(await pico("restore", "--at", "2d")).toMatch(/^2 .*needs --from/);
  expect(await site.restore(other.data)).toMatch(/^1 .*already exists/);
  const restored = site.newPath();
  await site.restore(restored);
  expect(await site.restore(site.newPath(), `--storage=1@file://${join(restored, "objects")}`)).toMatch(/^1 .*give --storage an empty/);
});

test("a backup into the cluster's own store warns that it would be lost with it", async () => {
  await using site = await makeFilledSite();
  expect(await site.backUp("--keep", "1", "--to", `${site.data}/objects/archive`)).toMatch(/^0 .*does not protect against the loss/s);
  expect(await site.backUp("--keep", "1", "--to", `${site.data}/objects-archive`)).not.toContain("does not protect");
});
