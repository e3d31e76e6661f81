/** A backup of a cluster that has lost data keeps the last copy. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import fs from "node:fs";
import { systemClock } from "../../../../src/lib/clock.ts";
import { FileNode, filesIn, flipBit, makeFilledSite, makeSite, onlyFile, pico } from "./site.ts";

setDefaultTimeout(120_000);

/** Leaves out the notes of the records' keys, which are named like payloads. */
function payloadsIn(directory: string): string[] {
  return filesIn(directory, "**/payloads/**").filter((path) => !path.includes(`/${"0".repeat(32)}-`));
}

function removePayload(directory: string, content: string): void {
  const paths = payloadsIn(directory).filter((path) => path.endsWith(`-${Bun.SHA256.hash(content, "hex")}`));
  expect(paths).toHaveLength(1);
  fs.rmSync(paths[0]);
}

test.each(["**/payloads/**", "**/picomq/data/**"])(
  "without %s, every backup fails and keeps the copy until it is put back",
  async (pattern) => {
    await using site = await makeFilledSite();
    await site.backUp("--keep", "1");
    const original = onlyFile(site.data, pattern);
    fs.rmSync(original);
    expect(await site.backUp()).toMatch(/^1 .*is missing from.*nothing was deleted/s);
    const second = await site.backUp();
    expect(second).toStartWith("1 ");
    expect(await site.times()).toHaveLength(3);
    expect(await site.list()).toMatch(/^1 .*data missing/);
    expect(await site.readRestored((node) => node.contents("/p"))).toEqual(["payload"]);

    fs.copyFileSync(/put back its copy, file:\/\/([^;]*)/.exec(second)?.[1] ?? "", original);
    expect(await site.backUp()).toStartWith("0 ");
    expect(await site.times()).toHaveLength(1);
  },
);

test.each(["the WAL", "a data object"])("a vanished payload is lost only if a retained record in %s refers to it", async (where) => {
  await using site = await makeSite();
  await using node = await FileNode.start(site.data);
  await node.create("/p");
  await node.create("/topic", { "pico-partitions": "2" });
  await node.store("/p", "trimmed", "needed");
  await node.store("/topic", "in a topic");
  await node.prepare("/p", "abandoned");
  await site.backUp("--keep", "1");
  await node.trim("/p", 1);
  if (where !== "the WAL") await node[Symbol.asyncDispose]();

  for (const content of ["trimmed", "abandoned"]) removePayload(site.data, content);
  expect(await site.backUp()).toStartWith("0 ");
  expect(payloadsIn(site.archive)).toHaveLength(2);

  for (const content of ["needed", "in a topic"]) removePayload(site.data, content);
  expect((await site.backUp()).match(/^1 |is missing from/g)).toHaveLength(3);
  expect(await site.backUp("--force")).toStartWith("0 ");
  expect(await site.backUp()).toStartWith("0 ");
  expect(payloadsIn(site.archive)).toHaveLength(2);
});

test("an upload with other bytes, whose append the node has rejected, is no loss", async () => {
  await using site = await makeFilledSite();
  await site.run(async (node) => {
    const before = filesIn(site.data, "**/payloads/**");
    await node.prepare("/p", "as reserved");
    // A store that does not check the hash would have accepted these bytes.
    const uploaded = filesIn(site.data, "**/payloads/**").find((path) => !before.includes(path));
    flipBit(uploaded);
    expect(await pico("backup", "--data-dir", site.data, "--to", site.newPath())).toMatch(/^0 .*contains everything/s);
    for (let night = 0; night < 2; night++) expect(await site.backUp("--keep", "1")).toMatch(/^0 .*1 generation, and keeps 1/s);
  });
  expect(await site.readRestored((node) => node.contents("/p"))).toEqual(["payload"]);
});

test("a payload that both sides have lost is reported by every backup", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "1");
  for (const directory of [site.data, site.archive]) removePayload(directory, "payload");
  expect(await site.backUp()).toStartWith("1 ");
  expect(await site.backUp()).toStartWith("1 ");
  expect(await site.restore(site.newPath())).toMatch(/^1 .*the payload .* is missing/);
});

