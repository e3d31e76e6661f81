/** A reader's shell may have jobs from another page, so walkthroughs must name processes by their ids. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";

const root = join(import.meta.dir, "../..");
const pages = ["README.md", ...new Bun.Glob("docs/**/*.md").scanSync(root)];
const IMPRECISE = /\b(?:kill|wait)\b.*(?:%\d|jobs -p)|\b(?:pkill|killall)\b|(?:^|; )wait$/;

test("no shell example signals or waits for processes by job number, by name or all together", () => {
  const found = pages.flatMap((page) => {
    const blocks = readFileSync(join(root, page), "utf8").match(/^```sh[\s\S]*?^```$/gm) ?? [];
    return blocks.flatMap((block) => block.split("\n").flatMap((line) => (IMPRECISE.test(line) ? [`${page}: ${line}`] : [])));
  });
  expect(found).toEqual([]);
});
