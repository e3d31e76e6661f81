/** A page that grows beyond its limit has several topics, so split it. Details that do not fit the changelog belong in the upgrade notes. */
import { expect, test } from "bun:test";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";

const PAGE_BYTES_MAX = 20_000;
const RELEASE_BYTES_MAX = 3000;
const CHANGELOG_BYTES_MAX = 9000;

const root = join(import.meta.dir, "../..");
const changelog = readFileSync(join(root, "CHANGELOG.md"), "utf8");

function describeOversized(sizes: readonly (readonly [name: string, bytes: number])[], bytesMax: number): string[] {
  return sizes.filter(([, bytes]) => bytes > bytesMax).map(([name, bytes]) => `${name} has ${bytes} bytes`);
}

test(`each tutorial, guide and operator's page has at most ${PAGE_BYTES_MAX} bytes`, () => {
  const pages = [...new Bun.Glob("docs/{start,guides,operate}/**/*.md").scanSync(root)].sort();
  expect(pages.length).toBeGreaterThan(30);
  const sizes = pages.map((page) => [page, statSync(join(root, page)).size] as const);
  expect(describeOversized(sizes, PAGE_BYTES_MAX)).toEqual([]);
});

test(`each release in the changelog has at most ${RELEASE_BYTES_MAX} bytes`, () => {
  const [, ...releases] = changelog.split(/^(?=## )/m);
  expect(releases.length).toBeGreaterThan(0);
  const sizes = releases.map((text) => [text.slice(0, text.indexOf("\n")), Buffer.byteLength(text)] as const);
  expect(describeOversized(sizes, RELEASE_BYTES_MAX)).toEqual([]);
});

test(`the whole changelog has at most ${CHANGELOG_BYTES_MAX} bytes`, () => {
  expect(Buffer.byteLength(changelog)).toBeLessThanOrEqual(CHANGELOG_BYTES_MAX);
});
