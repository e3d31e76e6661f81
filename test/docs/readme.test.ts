/** Runs the README's curl examples, unchanged, against a fresh node. */
import { expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type ServingNode, serveNode } from "../support/command.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

const root = dirname(dirname(import.meta.dir));
const readme = readFileSync(join(root, "README.md"), "utf8");
const OUTPUT_MARK = /^#> ?/;

/** Returns the shell blocks of a section. */
function shellBlocks(heading: string): string[] {
  const section = readme.split(`\n## ${heading}\n`)[1]?.split("\n## ")[0] ?? "";
  const blocks = [...section.matchAll(/^```sh\n([\s\S]*?)^```$/gm)].map(([, block = ""]) => block);
  if (blocks.length === 0) throw new Error(`the README has no shell block under "${heading}"`);
  return blocks;
}

/** Maps the README's addresses to the node's actual ports, so that the commands need no change. */
function curlConfiguration(node: ServingNode): string {
  const lines = [
    ["127.0.0.1:4437", node.picoUrl],
    ["127.0.0.1:4438", node.durableStreamsUrl],
  ].map(([from, to]) => `connect-to = "${from}:${to?.replace("http://", "")}"\n`);
  // With its output piped, curl would print a progress meter.
  return `${lines.join("")}silent\nshow-error\n`;
}

const withoutTimes = (text: string) => text.replaceAll(/"timestamp":\d{13}/g, '"timestamp":0');

test("the README's curl examples, run in order, print the documented output", async () => {
  await using folder = await makeTemporaryFolder();
  const node = await serveNode(join(folder.path, "data"));
  const block = [shellBlocks("Start").at(-1), "#> hello", ...shellBlocks("A minute with curl")].join("\n");
  writeFileSync(join(folder.path, ".curlrc"), curlConfiguration(node));
  const shell = Bun.spawn(["bash", "-c", block], {
    cwd: folder.path,
    env: { PATH: process.env.PATH ?? "", HOME: folder.path, CURL_HOME: folder.path },
    stdio: ["ignore", "pipe", "pipe"],
  });
  const [output, errors] = await Promise.all([shell.stdout.text(), shell.stderr.text(), shell.exited]);
  expect(await node.stop()).toBe(0);
  const lines = block.split("\n").filter((line) => OUTPUT_MARK.test(line));
  const expected = lines.map((line) => `${line.replace(OUTPUT_MARK, "")}\n`).join("");
  // curl reports a timeout when --max-time ends the live read.
  expect(errors).not.toMatch(/^(?!.*timed out).+$/m);
  expect(withoutTimes(output)).toBe(withoutTimes(expected));
}, 60_000);

test("the README starts a node with npm start", () => {
  // No trailing comment: zsh would pass it to the program.
  expect(shellBlocks("Start")[0]).toBe("npm start\n");
  expect(readme).toContain("`npm test`");
  const scripts = JSON.parse(readFileSync(join(root, "package.json"), "utf8")).scripts as Record<string, string>;
  expect(scripts.start).toEndWith("src/cli/main.ts serve");
});
