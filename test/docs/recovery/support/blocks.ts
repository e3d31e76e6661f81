/**
 * Reads the code blocks of a runbook. A block's language says what a test does with it:
 *
 * - `sh` has commands, which a test runs. Its lines that begin with `#>` are their output.
 * - `text` has lines of a node's log, which a test looks for.
 * - `bash` has commands that cannot run in a test, such as those of systemd. A reader sees no difference from `sh`.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";

export const RUNBOOKS = join(import.meta.dir, "../../../../docs/operate/recovery");

const HEADING_OR_BLOCK = /^#+ ([^\n]+)$|^( *)```([^\n]*)\n(.*?)^\2```$/gms;
const OUTPUT_MARK = /^#> ?/;

export interface Block {
  readonly heading: string;
  readonly language: string;
  /** The block without its output. */
  readonly text: string;
  readonly output: readonly string[];
}

export function parseBlocks(markdown: string): Block[] {
  const blocks: Block[] = [];
  let heading = "";
  for (const [, title, indent = "", language = "", body = ""] of markdown.matchAll(HEADING_OR_BLOCK)) {
    if (title !== undefined) {
      heading = title;
      continue;
    }
    const lines = body
      .trimEnd()
      .split("\n")
      .map((line) => line.slice(indent.length));
    const text = lines.filter((line) => !OUTPUT_MARK.test(line)).join("\n");
    const output = lines.filter((line) => OUTPUT_MARK.test(line)).map((line) => line.replace(OUTPUT_MARK, ""));
    blocks.push({ heading, language, text, output });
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
