/** Chooses the tests of the folders that have changed. */
import { posix } from "node:path";
import { isWithin, ROOT, type Tier, tierOf } from "./test-files.ts";

/** The remote one comes first, so that commits on the local one count as changes too. */
const MAIN_BRANCHES = ["origin/main", "main"];
const SOURCE_RULES = "test/source-rules.test.ts";
const DOCS_TESTS = "test/docs";

/** Returns the files that differ from the point where this branch left the main one, including uncommitted and untracked ones. */
export function findChangedFiles(): string[] {
  const base = MAIN_BRANCHES.map((branch) => git("merge-base", "HEAD", branch)?.trim()).find((commit) => commit !== undefined) ?? "HEAD";
  const changed = git("diff", "--name-only", "--no-renames", "-z", base);
  const untracked = git("ls-files", "--others", "--exclude-standard", "-z");
  if (changed === null || untracked === null) throw new Error("cannot list the changed files: git failed; run npm test instead");
  return `${changed}${untracked}`.split("\0").filter((file) => file !== "");
}

/** Returns the files of these tiers among `testFiles` that lie in the test folder of any changed file. */
export function selectTests(changedFiles: readonly string[], testFiles: readonly string[], tiers: readonly Tier[]): string[] {
  const candidates = testFiles.filter((file) => tiers.includes(tierOf(file)));
  const selected = new Set(changedFiles.flatMap((file) => nearestTests(testFolderOf(file), candidates)));
  for (const file of changedFiles) selected.add(isWithin(file, "src") ? SOURCE_RULES : file);
  return candidates.filter((file) => selected.has(file));
}

/** Returns the changed files for which `selectTests` finds no test, such as shared helpers and the tests of other tiers. */
export function findUntested(changedFiles: readonly string[], testFiles: readonly string[], tiers: readonly Tier[]): string[] {
  return changedFiles.filter((file) => {
    if (testFiles.includes(file)) return !tiers.includes(tierOf(file));
    return selectTests([file], testFiles, tiers).every((selected) => selected === SOURCE_RULES);
  });
}

/** `test/` mirrors `src/`, and also has folders for `public`, `deploy` and `scripts`. */
function testFolderOf(file: string): string {
  if (file.endsWith(".md")) return DOCS_TESTS;
  return posix.join("test", posix.dirname(file.replace(/^(src|test)\//, "")));
}

/** A folder that has no first-tier tests of its own is also tested by those in the folder above it. So a further tier only adds tests. */
function nearestTests(folder: string, candidates: readonly string[]): string[] {
  if (folder === "test") return [];
  const own = candidates.filter((file) => posix.dirname(file) === folder);
  const hasFirstTier = own.some((file) => tierOf(file) === "first");
  return hasFirstTier ? own : [...own, ...nearestTests(posix.dirname(folder), candidates)];
}

/** Returns null if the command fails. */
function git(...words: readonly string[]): string | null {
  const { success, stdout } = Bun.spawnSync(["git", ...words], { cwd: ROOT, stderr: "ignore" });
  return success ? stdout.toString() : null;
}
