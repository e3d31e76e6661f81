import { expect, setDefaultTimeout, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { keepOutOfGit } from "../../../src/node/backends/git-ignore.ts";
import { setupIn } from "../../../src/node/ops/backup/core/setup.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { FileNode, makeFilledSite, pico } from "../ops/backup/site.ts";

setDefaultTimeout(120_000);

function fill(directory: string, files: Readonly<Record<string, string>>): void {
  fs.mkdirSync(directory, { recursive: true });
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(join(directory, name), text);
}

function filesOf(directory: string): Record<string, string> {
  return Object.fromEntries(fs.readdirSync(directory).map((name) => [name, fs.readFileSync(join(directory, name), "utf8")]));
}

const IGNORES_ALL = expect.stringMatching(/^\*$/m);

test.each<[string, Record<string, string>, object]>([
  ["an empty directory is ignored", {}, { ".gitignore": IGNORES_ALL }],
  ["a write that a crash interrupted is completed", { "~gitignore": "" }, { ".gitignore": IGNORES_ALL }],
  ["a directory with the user's files is left alone", { "notes.txt": "mine" }, { "notes.txt": "mine" }],
  ["the user's own .gitignore is left alone", { ".gitignore": "" }, { ".gitignore": "" }],
])("%s", async (_, before, after) => {
  await using folder = await makeTemporaryFolder();
  fill(folder.path, before);
  await keepOutOfGit(setupIn(folder.path, "picomq"));
  expect<object>(filesOf(folder.path)).toEqual(after);
});

test("a data directory that the node does not use is not created", async () => {
  await using folder = await makeTemporaryFolder();
  await keepOutOfGit({ ...setupIn(join(folder.path, "elsewhere"), "picomq"), dataDirectory: join(folder.path, "data") });
  expect(fs.readdirSync(folder.path)).toEqual([]);
});

test("a start and a restore write the file, and a backup does not", async () => {
  await using site = await makeFilledSite();
  const restored = site.newPath();
  expect(await site.backUp()).toStartWith("0 ");
  expect(await site.restore(restored)).toStartWith("0 ");
  const hasFile = (directory: string): boolean => fs.existsSync(join(directory, ".gitignore"));
  expect([site.data, restored, site.archive].map(hasFile)).toEqual([true, true, false]);
});

test.each([".gitignore", "~gitignore"])("a directory in which a crash has left only %s counts as empty", async (name) => {
  await using site = await makeFilledSite();
  const [started, restored] = [site.newPath(), site.newPath()];
  for (const directory of [started, restored, site.archive]) fill(directory, { [name]: "*\n" });

  const findings = await pico(
    "doctor",
    "--data-dir",
    started,
    "--listen",
    "127.0.0.1:0",
    "--ds-listen",
    "127.0.0.1:0",
    "--no-admin",
    "--no-kafka",
  );
  expect(findings).toContain(`${started} exists and is writable`);
  expect(findings).not.toContain("gitignore");
  await using node = await FileNode.start(started);
  expect((await fetch(`${node.url}/new`, { method: "PUT" })).status).toBe(201);
  expect(await site.backUp()).toStartWith("0 ");
  expect(await site.restore(restored)).toStartWith("0 ");
  await using copy = await FileNode.start(restored);
  expect(await copy.bodies("/s")).toEqual(["one"]);
});
