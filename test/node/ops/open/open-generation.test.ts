import { expect, test } from "bun:test";
import { makeFilledSite, pico } from "../backup/site.ts";
import { open } from "./opened.ts";

test("an archive and a data directory serve the records of data objects and of the WAL", async () => {
  await using site = await makeFilledSite();
  const directory = site.newPath();
  await site.run(async (node) => {
    await node.write("/s", "two");
    expect(await site.backUp("--keep", "1")).toStartWith("0 ");
    expect(await pico("backup", "--data-dir", site.data, "--to", directory)).toStartWith("0 ");
    await node.write("/s", "too late");
  });
  for (const place of [site.archive, directory]) {
    await using opened = await open(place);
    expect(await opened.bodies("/s")).toEqual(["one", "two"]);
    expect(opened.warnings).toEqual([]);
  }
});
