/** A cluster and its restored copy back up to the same archive. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { FileNode, makeFilledSite } from "./site.ts";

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
