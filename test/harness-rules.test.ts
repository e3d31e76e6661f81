/** Keeps copies of the shared harness out of the tests and benchmarks. `docs/internals/testing.md` describes what to use instead. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";

interface Rule {
  readonly name: string;
  readonly pattern: RegExp;
  /** Code that breaks the rule. */
  readonly example: string;
  /** Prefixes of the paths that may match. */
  readonly allowed: readonly string[];
}

const RULES: readonly Rule[] = [
  {
    name: "only test/support defines a general waiting function",
    pattern: /(function|const) (until|waitFor|waitUntil|eventually|advanceUntil)(<\w+>)?(\(| = (async )?\()/,
    example: "async function until(condition) {",
    // A relay has an option named waitUntil.
    allowed: ["test/support/eventually.ts", "test/support/manual-clock.ts", "test/client/relay/"],
  },
  {
    name: "a test polls with eventually, not with a loop around a sleep",
    pattern: /while \(.*\)\s+await Bun\.sleep\(/,
    example: "while (!isDone) await Bun.sleep(5);",
    // In a benchmark, such a loop is often part of what is timed.
    allowed: ["bench/"],
  },
  {
    name: "pico serve is started through ChildServer",
    pattern: /(Bun\.| )spawn\([^;]*"serve"/,
    example: 'Bun.spawn([...program, "serve"]);',
    // It starts `workerd serve`.
    allowed: ["test/e2e/workers/worker-stage.ts"],
  },
  {
    name: "a node's addresses are read through ChildServer",
    pattern: /(serving|admin|\}) on \((http|\\+S)/,
    example: "/^serving on (\\S+)/m.exec(output)",
    allowed: [],
  },
  {
    name: "a node that restarts on its port gets it from freePort, not from its earlier address",
    pattern: /(-listen", |serveNode\(.*)new URL\(/,
    example: 'words.push("--listen", new URL(picoUrl).host);',
    allowed: [],
  },
];

const root = join(import.meta.dir, "..");
const files = ["test", "bench"]
  .flatMap((folder) => [...new Bun.Glob(`${folder}/**/*.ts`).scanSync(root)])
  .filter((path) => !path.includes("node_modules") && !path.endsWith(import.meta.file))
  .map((path) => ({ path, text: readFileSync(join(root, path), "utf8") }));

for (const { name, pattern, example, allowed } of RULES) {
  test(name, () => {
    expect(example).toMatch(pattern);
    const checked = files.filter(({ path }) => !allowed.some((prefix) => path.startsWith(prefix)));
    expect(checked.length).toBeGreaterThan(100);
    expect(checked.filter(({ text }) => pattern.test(text)).map(({ path }) => path)).toEqual([]);
  });
}
