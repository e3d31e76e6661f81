import { expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { engines } from "../../package.json";
import { bunLibraries } from "../../scripts/release/bun-libraries.ts";
import { describedBunVersion } from "../../scripts/release/notices.ts";

const root = join(import.meta.dir, "../..");
const statement = readFileSync(join(root, "node_modules/bun-types/docs/project/license.mdx"), "utf8");

test("the notices describe the Bun that the project runs on, without which a release is refused", () => {
  expect(describedBunVersion()).toBe(engines.bun);
});

test("every row in the tables of Bun's statement has a text", () => {
  const rows = statement.split("\n").filter((line) => line.startsWith("|") && !/^\| (?:Library|Package|-+) /.test(line));
  const names = bunLibraries(statement).map(({ name }) => name);
  expect(rows.length).toBeGreaterThan(40);
  expect(rows.filter((row, index) => !row.includes(names[index] ?? "\n"))).toEqual([]);
});

test("every stored text belongs to a library that Bun names", () => {
  const names = bunLibraries(statement).map(({ name }) => name);
  const files = readdirSync(join(root, "scripts/release/bun-licences"));
  expect(files.filter((file) => !names.some((name) => file.startsWith(`${name}.`)))).toEqual([]);
});

test("a library's own licence comes before those of its parts", () => {
  const texts = bunLibraries(statement).find(({ name }) => name === "lsquic")?.texts;
  expect(texts).toEqual([expect.stringContaining("LiteSpeed Technologies"), expect.stringContaining("The Chromium Authors")]);
});

test("a library without a text stops the build, and the error says where to put it", () => {
  expect(() => bunLibraries("| [`libnew`](https://example.com) | MIT |")).toThrow(/Bun contains libnew.*bun-licences.libnew\.txt/);
});