test("a wrong --files deletes no table, until --force accepts the loss", async () => {
  await using site = await makeSite();
  await site.run((node) => node.makeTable("/t"));
  await site.backUp("--keep", "1");
  const [whole = ""] = await site.times();
  const wrongFiles = ["--files", site.newPath()];
  for (let night = 0; night < 2; night++) expect(await site.backUp(...wrongFiles)).toMatch(/^1 .*table of \/t is not in the backup/s);
  const directory = site.newPath();
  expect(await site.restore(directory)).toMatch(/^1 .*table of \/t.*--at/);
  expect(await site.restore(directory, "--at", whole)).toStartWith("0 ");
  expect(filesIn(directory, "**/*.parquet")).toHaveLength(1);

  expect(await site.backUp(...wrongFiles, "--force", "--keep", "9")).toStartWith("0 ");
  expect(await site.backUp(...wrongFiles)).toStartWith("0 ");
  expect(await site.list()).toStartWith("0 ");
  expect(await site.backUp()).toStartWith("0 ");
  expect(await site.backUp(...wrongFiles)).toStartWith("1 ");
});

test("a missing data file of a table is noticed, although the archive has it", async () => {
  await using site = await makeSite();
  await site.run((node) => node.makeTable("/t"));
  await site.backUp("--keep", "1");
  fs.rmSync(onlyFile(site.data, "**/*.parquet"));
  expect(await site.backUp()).toMatch(/^1 .*\.parquet is missing.*put back its copy/s);
});

test("a first backup with a wrong --files fails, and the rest of it restores only with --force", async () => {
  await using site = await makeSite();
  await site.run((node) => node.makeTable("/t"));
  expect(await site.backUp("--keep", "1", "--files", site.newPath())).toMatch(/^1 .*table of \/t is not in the backup/s);
  expect(await site.list()).toMatch(/^1 .*table of \/t/);
  const directory = site.newPath();
  expect(await site.restore(directory)).toMatch(/^1 .*table of \/t.*--force/s);
  expect(await site.restore(directory, "--force")).toMatch(/^0 .*table of \/t/s);
  expect(await site.backUp()).toStartWith("0 ");
});

test("a payload that is lost before any backup has it is noticed by each kind of copy", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "1");
  await site.run((node) => node.store("/p", "never copied"));
  removePayload(site.data, "never copied");
  const failure = /^1 .*the payload \S+ is missing/s;
  expect(await site.backUp()).toMatch(failure);
  expect(await site.backUp("--to", site.newPath(), "--keep", "1")).toMatch(failure);
  expect(await site.backUp("--to", site.newPath())).toMatch(failure);
  expect(await site.restore(site.newPath(), "--from", site.data)).toMatch(failure);
});

test("the loss of a payload that is days older than the last backup is noticed", async () => {
  await using site = await makeFilledSite();
  using _ = spyOn(systemClock, "nowMs").mockImplementation(() => Date.now() + 3 * 86_400_000);
  await site.backUp("--keep", "1");
  removePayload(site.data, "payload");
  expect(await site.backUp()).toMatch(/^1 .*put back its copy/s);
});

test("an older copy of the cluster replaces the archive's generations only with --force", async () => {
  await using site = await makeFilledSite();
  const older = site.newPath();
  await site.backUp("--to", older);
  await site.run((node) => node.write("/s", "newer"));
  await site.backUp("--keep", "1");
  expect(await site.backUp("--data-dir", older)).toMatch(/^1 .*comes from an older copy/);
  await using node = await FileNode.start(older);
  for (let count = 0; count < 20; count++) await node.create(`/longer-log-${count}`);
  expect(await site.backUp("--data-dir", older)).toMatch(/^1 .*comes from an older copy/);

  const restored = site.newPath();
  await site.restore(restored);
  expect(await site.backUp("--data-dir", restored)).toStartWith("0 ");
  expect(await site.backUp("--data-dir", older, "--force")).toStartWith("0 ");
  expect(await site.backUp("--data-dir", older)).toStartWith("0 ");
});
