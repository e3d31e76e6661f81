import { expect, test } from "bun:test";
import { cpSync } from "node:fs";
import { eventually } from "../../../support/eventually.ts";
import { makeSite, onlyFile, pico } from "./site.ts";

test("a backup and a move name the table of a deleted stream, which they leave out", async () => {
  await using site = await makeSite();
  await site.run(async (node) => {
    for (const name of ["/a", "/gone", "/z"]) await node.makeTable(name);
    // Stands for a table that is created after the backup's moment.
    const hint = onlyFile(site.data, "files/_iceberg/z/*/metadata/version-hint.text");
    cpSync(hint, hint.replace(/-\d+\/metadata/, "-999999/metadata"));
    expect(await site.backUp("--keep", "2")).not.toContain("not copied");
    await fetch(`${node.url}/gone`, { method: "DELETE" });
    // The table is still backed up until its final export has ended.
    await eventually(async () => (await site.backUp()).includes("not copied"));
  });
  const note = /^0 .*not copied: 1 table .*_iceberg\/gone\//s;
  expect(await site.backUp()).toMatch(note);
  expect(await pico("restore", "--from", site.data, "--data-dir", site.newPath())).toMatch(note);
}, 120_000);
