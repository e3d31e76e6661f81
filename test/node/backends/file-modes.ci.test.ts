/** What other users of the machine can read of the files that real processes create under the usual umask. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { chmodSync, mkdirSync, readdirSync, statSync } from "node:fs";
import { join, relative } from "node:path";
import { ANY_PORTS } from "../../support/child-server.ts";
import { runCommand, type ServingNode, serveNode } from "../../support/command.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../support/temporary-folder.ts";

const GROUP_OR_OTHERS_READ = 0o044;
const GROUP_OR_OTHERS_SEARCH = 0o011;
/** These hold nothing of a stream. */
const HARMLESS_NAME = /^(\.gitignore|~lock.*|.*-lock(\.holder)?)$/;

function pathsBelow(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: "utf8" }).map((name) => join(directory, name));
}

/** The files that another user who knows their names can read. */
function readableFiles(directory: string): string[] {
  if ((statSync(directory).mode & GROUP_OR_OTHERS_SEARCH) === 0) return [];
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return readableFiles(path);
    const mode = statSync(path, { throwIfNoEntry: false })?.mode ?? 0;
    return (mode & GROUP_OR_OTHERS_READ) === 0 || HARMLESS_NAME.test(entry.name) ? [] : [path];
  });
}

/** Expects that other users can read the exported files, list their directories, and read nothing else. */
function expectOnlyExportsReadable(directory: string, filesRoot: string): void {
  const exported = pathsBelow(filesRoot);
  const files = exported.filter((path) => statSync(path).isFile());
  expect(files.some((path) => path.endsWith(".parquet"))).toBeTrue();
  expect(readableFiles(directory).sort()).toEqual(files.sort());
  expect([filesRoot, ...exported].filter((path) => (statSync(path).mode & 0o004) === 0)).toEqual([]);
}

async function succeed(...args: string[]): Promise<string> {
  const { exitCode, output, errors } = await runCommand(args);
  expect({ exitCode, errors: exitCode === 0 ? "" : errors + output }).toEqual({ exitCode: 0, errors: "" });
  return output + errors;
}

async function fillTable({ picoUrl }: ServingNode): Promise<void> {
  await succeed("create", "/orders", "--content-type", "application/json", "--files", "iceberg", "--endpoint", picoUrl);
  await fetch(`${picoUrl}/orders`, { method: "POST", body: '{"card":"4242"}', headers: { "content-type": "application/json" } });
  await succeed("topic", "flush", "/orders", "--endpoint", picoUrl);
}

describe.skipIf(process.platform === "win32")("under umask 022", () => {
  let folder: TemporaryFolder;
  let umaskBefore: number;
  const pathOf = (...names: string[]) => join(folder.path, ...names);

  beforeAll(async () => {
    umaskBefore = process.umask(0o022);
    folder = await makeTemporaryFolder();
    chmodSync(folder.path, 0o755);
    const node = await serveNode(pathOf("data"));
    try {
      await fillTable(node);
      await succeed("export", "/orders", "--output", pathOf("exports", "lake"), "--endpoint", node.picoUrl);
    } finally {
      await node.stop();
    }
  });

  afterAll(async () => {
    process.umask(umaskBefore);
    await folder[Symbol.asyncDispose]();
  });

  test("other users can read only the exported files of a new data directory", () => {
    expectOnlyExportsReadable(pathOf("data"), pathOf("data", "files"));
    expect(statSync(pathOf("data")).mode & GROUP_OR_OTHERS_READ).toBe(0);
  });

  test("they can read the files of pico export", () => {
    expectOnlyExportsReadable(pathOf("exports"), pathOf("exports", "lake"));
  });

  test("a running node's data is private in directories that the operator has made", async () => {
    const [metadata, wal] = [pathOf("own", "metadata"), pathOf("own", "wal")];
    for (const directory of [metadata, wal]) mkdirSync(directory, { recursive: true });
    const storage = pathOf("own", "new", "store");
    const node = await serveNode(metadata, [`--storage=1@file://${storage}`, `--wal=2@file://${wal}`, "--mirror=on"]);
    try {
      await fillTable(node);
      expect(readableFiles(pathOf("own")).filter((path) => relative(storage, path).split("/")[0] !== "files")).toEqual([]);
    } finally {
      await node.stop();
    }
    expectOnlyExportsReadable(pathOf("own"), join(storage, "files"));
    expect(statSync(wal).mode & 0o777).toBe(0o755);
  });

  test.each([
    ["a directory", []],
    ["an archive", ["--keep", "2"]],
  ])("a backup in %s is private with its tables, and a restore shares only those", async (name, flags) => {
    const [backup, restored] = [pathOf(name, "backup"), pathOf(name, "restored")];
    mkdirSync(backup, { recursive: true });
    await succeed("backup", "--data-dir", pathOf("data"), "--to", backup, ...flags);
    expect(readableFiles(backup)).toEqual([]);
    await succeed("restore", "--from", backup, "--data-dir", restored);
    expectOnlyExportsReadable(restored, join(restored, "files"));
  });

  test("pico doctor reports data that every user can read, with a command that keeps the exported files readable", async () => {
    const directory = pathOf("old data");
    await succeed("backup", "--data-dir", pathOf("data"), "--to", directory);
    const doctor = () => succeed("doctor", "--data-dir", directory, ...ANY_PORTS);
    expect(await doctor()).not.toContain("permissions");

    for (const path of [directory, ...pathsBelow(directory)]) chmodSync(path, statSync(path).isDirectory() ? 0o755 : 0o644);
    const remedy = /^warn +permissions.*run (chmod .*)$/m.exec(await doctor())?.[1] ?? "false";
    expect(Bun.spawnSync(["sh", "-c", remedy]).exitCode).toBe(0);
    expectOnlyExportsReadable(directory, join(directory, "files"));
    expect(await doctor()).not.toContain("permissions");
  });
});
