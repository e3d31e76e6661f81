/**
 * Remembers the files with which each step that has `paths` last passed, so that it runs again only after one of them has changed.
 *
 * The record is a tracked file with a hash for each step. A fresh clone has no branch to compare with, and a comparison would also skip
 * a step that has failed or never run.
 *
 *   bun scripts/test-passes.ts    print the names of the second tier's steps that have `paths` and are due
 */
import { createHash } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join, posix } from "node:path";
import { isWithin, ROOT } from "./test-files.ts";
import type { Step } from "./test-step.ts";

export const PASSES_FILE = "test/passed-steps.json";
/** A new version of PicoMQ, of Bun or of a library makes every step due. */
const COMMON_PATHS = ["package.json", "bun.lock"];

const TRANSPILER = new Bun.Transpiler({ loader: "ts" });

function isTestCode(file: string): boolean {
  return file.endsWith(".ts") && (isWithin(file, "test") || isWithin(file, "scripts"));
}

export class Passes {
  readonly #passed: Record<string, string>;
  /** The hashes of the files as they were before any step ran. */
  readonly #current = new Map<string, string | null>();

  constructor(
    steps: readonly Step[],
    private readonly root: string = ROOT,
  ) {
    const path = join(root, PASSES_FILE);
    this.#passed = existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : {};
    for (const step of steps) {
      if (step.paths !== undefined) this.#current.set(step.name, this.#hashOf(step, step.paths));
    }
  }

  isDue({ name }: Step): boolean {
    const current = this.#current.get(name) ?? null;
    return current === null || this.#passed[name] !== current;
  }

  /** Records how these steps have ended, and forgets those that no longer exist. Returns whether the file has changed. */
  save(endings: readonly { readonly step: Step; readonly hasPassed: boolean }[]): boolean {
    const passed = new Map(Object.entries(this.#passed).filter(([name]) => this.#current.has(name)));
    for (const { step, hasPassed } of endings) {
      const current = this.#current.get(step.name) ?? null;
      if (hasPassed && current !== null) passed.set(step.name, current);
      else passed.delete(step.name);
    }
    const sorted = Object.fromEntries([...passed].sort(([left], [right]) => (left < right ? -1 : 1)));
    if (Bun.deepEquals(sorted, this.#passed)) return false;
    writeFileSync(join(this.root, PASSES_FILE), `${JSON.stringify(sorted, null, 2)}\n`);
    return true;
  }

  /** Covers the step's definition, and its files whether they are committed or not. Returns null outside a git repository. */
  #hashOf(step: Step, paths: readonly string[]): string | null {
    const command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "-z", "--", ...COMMON_PATHS, ...paths];
    const { success, stdout } = Bun.spawnSync(command, { cwd: this.root, stderr: "ignore" });
    if (!success) return null;
    const hash = createHash("sha256").update(JSON.stringify(step.kind === "check" ? step.command : step.arguments));
    const listed = stdout.toString().split("\0");
    const files = listed.filter((file) => file !== "" && existsSync(join(this.root, file)));
    for (const file of this.#withHelpers(files)) {
      const path = join(this.root, file);
      const content = readFileSync(path);
      hash.update(`${file}\0${content.length}\0`).update(content);
    }
    return hash.digest("hex").slice(0, 32);
  }

  /** Adds the test helpers and scripts that the tests among these files import, directly or not, and sorts them. */
  #withHelpers(files: readonly string[]): string[] {
    const all = new Set(files);
    // The loop also visits what it adds.
    for (const file of all) {
      if (!isTestCode(file)) continue;
      for (const { path } of TRANSPILER.scanImports(readFileSync(join(this.root, file)))) {
        const imported = posix.join(posix.dirname(file), path);
        if (path.startsWith(".") && isTestCode(imported) && existsSync(join(this.root, imported))) all.add(imported);
      }
    }
    return [...all].sort();
  }
}

if (import.meta.main) {
  const { stages } = await import("./test-steps.ts");
  const steps = stages.second.flat().filter((step) => step.paths !== undefined);
  const passes = new Passes(steps);
  for (const step of steps.filter((each) => passes.isDue(each))) console.log(step.name);
}
