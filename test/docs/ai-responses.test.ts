/**
 * The tutorial's TypeScript is quoted from `examples/ai-chat`, which `test/e2e/ai-chat` runs. The first line of each quotation names its file.
 * `test/e2e/ai-sdk` and `test/e2e/browser` run its JavaScript.
 */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";

const root = join(import.meta.dir, "../..");
const tutorial = readFileSync(join(root, "docs/start/ai-responses.md"), "utf8");
const blocks = [...tutorial.matchAll(/^```tsx?\n(?:\/\/ )?(.*)\n([\s\S]*?)^```$/gm)].map(([, file = "", code = ""]) => ({ file, code }));
const quotations = blocks.filter(({ file }) => file.startsWith("examples/ai-chat/"));

const withoutIndentation = (code: string): string => code.replace(/^ +/gm, "");

test("all TypeScript is quoted from the example", () => {
  expect(blocks).not.toBeEmpty();
  expect(quotations).toEqual(blocks);
});

test.each(quotations)("the quotation from $file is in that file", ({ file, code }) => {
  expect(withoutIndentation(readFileSync(join(root, file), "utf8"))).toContain(withoutIndentation(code));
});
