/** Every row of test/faults.md is complete, and the tests that it names exist. */
import { expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

const root = join(import.meta.dir, "../..");
const page = readFileSync(join(root, "test/faults.md"), "utf8");

test("every file that the page names exists", () => {
  const named = [...page.matchAll(/`([a-z][\w./-]*\.ts)`/g)].map(([, path = ""]) => path);
  expect(named).not.toBeEmpty();
  expect(named.filter((path) => !existsSync(join(root, path.startsWith("scripts/") ? "." : "test", path)))).toEqual([]);
});

test("every fault is listed once, with a source and its coverage", () => {
  const rows = (page.match(/^\| (?!fault \||---).*$/gm) ?? []).map((row) => row.split("|").slice(1, -1));
  expect(rows).not.toBeEmpty();
  expect(new Set(rows.map(([fault]) => fault)).size).toBe(rows.length);
  expect(rows.filter((cells) => cells.length !== 3 || cells.some((cell) => cell.trim() === ""))).toEqual([]);
});
