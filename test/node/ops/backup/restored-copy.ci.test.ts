/** A cluster and its restored copy use the same archive, or the same store. */
import { expect, setDefaultTimeout, test } from "bun:test";
import fs from "node:fs";
import { basename, join } from "node:path";
import { decodeMarker, encodeMarker, markerKey } from "../../../../src/engine/gc/markers.ts";
import { FIRST_MARKER_INDEX, FIRST_MARKER_ROW_ID } from "../../../../src/node/consistency/first-marker.ts";
import { nodeMarkerKey } from "../../../../src/node/core/shared-store-check.ts";
import { setupIn } from "../../../../src/node/ops/backup/core/setup.ts";
import { FileNode, filesIn, makeFilledSite, pico } from "./site.ts";

setDefaultTimeout(120_000);

/** The archive has one generation, of the original. The copy has deleted `/p`, whose payload only that generation needs. */
async function makeRehearsal() {
  const site = await makeFilledSite();
  await site.backUp("--keep", "1");
  const copy = site.newPath();
  await site.restore(copy);
  await using node = await FileNode.start(copy);
  await node.delete("/p");
  return { ...site, backUpCopy: (...flags: string[]) => site.backUp("--data-dir", copy, ...flags) };
}

test("each keeps the other's last generation and warns of it, and so does a restore", async () => {
  await using site = await makeRehearsal();
  const [original = ""] = await site.times();
  const warning = new RegExp(`^0 .*generation of ${original}.*another copy of this cluster`, "s");
  for (let night = 0; night < 2; night++) expect(await site.backUpCopy()).toMatch(warning);
  expect(await site.restore(site.newPath())).toMatch(warning);
  expect(await site.readRestored((node) => node.contents("/p"), "--at", original)).toEqual(["payload"]);

  const [ofCopy] = await site.times();
  expect(await site.backUp()).toMatch(/^0 .*another copy of this cluster/s);
  expect((await site.times()).slice(1)).toEqual([ofCopy ?? ""]);
});

test("after --force, the other's generations expire, and its backups are refused", async () => {
  await using site = await makeRehearsal();
  await site.backUpCopy();
  expect(await site.backUpCopy("--force", "--keep", "3")).not.toContain("another copy");
  expect(await site.backUp()).toMatch(/^1 .*comes from an older copy/);
  expect(await site.backUpCopy("--keep", "1")).not.toContain("another copy");
  expect(await site.times()).toHaveLength(1);
});

test("a restored database is refused on the original's store, and both then start on their own", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "1");
  const copy = site.newPath();
  await site.restore(copy);
  const { storage } = setupIn(site.data, "picomq");
  const refusal = "was restored into another store";
  await expect(FileNode.start(copy, { storage })).rejects.toThrow(refusal);
  const listeners = ["--listen", "--ds-listen", "--admin-listen", "--kafka-listen"].map((flag) => `${flag}=127.0.0.1:0`);
  const locations = [`--data-dir=${copy}`, `--storage=1@file://${join(site.data, "objects")}`];
  expect(await pico("doctor", ...locations, ...listeners)).toContain(refusal);

  await site.run((node) => node.write("/s", "of the original"));
  // Until node 1 starts, its last registration is still that of the restore.
  for (const nodeId of [2, 3, 1]) {
    await using node = await FileNode.start(copy, { nodeId });
    await node.write("/s", `of node ${nodeId}`);
  }
});

test("a restored database starts on a copy of its store, and on the original's only with --accept-missing", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "1");
  const restored = site.newPath();
  const moved = site.newPath();
  await site.restore(restored);
  fs.cpSync(restored, moved, { recursive: true });
  const { storage } = setupIn(site.data, "picomq");
  await using onCopy = await FileNode.start(moved);
  expect(await onCopy.bodies("/s")).toEqual(["one"]);
  await using onOriginal = await FileNode.start(restored, { storage, acceptsMissing: true });
  expect(await onOriginal.bodies("/s")).toEqual(["one"]);
});

test("a restored database starts after a first start that crashed before it registered", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "1");
  const copy = site.newPath();
  await site.restore(copy);
  const originalPath = filesIn(site.data, "**/marker/*").at(-1) ?? expect.unreachable();
  const original = decodeMarker(fs.readFileSync(originalPath), "picomq", Number(basename(originalPath)));
  const marker = { ...original, index: FIRST_MARKER_INDEX, rowId: FIRST_MARKER_ROW_ID };
  const leftovers = new Map([
    [markerKey("picomq", marker.index), encodeMarker(marker)],
    [nodeMarkerKey("picomq", 1), new Uint8Array(1)],
  ]);
  for (const [key, bytes] of leftovers) await Bun.write(join(copy, "objects", key), bytes);
  await using node = await FileNode.start(copy);
  expect(await node.bodies("/s")).toEqual(["one"]);
});
