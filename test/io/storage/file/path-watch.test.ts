import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FsWalDirectory } from "../../../../src/io/storage/file/fs-wal-directory.ts";
import { PathWatch } from "../../../../src/io/storage/file/path-watch.ts";

test("a WAL's file counts as changed if something else shortens it", async () => {
  using cleanUp = new DisposableStack();
  const path = cleanUp.adopt(mkdtempSync(join(tmpdir(), "pico-watch-")), (each) => rmSync(each, { recursive: true }));
  const watch = new PathWatch();
  const directory = new FsWalDirectory(path, watch);
  const files = await Promise.all(["split", "emptied"].map((name) => directory.create(name, 8192)));
  await directory.truncate("split", 4096);
  truncateSync(join(path, "emptied"));
  expect(await watch.findChanged()).toEqual([join(path, "emptied")]);
  await Promise.all(files.map((file) => file.close()));
});

test("a WAL's file counts as changed only if something else deletes it while it is open", async () => {
  using cleanUp = new DisposableStack();
  const path = cleanUp.adopt(mkdtempSync(join(tmpdir(), "pico-watch-")), (each) => rmSync(each, { recursive: true }));
  const watch = new PathWatch();
  const directory = new FsWalDirectory(path, watch);
  const [trimmed, closed, deleted] = await Promise.all(["trimmed", "closed", "deleted"].map((name) => directory.create(name, 0)));

  // The check is in progress while the WAL removes a file.
  const checking = watch.findChanged();
  await directory.remove("trimmed");
  expect(await checking).toEqual([]);

  await closed?.close();
  rmSync(join(path, "closed"));
  rmSync(join(path, "deleted"));
  expect(await watch.findChanged()).toEqual([join(path, "deleted")]);
  await Promise.all([trimmed?.close(), deleted?.close()]);
});
