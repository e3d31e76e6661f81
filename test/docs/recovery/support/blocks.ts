/**
 * Reads the code blocks of a runbook. A block's language says what a test does with it:
 *
 * - `sh` has commands, which a test runs. Its lines that begin with `#>` are their output.
 * - `text` has lines of a node's log, which a test looks for.
 * - `bash` has commands that cannot run in a test, such as those of systemd. A reader sees no difference from `sh`.
 *
 * A label follows the language, as in `sh symptom`. Tests find a block by its label, which readers do not see, so headings are free to
 * change. The blocks of a page that share a label are a section.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";

export const RUNBOOKS = join(import.meta.dir, "../../../../docs/operate/recovery");

const BLOCK = /^( *)```(\w*) ?([^\n]*)\n(.*?)^\1```$/gms;
const OUTPUT_MARK = /^#> ?/;

export interface Block {
  /** Empty if the block has none. */
  readonly label: string;
  readonly language: string;
  /** The block without its output. */
  readonly text: string;
  readonly output: readonly string[];
}

export function parseBlocks(markdown: string): Block[] {
  const blocks: Block[] = [];
  for (const [, indent = "", language = "", label = "", body = ""] of markdown.matchAll(BLOCK)) {
    const lines = body
      .trimEnd()
      .split("\n")
      .map((line) => line.slice(indent.length));
    const text = lines.filter((line) => !OUTPUT_MARK.test(line)).join("\n");
    const output = lines.filter((line) => OUTPUT_MARK.test(line)).map((line) => line.replace(OUTPUT_MARK, ""));
    blocks.push({ label, language, text, output });
  }
  return blocks;
}

export function readPage(page: string): string {
  return readFileSync(join(RUNBOOKS, page), "utf8");
}

export function readBlocks(page: string): Block[] {
  return parseBlocks(readPage(page));
}

export function needsTest({ language }: Block): boolean {
  return language === "sh" || language === "text";
}
