import { expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { findTestFiles, isWithin, ROOT, tierOf } from "../../scripts/test-files.ts";
import { asPath, type Step } from "../../scripts/test-step.ts";
import { stages } from "../../scripts/test-steps.ts";

/** The `run.ts` of these folders runs their test files, in a network namespace. */
const FOLDERS_WITH_A_RUNNER = ["test/e2e/browser", "test/e2e/cloud-stores", "test/e2e/sqs"];

const testFiles = findTestFiles("test");

function runs(step: Step, file: string): boolean {
  return step.kind === "check" ? step.command.includes(posix.dirname(file)) : step.arguments.includes(asPath(file));
}

test("every test file is in exactly one step of its tier", () => {
  const misplaced = testFiles.filter((file) => {
    if (FOLDERS_WITH_A_RUNNER.some((folder) => isWithin(file, folder))) return false;
    const steps = stages[tierOf(file)].flat().filter((step) => runs(step, file));
    return steps.length !== 1;
  });
  expect(misplaced).toEqual([]);
});

test("the program of every step exists", () => {
  const files = Object.values(stages)
    .flat(2)
    .flatMap((step) => (step.kind === "program" ? [step.file] : []));
  expect(files.filter((file) => !existsSync(join(ROOT, file)))).toEqual([]);
});

test("every folder of src that has tests has one in the first tier", () => {
  const isTestedFirst = new Set(testFiles.filter((file) => tierOf(file) === "first").map(posix.dirname));
  const mirrors = testFiles.map(posix.dirname).filter((folder) => existsSync(join(ROOT, folder.replace(/^test/, "src"))));
  expect([...new Set(mirrors)].filter((folder) => !isTestedFirst.has(folder))).toEqual([]);
});

test("every path that a step depends on has files", () => {
  const paths = new Set(stages.second.flat().flatMap((step) => step.paths ?? []));
  const hasFiles = (path: string) => Bun.spawnSync(["git", "ls-files", "--error-unmatch", "--", path], { cwd: ROOT }).success;
  expect([...paths].filter((path) => !hasFiles(path))).toEqual([]);
});

test("the steps for which .ci/run installs programs on demand exist, and have paths", () => {
  const names = [...readFileSync(join(ROOT, ".ci/run"), "utf8").matchAll(/if is_due "(.*)"/g)].map((match) => match[1]);
  const found = names.map((name) => stages.second.flat().filter((step) => step.paths !== undefined && step.name.includes(name)));
  expect(found.map(({ length }) => length)).toEqual([1, 1]);
});
