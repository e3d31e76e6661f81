/** Links, anchors and file paths in the documentation resolve, and so do the references to it from the code. */
import { expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, normalize } from "node:path";

const root = join(import.meta.dir, "../..");
const pages = [...findFiles("*.md"), "bench/README.md", "deploy/README.md", "test/faults.md", ...findFiles("docs/**/*.md")];

const CODE_BLOCK = /^ *```[\s\S]*?^ *```$/gm;
const LINK = /\]\((?![a-z]+:)([^)\s]+)\)/g;
const PAGE_REFERENCE = /(?<![\w/-])(?:\.\.\/)*(docs\/[\w/-]+\.md(?:#[\w-]+)?)/g;
const SOURCE_PATH = /(?<![\w./-])((?:src|test|scripts|bench)\/[\w./*-]*[\w*])/g;

interface Reference {
  readonly file: string;
  readonly target: string;
}

function findFiles(pattern: string): string[] {
  return [...new Bun.Glob(pattern).scanSync({ cwd: root, onlyFiles: false })].sort();
}

function read(file: string): string {
  return readFileSync(join(root, file), "utf8");
}

function findReferences(file: string, text: string, pattern: RegExp): Reference[] {
  return [...text.matchAll(pattern)].map(([, target = ""]) => ({ file, target }));
}

/** Returns the anchors that GitHub gives to the headings. A repeated heading gets the suffix -1, -2 and so on. */
function anchorsOf(markdown: string): string[] {
  const counts = new Map<string, number>();
  return [...markdown.replaceAll(CODE_BLOCK, "").matchAll(/^#+ (.+)$/gm)].map(([, heading = ""]) => {
    const text = heading.replaceAll(/\]\([^)]*\)/g, "").toLowerCase();
    const anchor = text.replaceAll(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-");
    const count = counts.get(anchor) ?? 0;
    counts.set(anchor, count + 1);
    return count === 0 ? anchor : `${anchor}-${count}`;
  });
}

/** Returns whether a path from the repository's root exists and, if it ends in `#anchor`, has that heading. */
function resolves(target: string): boolean {
  const [path = "", anchor] = target.split("#");
  if (path.includes("*")) return findFiles(path).length > 0;
  if (!existsSync(join(root, path))) return false;
  return anchor === undefined || anchorsOf(read(path)).includes(anchor);
}

function linkFromRoot({ file, target }: Reference): string {
  return target.startsWith("#") ? file + target : normalize(join(dirname(file), target));
}

function format({ file, target }: Reference): string {
  return `${file}: ${target}`;
}

const links = pages.flatMap((page) => findReferences(page, read(page).replaceAll(CODE_BLOCK, ""), LINK));

test("anchors drop punctuation, number repeated headings and ignore code blocks", () => {
  const markdown = "# `GET /admin/gc`, twice\n```sh\n# a comment\n```\n## bad_request\n## bad_request\n";
  expect(anchorsOf(markdown)).toEqual(["get-admingc-twice", "bad_request", "bad_request-1"]);
});

test("every relative link and anchor in the documentation resolves", () => {
  expect(links).not.toBeEmpty();
  expect(links.filter((link) => !resolves(linkFromRoot(link))).map(format)).toEqual([]);
});

test("the index links to every page", () => {
  const linked = links.filter(({ file }) => file === "docs/README.md").map((link) => linkFromRoot(link).split("#")[0]);
  expect(pages.filter((page) => !page.endsWith("README.md") && !linked.includes(page))).toEqual([]);
});

test("every page and anchor that the code names exists", () => {
  const files = findFiles("{src,public,scripts,bench}/**/*.{ts,js,mjs,html,css,lua}");
  const references = files.flatMap((file) => findReferences(file, read(file), PAGE_REFERENCE));
  expect(references).not.toBeEmpty();
  expect(references.filter(({ target }) => !resolves(target)).map(format)).toEqual([]);
});

test("every source or test path that the documentation names exists", () => {
  const references = pages.flatMap((page) => findReferences(page, read(page), SOURCE_PATH));
  expect(references).not.toBeEmpty();
  expect(references.filter(({ target }) => !resolves(target)).map(format)).toEqual([]);
});
