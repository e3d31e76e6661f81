import { expect, test } from "bun:test";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Passes } from "../../scripts/test-passes.ts";
import { check, onChangeOf } from "../../scripts/test-step.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

const always = check("always", ["true"], 1);
const step = onChangeOf(["watched", "test/watched.test.ts"], check("watching", ["true"], 1));

async function makeRepository() {
  const folder = await makeTemporaryFolder();
  const write = (file: string, text: string) => writeFileSync(join(folder.path, file), text);
  for (const directory of ["watched", "test"]) mkdirSync(join(folder.path, directory));
  for (const file of ["watched/a", "other", "package.json"]) write(file, "1");
  write("test/watched.test.ts", 'import "./helper.ts";');
  write("test/helper.ts", "1");
  Bun.spawnSync(["git", "init", "--quiet"], { cwd: folder.path });
  Bun.spawnSync(["git", "add", "."], { cwd: folder.path });
  const open = () => new Passes([always, step], folder.path);
  return Object.assign(folder, { write, open, pass: () => open().save([always, step].map((each) => ({ step: each, hasPassed: true }))) });
}

test("a step with paths is due until it has passed, and again after it has failed", async () => {
  await using repository = await makeRepository();
  expect(repository.open().isDue(step)).toBe(true);
  expect([repository.pass(), repository.pass()]).toEqual([true, false]);
  repository.write("other", "2");
  expect([repository.open().isDue(step), repository.open().isDue(always)]).toEqual([false, true]);
  repository.open().save([{ step, hasPassed: false }]);
  expect(repository.open().isDue(step)).toBe(true);
});

test.each([
  ["a changed file", ({ write }) => write("watched/a", "2")],
  ["a file that git does not track yet", ({ write }) => write("watched/b", "")],
  ["a deleted file", ({ path }) => rmSync(join(path, "watched/a"))],
  ["a helper that its test imports", ({ write }) => write("test/helper.ts", "2")],
  ["a new version", ({ write }) => write("package.json", "2")],
])("%s makes it due", async (_, change) => {
  await using repository = await makeRepository();
  repository.pass();
  change(repository);
  expect(repository.open().isDue(step)).toBe(true);
});

test("a file that changes while the step runs makes it due", async () => {
  await using repository = await makeRepository();
  const passes = repository.open();
  repository.write("watched/a", "2");
  passes.save([{ step, hasPassed: true }]);
  expect(repository.open().isDue(step)).toBe(true);
});
