/** The rules for the runbooks that need no process: each is rehearsed and can be found, and each alert has its section. */
import { describe, expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { needsTest, parseBlocks, RUNBOOKS, readBlocks, readPage } from "./support/blocks.ts";
import { findMissingInLog, isWholeOutput } from "./support/output.ts";

const ROOT = join(import.meta.dir, "../../..");
/** A block that uses none of these could run in a test, so it must be an `sh` block. */
const UNAVAILABLE_TOOL = /^(systemctl|kubectl|aws) /m;

interface Rule {
  readonly alert: string;
  readonly annotations: { runbook?: string };
}

const pages = readdirSync(RUNBOOKS).filter((name) => name.endsWith(".md"));

/** Returns the page's sections that have commands or an excerpt of a log, each as `page: label`. */
function sectionsToTest(page: string): string[] {
  const blocks = readBlocks(page).filter(needsTest);
  return [...new Set(blocks.map(({ label }) => `${page}: ${label}`))];
}

/** Returns the sections that the calls of `rehearse` and `rehearseSections` in the source cover. */
function findRehearsedSections(source: string): string[] {
  const ofWholePages = [...source.matchAll(/\brehearse\("([^"]+)"/g)].flatMap(([, page = ""]) => sectionsToTest(page));
  const named = [...source.matchAll(/\brehearseSections\(\s*"([^"]+)",\s*\[([^\]]+)\]/g)].flatMap(([, page, labels = ""]) =>
    [...labels.matchAll(/"([^"]+)"/g)].map(([, label]) => `${page}: ${label}`),
  );
  return [...ofWholePages, ...named];
}

describe("the runbooks", () => {
  // A rehearsal fails unless it checks every block of its sections.
  test("are all rehearsed by a test, if they have commands or an excerpt of a log", () => {
    const tests = readdirSync(import.meta.dir).filter((name) => name.endsWith(".ci.test.ts"));
    const sources = tests.map((name) => readFileSync(join(import.meta.dir, name), "utf8")).join("");
    const rehearsed = findRehearsedSections(sources);
    expect(rehearsed).not.toBeEmpty();
    expect(rehearsed.sort()).toEqual(pages.flatMap(sectionsToTest).sort());
  });

  test("have a label on each block that a test checks", () => {
    expect(pages.flatMap(readBlocks).filter((block) => needsTest(block) && block.label === "")).toEqual([]);
  });

  test("have no other blocks than diagrams, and commands that cannot run in a test", () => {
    const others = pages.flatMap(readBlocks).filter((block) => !needsTest(block) && block.language !== "mermaid");
    expect(others.filter(({ language, text, output }) => language !== "bash" || !UNAVAILABLE_TOOL.test(text) || output.length > 0)).toEqual(
      [],
    );
  });

  test("are all linked from their first page", () => {
    expect(pages.filter((page) => page !== "README.md" && !readPage("README.md").includes(`](${page})`))).toEqual([]);
  });
});

test("every alert links to a section of its own, and every such section has its alert", () => {
  const { groups } = Bun.YAML.parse(readFileSync(join(ROOT, "deploy/prometheus/alerts.yml"), "utf8")) as { groups: { rules: Rule[] }[] };
  const links = groups.flatMap(({ rules }) => rules).map(({ alert, annotations }) => `${alert} ${annotations.runbook}`);
  const sections = pages.flatMap((page) =>
    [...readPage(page).matchAll(/^#+ (Pico[A-Z]\w+)$/gm)].map(
      ([, alert = ""]) => `${alert} docs/operate/recovery/${page}#${alert.toLowerCase()}`,
    ),
  );
  expect(links).not.toBeEmpty();
  expect(links.sort()).toEqual(sections.sort());
});

describe("the rehearsal", () => {
  test("finds blocks with their labels, also in lists", () => {
    const markdown = "## Steps\n\n```sh prepare\n# first\none\n```\n\n1. Then:\n\n   ```sh check\n   two\n   #> done\n   ```\n";
    expect(parseBlocks(markdown)).toEqual([
      { label: "prepare", language: "sh", text: "# first\none", output: [] },
      { label: "check", language: "sh", text: "two", output: ["done"] },
    ]);
  });

  test("accepts output with other times and line breaks, but not with other numbers or further lines", () => {
    const shown = ["copied 3 records", "as of 2030-01-31T03:00:00.412Z (... bytes)"];
    const output = "copied 3 records as of 2026-05-01T10:11:12.000Z (12 bytes)\n";
    expect(isWholeOutput(shown, output)).toBe(true);
    expect(isWholeOutput(shown, output.replace("3", "4"))).toBe(false);
    expect(isWholeOutput(shown, `${output}failed (1 bytes)\n`)).toBe(false);
    expect(isWholeOutput([], "failed\n")).toBe(false);
  });

  test("accepts a log with further lines, but not with the shown ones in another order", () => {
    expect(findMissingInLog(["fenced ...", "ready"], "fenced node 1\nslow\nready\n")).toEqual([]);
    expect(findMissingInLog(["ready", "fenced ..."], "fenced node 1\nslow\nready\n")).toEqual(["fenced ..."]);
  });
});
