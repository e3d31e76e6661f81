/** Backups that do not fit, on the node's own disk and on another. */
import { expect } from "bun:test";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { join } from "node:path";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { filesIn, makeSite, pico } from "../../../node/ops/backup/site.ts";
import { requireSmallDisk } from "../../../support/small-disk.ts";
import { diskTest } from "./disk-test.ts";
import { SmallNode } from "./small-node.ts";

const test = await diskTest("tmpfs");

for (const [form, flags] of Object.entries({ "an archive": ["--keep", "7"], "a data directory": [] })) {
  test(`${form} that does not fit on the node's disk is removed, and appends go on`, async () => {
    await using small = await SmallNode.create(256);
    await small.node.start();
    await small.whenReserved();
    while (small.appendedBytes < 100 * MIB) expect((await small.append("/s")).status).toBe(200);
    const to = join(small.disk.path, "backup");
    let isOver = false;
    const backup = pico("backup", "--data-dir", small.node.dataDirectory, "--to", to, ...flags).finally(() => {
      isOver = true;
    });
    do await small.call("POST", "/s", { small: true });
    while (!isOver);
    expect(await backup).toMatch(/^1 .*the backup does not fit.*must keep 64\.0 MiB free.*The unfinished copy was removed/s);
    expect(filesIn(to, "**")).toEqual([]);
    expect((await small.append("/s")).status).toBe(200);
  });
}

/** The disk has room for two generations, each with a payload of its own. */
async function setUpFullArchive() {
  const site = await makeSite();
  const disk = await requireSmallDisk(10 * KIB);
  const backUp = (...flags) => pico("backup", "--data-dir", site.data, "--to", disk.path, ...flags);
  let night = 0;
  const replacePayload = () =>
    site.run(async (node) => {
      if (night > 0) await node.delete(`/night${night}`);
      await node.create(`/night${++night}`);
      const name = `/night${night}`;
      expect((await node.append(name, await node.prepare(name, randomBytes(2 * MIB).toHex()))).status).toBe(200);
    });
  for (let count = 0; count < 2; count++) {
    await replacePayload();
    expect(await backUp("--keep", "2")).toStartWith("0 ");
  }
  await replacePayload();
  return {
    site,
    backUp,
    times: async () => (await pico("backup", "--to", disk.path, "--list")).match(/\d{4}-\S+Z(?=.* ok)/g),
    async [Symbol.asyncDispose]() {
      await site[Symbol.asyncDispose]();
      await disk[Symbol.asyncDispose]();
    },
  };
}

test("a full archive keeps --keep generations, and takes a backup again once that is lowered", async () => {
  await using stage = await setUpFullArchive();
  const before = await stage.times();
  expect(await stage.backUp()).toMatch(/^1 .*not backed up.*lower --keep/s);
  expect(await stage.times()).toEqual(before);
  expect(await stage.backUp("--keep", "1")).toStartWith("0 ");
  const [newest, ...others] = await stage.times();
  expect([newest > before[0], others]).toEqual([true, []]);
});

test("a full archive deletes nothing for a cluster that has lost data, or for another cluster", async () => {
  await using stage = await setUpFullArchive();
  const { site } = stage;
  const before = await stage.times();
  await site.run(async (node) => {
    await node.create("/lost");
    await node.store("/lost", "lost");
  });
  // The note of the record's key has the same bytes as its payload.
  for (const path of filesIn(site.data, `**/payloads/*/*/*-${Bun.SHA256.hash("lost", "hex")}`)) fs.rmSync(path);
  expect(await stage.backUp("--keep", "1")).toMatch(/^1 .*No generation was deleted to make room, because the cluster lacks data/s);
  fs.rmSync(site.data, { recursive: true });
  await site.run((node) => node.create("/other"));
  expect(await stage.backUp("--keep", "1")).toMatch(/^1 .*holds the backup of another cluster/);
  expect(await stage.times()).toEqual(before);
});
