/**
 * These tests cannot simulate a power failure. They show that a file's contents, its directory entry and the directory's own
 * entry are synced before a call resolves, by failing each of those syncs. The simulator covers the loss of unsynced data.
 */
import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import fs from "node:fs";
import fsPromises from "node:fs/promises";
import { join } from "node:path";
import { FsWalDirectory } from "../../../../src/io/storage/file/fs-wal-directory.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../../support/temporary-folder.ts";
import { startLockHolder } from "./lock-holder.ts";
import { watchEntries } from "./watched-entries.ts";

async function codeOf(call: Promise<unknown>): Promise<string> {
  try {
    await call;
  } catch (error) {
    return isPicoError(error) ? error.code : `not a PicoError: ${String(error)}`;
  }
  return "resolved";
}

const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);
const diskError = () => Object.assign(new Error("EIO: i/o error"), { code: "EIO" });

describe("FsWalDirectory", () => {
  let folder: TemporaryFolder;
  let directory: FsWalDirectory;
  beforeEach(async () => {
    folder = await makeTemporaryFolder();
    directory = new FsWalDirectory(join(folder.path, "deep/wal"));
    await directory.lock();
  });
  afterEach(async () => {
    await directory.unlock();
    await folder[Symbol.asyncDispose]();
  });

  test("a new file is zero-filled, has the requested size and is the only one listed", async () => {
    const file = await directory.create("wal-1", 3_000_000);
    expect(file.sizeBytes).toBe(3_000_000);
    expect(Buffer.compare(await file.read(0, 4_000_000), new Uint8Array(3_000_000))).toBe(0);
    expect(await directory.list()).toEqual(["wal-1"]);
    await file.close();
    await (await directory.create("empty", 0)).close();
    expect(await directory.list()).toEqual(["empty", "wal-1"]);
  });

  test("the writes that fill a new file do not wait for each other", async () => {
    await using handle = await fsPromises.open(join(folder.path, "other"), "w");
    const prototype = Object.getPrototypeOf(handle);
    const { write } = prototype;
    let startedCount = 0;
    const startedCountsAtEnds: number[] = [];
    using _ = spyOn(prototype, "write").mockImplementation(function (this: unknown, ...values: unknown[]) {
      startedCount += 1;
      return write.apply(this, values).finally(() => startedCountsAtEnds.push(startedCount));
    });
    await (await directory.create("a", 500_000)).close();
    expect(startedCountsAtEnds).toEqual([4, 4, 4, 4]);
  });

  test("written bytes read back at their position, before and after reopening", async () => {
    const file = await directory.create("a", 100);
    file.write([bytesOf("one"), new Uint8Array(0), bytesOf("two"), bytesOf("three")], 10);
    file.write([], 5);
    await file.sync();
    expect(await file.read(8, 15)).toEqual(bytesOf("\0\0onetwothree\0\0"));
    await file.close();
    const again = await directory.open("a");
    expect(again.sizeBytes).toBe(100);
    expect(await again.read(10, 11)).toEqual(bytesOf("onetwothree"));
    expect(await again.read(90, 50)).toHaveLength(10);
    expect(await again.read(200, 5)).toHaveLength(0);
    await again.close();
  });

  test("writes thousands of buffers in one call", async () => {
    const parts = Array.from({ length: 5000 }, (_, i) => Uint8Array.of(i % 256, i >> 8, 7));
    const file = await directory.create("a", 15_000);
    file.write(parts, 0);
    expect(Buffer.compare(await file.read(0, 15_000), Buffer.concat(parts))).toBe(0);
    await file.close();
  });

  test("continues short writes at any boundary", async () => {
    const file = await directory.create("a", 64);
    const real = fs.writevSync;
    const short = spyOn(fs, "writevSync").mockImplementation((fd, buffers, position) => {
      // Write at most five bytes per call.
      const all = Buffer.concat(buffers.map((part) => new Uint8Array(part.buffer, part.byteOffset, part.byteLength)));
      return real(fd, [all.subarray(0, 5)], position);
    });
    try {
      file.write([bytesOf("abcdefg"), bytesOf("hij"), bytesOf("k"), bytesOf("lmnopqrstuvw")], 3);
      expect(short.mock.calls.length).toBe(5);
    } finally {
      short.mockRestore();
    }
    expect(await file.read(3, 23)).toEqual(bytesOf("abcdefghijklmnopqrstuvw"));
    await file.close();
  });

  test("a write past the end fails an assertion and changes nothing", async () => {
    const file = await directory.create("a", 10);
    expect(() => file.write([bytesOf("abc")], 8)).toThrow("broken invariant");
    expect(() => file.write([bytesOf("abc")], -1)).toThrow("broken invariant");
    expect(await file.read(0, 10)).toEqual(new Uint8Array(10));
    await file.close();
  });

  test("create rejects an existing name, open rejects a missing one, and remove is idempotent", async () => {
    const file = await directory.create("a", 10);
    file.write([bytesOf("kept")], 0);
    expect(await codeOf(directory.create("a", 10))).toBe("storage_failed");
    expect(await file.read(0, 4)).toEqual(bytesOf("kept"));
    await file.close();
    expect(await codeOf(directory.open("b"))).toBe("storage_failed");
    await directory.remove("a");
    await directory.remove("a");
    expect(await directory.list()).toEqual([]);
  });

  test.each(["", ".", "..", "a/b", "~lock", "a\0b"])("rejects the file name %j", async (name) => {
    expect(await codeOf(directory.create(name, 1))).toBe("storage_failed");
    expect(await codeOf(directory.open(name))).toBe("storage_failed");
    expect(await codeOf(directory.remove(name))).toBe("storage_failed");
  });

  test("a closed file rejects all calls, and close waits for calls in flight", async () => {
    const file = await directory.create("a", 10);
    file.write([bytesOf("x")], 0);
    const syncing = file.sync();
    const reading = file.read(0, 1);
    await Promise.resolve();
    await file.close();
    await syncing;
    expect(await reading).toEqual(bytesOf("x"));
    expect(() => file.write([bytesOf("y")], 0)).toThrow("closed");
    expect(await codeOf(file.sync())).toBe("storage_failed");
    expect(await codeOf(file.read(0, 1))).toBe("storage_failed");
    await file.close();
  });

  test("after a failed sync, writes and syncs keep failing even if the disk recovers", async () => {
    const real = fsPromises.open;
    let failures = 1;
    const opened = spyOn(fsPromises, "open").mockImplementation(async (...parameters) => {
      const handle = await real(...parameters);
      const datasync = handle.datasync.bind(handle);
      handle.datasync = () => {
        failures -= 1;
        return failures === 0 ? Promise.reject(diskError()) : datasync();
      };
      return handle;
    });
    try {
      const file = await directory.create("a", 10);
      file.write([bytesOf("x")], 0);
      // The second sync is requested while the first is in flight, and must fail too.
      expect(await Promise.all([codeOf(file.sync()), codeOf(file.sync())])).toEqual(["storage_failed", "storage_failed"]);
      expect(failures).toBe(0);
      expect(() => file.write([bytesOf("y")], 0)).toThrow("sync failed");
      expect(await codeOf(file.sync())).toBe("storage_failed");
      expect(failures).toBe(0);
      await file.close();
    } finally {
      opened.mockRestore();
    }
  });

  test.each([1, 2])("a create fails if its sync number %d fails", async (failing) => {
    const real = fsPromises.open;
    let syncs = 0;
    const opened = spyOn(fsPromises, "open").mockImplementation(async (...parameters) => {
      const handle = await real(...parameters);
      const sync = handle.sync.bind(handle);
      handle.sync = () => {
        syncs += 1;
        return syncs === failing ? Promise.reject(diskError()) : sync();
      };
      return handle;
    });
    try {
      expect(await codeOf(directory.create("a", 10))).toBe("storage_failed");
      // One sync covers the contents, the other the directory entry.
      expect(syncs).toBe(failing);
    } finally {
      opened.mockRestore();
    }
  });

  test("lock durably creates the directory and its parents", async () => {
    using entries = watchEntries();
    const other = new FsWalDirectory(join(folder.path, "new/wal"));
    await other.lock();
    expect([...entries.unsynced]).toEqual([]);
    expect(entries.synced).toContain(folder.path);
    await other.unlock();
  });

  test("remove fails if the directory sync fails", async () => {
    await (await directory.create("a", 10)).close();
    const opened = spyOn(fsPromises, "open").mockRejectedValue(diskError());
    try {
      expect(await codeOf(directory.remove("a"))).toBe("storage_failed");
    } finally {
      opened.mockRestore();
    }
  });

  test("a partially created file is not listed and is removed by the next lock", async () => {
    const leftover = join(directory.path, "~new-a");
    fs.writeFileSync(leftover, "half");
    expect(await directory.list()).toEqual([]);
    await directory.unlock();
    await directory.lock();
    expect(fs.existsSync(leftover)).toBe(false);
    await (await directory.create("a", 10)).close();
  });

  test("lock names the holding process until it exits, and lock files are never listed", async () => {
    await directory.unlock();
    const holder = await startLockHolder(join(directory.path, "~lock"));
    try {
      const lockError = await directory.lock().catch((error: unknown) => error);
      expect(lockError).toMatchObject({ code: "locked", details: { holder: holder.pid } });
      expect(await directory.list()).toEqual([]);
    } finally {
      await holder.kill();
    }
    await directory.lock();
    expect(await directory.list()).toEqual([]);
    const twin = new FsWalDirectory(directory.path);
    expect(await codeOf(twin.lock())).toBe("locked");
    await twin.unlock();
    expect(await codeOf(new FsWalDirectory(directory.path).lock())).toBe("locked");
  }, 180_000);
});
