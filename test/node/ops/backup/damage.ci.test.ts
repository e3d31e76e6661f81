/** Damaged copies and damaged originals. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { MIB } from "../../../../src/lib/units.ts";
import { filesIn, flipBit, makeFilledSite, makeSite, onlyFile } from "./site.ts";

setDefaultTimeout(120_000);

const hashOf = (path: string) => Bun.hash(fs.readFileSync(path));

describe.each([
  ["a data object", "**/picomq/data/**", 7],
  ["a payload", "**/payloads/**", 7],
  ["a payload that is copied in chunks", "**/payloads/**", 17 * MIB],
])("%s", (_, pattern, payloadBytes) => {
  test("is not copied while it is damaged, and its copy is repaired", async () => {
    await using site = await makeFilledSite("x".repeat(payloadBytes));
    const original = onlyFile(site.data, pattern);
    flipBit(original);
    expect(await site.backUp("--keep", "1")).toMatch(/^1 pico: not backed up: /);
    expect([...filesIn(site.archive, pattern), ...filesIn(site.archive, "**/manifest")]).toEqual([]);
    flipBit(original);
    expect(await site.backUp()).toStartWith("0 ");
    const copy = onlyFile(site.archive, pattern);

    fs.truncateSync(copy, 3);
    expect(await site.backUp()).toMatch(/^0 .*repaired 1 object/s);
    expect(hashOf(copy)).toBe(hashOf(original));

    flipBit(copy);
    expect(await site.list("--verify")).toMatch(/^1 .*damaged/);
    const directory = site.newPath();
    expect(await site.restore(directory)).toMatch(/^1 pico: not restored/);
    expect(fs.existsSync(join(directory, "meta.db"))).toBe(false);
    expect(await site.backUp("--verify")).toMatch(/^0 .*repaired 1 object.*verified/s);
    expect(hashOf(copy)).toBe(hashOf(original));
    expect(await site.restore(directory)).toStartWith("0 ");
  });

  test("that is damaged never replaces its copy", async () => {
    await using site = await makeFilledSite("x".repeat(payloadBytes));
    await site.backUp("--keep", "1");
    const original = onlyFile(site.data, pattern);
    const copy = onlyFile(site.archive, pattern);
    const intact = hashOf(copy);
    fs.truncateSync(original, 3);
    expect(await site.backUp()).toMatch(/^1 .*has 3 bytes instead of.*put back its copy/s);
    expect(hashOf(copy)).toBe(intact);

    fs.copyFileSync(copy, original);
    flipBit(original);
    fs.truncateSync(copy, 5);
    expect(await site.backUp()).toStartWith("1 ");
    expect(fs.statSync(copy).size).toBe(5);
  });
});

test("--verify reports a table's file that differs from its copy, and changes neither", async () => {
  await using site = await makeSite();
  await site.run((node) => node.makeTable("/t"));
  expect(await site.backUp("--keep", "1", "--verify")).toStartWith("0 ");
  const original = onlyFile(site.data, "**/*.parquet");
  flipBit(original);
  expect(await site.backUp("--verify")).toMatch(/^1 .*\.parquet .*differs from its copy/s);
  flipBit(original);
  expect(await site.backUp("--verify")).toStartWith("0 ");
});

test("--verify fails on an earlier generation that it cannot repair", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "5");
  await site.run((node) => node.delete("/p"));
  for (const path of filesIn(site.data, "**/payloads/**")) fs.rmSync(path);
  flipBit(onlyFile(site.archive, "**/payloads/**"));
  expect(await site.backUp("--verify")).toMatch(/^1 .*the earlier generation of .* cannot be repaired/s);
});

test("a forced restore keeps a damaged data object, whose other blocks are readable", async () => {
  await using site = await makeFilledSite();
  await site.backUp("--keep", "1");
  const copy = onlyFile(site.archive, "**/picomq/data/**");
  flipBit(copy);
  const directory = site.newPath();
  expect(await site.restore(directory, "--force")).toMatch(/^0 .*is corrupt/s);
  expect(hashOf(onlyFile(directory, "**/picomq/data/**"))).toBe(hashOf(copy));
});

test("the copy of a table's file that has turned to zeros is found without the cluster, and repaired", async () => {
  await using site = await makeSite();
  await site.run((node) => node.makeTable("/t"));
  await site.backUp("--keep", "1");
  for (const path of filesIn(site.archive, "*/files/*")) fs.writeFileSync(path, new Uint8Array(fs.statSync(path).size));
  expect(await site.list("--verify")).toMatch(/^1 .*does not start with/);
  expect(await site.restore(site.newPath())).toStartWith("1 ");
  expect(await site.backUp("--verify")).toMatch(/^0 .*repaired/s);
  expect(await site.restore(site.newPath())).toStartWith("0 ");
});
