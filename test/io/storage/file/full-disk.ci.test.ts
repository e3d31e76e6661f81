/** The file stores on a disk that fills up. Mounting it needs root. */
import { describe, expect, spyOn, test } from "bun:test";
import fsPromises from "node:fs/promises";
import { join } from "node:path";
import { FileObjectStore } from "../../../../src/io/storage/file/file-object-store.ts";
import { FsWalDirectory } from "../../../../src/io/storage/file/fs-wal-directory.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { codeOf } from "../../../support/code-of.ts";
import { mountSmallDisk } from "../../../support/small-disk.ts";

describe("FileObjectStore", () => {
  test("a create on a full disk leaves no partial object, and succeeds once space is free", async () => {
    const disk = await mountSmallDisk(2048);
    if (typeof disk === "string") return void console.log(`skipped: ${disk}`);
    await using _ = disk;
    const small = await FileObjectStore.open({ path: disk.path, clock: systemClock, random: systemRandom });
    await small.create("first", new Uint8Array(1_000_000));
    expect(await codeOf(() => small.create("second", new Uint8Array(1_500_000)))).toBe("storage_full");
    expect(await fsPromises.readdir(join(disk.path, "~temporary"))).toEqual([]);
    expect(await small.read("second")).toBeNull();
    expect(await small.size("first")).toBe(1_000_000);
    await small.delete(["first"]);
    expect(await small.create("second", new Uint8Array(1_500_000))).toBe("created");
    await small.close();
  });
});

describe("FsWalDirectory", () => {
  test("a create on a full disk fails without using space, and succeeds once space is free", async () => {
    const disk = await mountSmallDisk(4096);
    if (typeof disk === "string") return void console.log(`skipped: ${disk}`);
    await using _ = disk;
    const small = new FsWalDirectory(join(disk.path, "wal"));
    await small.lock();
    await (await small.create("first", 2_000_000)).close();
    const opened = spyOn(fsPromises, "open");
    try {
      expect(await codeOf(() => small.create("second", 3_000_000))).toBe("storage_full");
      // It must fail without filling the disk, which would affect other users.
      expect(opened).not.toHaveBeenCalled();
    } finally {
      opened.mockRestore();
    }
    expect(await small.list()).toEqual(["first"]);
    await (await small.create("smaller", 1_000_000)).close();
    await small.remove("first");
    await (await small.create("second", 3_000_000)).close();
    expect(await small.list()).toEqual(["second", "smaller"]);
    await small.unlock();
  });
});
