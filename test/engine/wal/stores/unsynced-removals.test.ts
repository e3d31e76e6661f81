/** An erasure takes a WAL's listing as proof that its files are gone. Here, they have been unlinked, but their directory has not been synced. */
import { expect, test } from "bun:test";
import fs from "node:fs/promises";
import { dirname, join } from "node:path";
import { LocalDiskWal } from "../../../../src/engine/wal/stores/local.ts";
import { WAL_PAGE_BYTES } from "../../../../src/engine/wal/stores/local-file-format.ts";
import { ObjectWal } from "../../../../src/engine/wal/stores/object.ts";
import { FileObjectStore } from "../../../../src/io/storage/file/file-object-store.ts";
import { FsWalDirectory } from "../../../../src/io/storage/file/fs-wal-directory.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { watchEntries } from "../../../io/storage/file/watched-entries.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const OWNER = { nodeId: 1, nodeEpoch: 1 };

test.each([
  ["hasOldFiles", false],
  ["registrationsWithSegments", []],
] as const)("%s of a local WAL makes the removals durable that it reports", async (method, expected) => {
  await using folder = await makeTemporaryFolder();
  const directory = new FsWalDirectory(folder.path);
  const wal = await LocalDiskWal.open({ directory, random: systemRandom, firstFileBytes: 2 * WAL_PAGE_BYTES });
  await using _ = { [Symbol.asyncDispose]: () => wal.close() };
  await wal.begin(OWNER);
  await wal.renew();
  expect(await wal[method]()).not.toEqual(expected);
  for (const name of await directory.list()) await fs.unlink(join(folder.path, name));

  using entries = watchEntries();
  expect(await wal[method]()).toEqual(expected);
  expect(entries.synced).toEqual([folder.path]);
});

test("registrationsWithSegments of a WAL in a file store makes the removals durable that it reports", async () => {
  await using folder = await makeTemporaryFolder();
  const store = await FileObjectStore.open({ path: folder.path, clock: systemClock, random: systemRandom });
  await using _ = { [Symbol.asyncDispose]: () => store.close() };
  const wal = new ObjectWal(store, "test");
  await wal.create(OWNER, 1, new Uint8Array(500));
  const { objects } = await store.list("", { after: null, limit: 1 });
  const segment = join(folder.path, objects[0]?.key ?? "");
  await fs.unlink(segment);

  using entries = watchEntries();
  expect(await wal.registrationsWithSegments()).toEqual([]);
  expect(entries.synced).toContain(dirname(segment));
});
