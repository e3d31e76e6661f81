/** The tutorial quotes `examples/ai-chat`, which `test/e2e/ai-chat` runs. The first line of each quotation names its file. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";

const root = join(import.meta.dir, "../..");
const tutorial = readFileSync(join(root, "docs/start/ai-responses.md"), "utf8");
const blocks = [...tutorial.matchAll(/^```[jt]sx?\n(?:\/\/ )?(.*)\n([\s\S]*?)^```$/gm)].map(([, file = "", code = ""]) => ({ file, code }));
const quotations = blocks.filter(({ file }) => file.startsWith("examples/ai-chat/"));

const withoutIndentation = (code: string): string => code.replace(/^ +/gm, "");

test("all code is quoted from the example, except the route of Next.js", () => {
  expect(blocks.filter((block) => !quotations.includes(block)).map(({ file }) => file)).toEqual(["app/api/chat/[id]/route.ts"]);
});

test.each(quotations)("the quotation from $file is in that file", ({ file, code }) => {
  expect(withoutIndentation(readFileSync(join(root, file), "utf8"))).toContain(withoutIndentation(code));
});
