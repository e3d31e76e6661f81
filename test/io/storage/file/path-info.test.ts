import { expect, test } from "bun:test";
import fs from "node:fs/promises";
import { isMissingOrEmpty, listDirectory, statPath } from "../../../../src/io/storage/file/path-info.ts";
import { codeOf } from "../../../support/code-of.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

test("distinguishes missing paths, files, directories and other entries", async () => {
  await using temporary = await makeTemporaryFolder();
  const { path } = temporary;
  await Bun.write(`${path}/empty`, "");
  await Bun.write(`${path}/full`, "abc");
  expect(await statPath(`${path}/full`)).toEqual({ kind: "file", sizeBytes: 3 });
  expect(await statPath(path)).toMatchObject({ kind: "directory" });
  expect(await statPath("/dev/null")).toMatchObject({ kind: "other" });
  for (const absent of ["none", "none/below", "full/below"]) expect(await statPath(`${path}/${absent}`)).toBeNull();
  const unwritten = [];
  for (const name of ["empty", "full", "none", "."]) if (await isMissingOrEmpty(`${path}/${name}`)) unwritten.push(name);
  expect(unwritten).toEqual(["empty", "none"]);
  expect((await listDirectory(path)).toSorted()).toEqual(["empty", "full"]);
  expect(await listDirectory(`${path}/none`)).toEqual([]);
});

test("a path that cannot be inspected throws instead of appearing missing", async () => {
  await using temporary = await makeTemporaryFolder();
  const loop = `${temporary.path}/loop`;
  await fs.symlink(loop, loop);
  expect(await codeOf(() => statPath(loop))).toBe("storage_failed");
  expect(await codeOf(() => isMissingOrEmpty(loop))).toBe("storage_failed");
  expect(await codeOf(() => listDirectory(loop))).toBe("storage_failed");
});
