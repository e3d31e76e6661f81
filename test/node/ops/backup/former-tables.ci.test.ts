import { expect, test } from "bun:test";
import { makeSite, pico } from "./site.ts";

test("a backup and a move name the table of a deleted stream, which they leave out", async () => {
  await using site = await makeSite();
  await site.run(async (node) => {
    for (const name of ["/a", "/gone", "/z"]) await node.makeTable(name);
    expect(await site.backUp("--keep", "2")).not.toContain("not copied");
    await fetch(`${node.url}/gone`, { method: "DELETE" });
  });
  const note = /^0 .*not copied: 1 table .*_iceberg\/gone\//s;
  expect(await site.backUp()).toMatch(note);
  expect(await pico("restore", "--from", site.data, "--data-dir", site.newPath())).toMatch(note);
}, 120_000);
