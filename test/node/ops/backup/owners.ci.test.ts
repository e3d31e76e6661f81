/** What `sudo pico backup` and `sudo pico restore` would leave to the node's user. Only root can give files to another user. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { allowSkip } from "../../../support/allow-skip.ts";
import { ChildServer } from "../../../support/child-server.ts";
import { CURRENT_PROGRAM } from "../../../support/pico-program.ts";
import { run } from "../../../support/small-disk.ts";
import { filesIn, makeFilledSite } from "./site.ts";

setDefaultTimeout(120_000);

const USER = "54321";
const isSkipped = (process.getuid?.() !== 0 || Bun.which("setpriv") === null) && allowSkip("it needs root and setpriv") !== "";

async function giveAway(path) {
  fs.mkdirSync(path, { recursive: true });
  expect(await run("chown", "-R", USER, path)).toBe("");
}

describe.skipIf(isSkipped)("as root", () => {
  test.each([
    ["an archive of that user", true, ["--keep", "2"]],
    ["a new archive in a directory of that user", false, ["--keep", "2"]],
  ])("a backup of another user's node writes nothing to %s", async (_, isUsed, flags) => {
    await using site = await makeFilledSite();
    if (isUsed) await site.backUp(...flags);
    for (const path of [site.data, site.archive]) await giveAway(path);
    const before = filesIn(site.archive, "**");
    expect(await site.backUp(...flags)).toMatch(new RegExp(`^1 .*belongs to the user ${USER}.*sudo -u '#${USER}' pico backup`));
    expect(filesIn(site.archive, "**")).toEqual(before);
  });

  test("a backup of another user's node into root's own archive works", async () => {
    await using site = await makeFilledSite();
    await giveAway(site.data);
    for (let night = 0; night < 2; night++) expect(await site.backUp("--keep", "1")).toStartWith("0 ");
    expect(filesIn(site.data, "**").filter((path) => fs.statSync(path).uid !== Number(USER))).toEqual([]);
  });

  test("an archive in which root has left a directory is reported", async () => {
    await using site = await makeFilledSite();
    await site.backUp("--keep", "2");
    await giveAway(site.archive);
    fs.mkdirSync(join(site.archive, "picomq.backup", "objects", "of-root"));
    expect(await site.list()).toMatch(new RegExp(`^1 .*old generations cannot be deleted; run sudo chown -R ${USER} `, "s"));
  });

  test("a restore writes nothing into another user's directory", async () => {
    await using site = await makeFilledSite();
    await site.backUp("--keep", "1");
    const directory = site.newPath();
    await giveAway(directory);
    expect(await site.restore(directory)).toMatch(new RegExp(`^1 .*sudo -u '#${USER}' pico restore`));
    expect(fs.readdirSync(directory)).toEqual([]);
  });

  test.each(["meta.db", "wal", "objects/picomq/data"])("a node that may not write %s exits with the remedy", async (part) => {
    await using site = await makeFilledSite();
    expect(await run("chown", "-R", USER, join(site.data, part))).toBe("");
    const withoutPrivileges = ["setpriv", "--bounding-set=-dac_override,-fowner"];
    const flags = ["--data-dir", site.data, "--listen", "127.0.0.1:0", "--ds-listen", "127.0.0.1:0", "--no-admin", "--no-kafka"];
    const server = new ChildServer([...withoutPrivileges, ...CURRENT_PROGRAM, "serve", ...flags], { lifetimeMsMax: 120_000 });
    await server.closed;
    expect(await server.exited).toEqual({ exitCode: 1, signal: null });
    expect(server.errors).toMatch(new RegExp(`has no write permission for ${join(site.data, part)}.*sudo chown -R root ${site.data}`));
  });
});
