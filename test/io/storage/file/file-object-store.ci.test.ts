import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import fs from "node:fs/promises";
import { join } from "node:path";
import { FileObjectStore } from "../../../../src/io/storage/file/file-object-store.ts";
import { type Clock, systemClock } from "../../../../src/lib/clock.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../../support/temporary-folder.ts";
import { describeObjectStore } from "../object-store-contract.ts";
import { watchEntries } from "./watched-entries.ts";

describeObjectStore("file", async () => {
  const folder = await makeTemporaryFolder();
  const options = { path: `${folder.path}/deep/objects`, clock: systemClock, random: systemRandom };
  const store = await FileObjectStore.open(options);
  const twin = await FileObjectStore.open(options);
  return {
    store,
    twin,
    dispose: async () => {
      await store.close();
      await twin.close();
      await folder[Symbol.asyncDispose]();
    },
  };
});

const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);
const diskError = () => Object.assign(new Error("EIO: i/o error"), { code: "EIO" });

async function codeOf(call: Promise<unknown>): Promise<string> {
  try {
    await call;
  } catch (error) {
    return isPicoError(error) ? error.code : `not a PicoError: ${String(error)}`;
  }
  return "resolved";
}

/** Fails directory syncs, but not file syncs, while `fails` returns true. */
function spyOnDirectorySyncs(fails: () => boolean) {
  const real = fs.open;
  return spyOn(fs, "open").mockImplementation(async (...parameters) => {
    const handle = await real(...parameters);
    const sync = handle.sync.bind(handle);
    handle.sync = () => (fails() ? Promise.reject(diskError()) : sync());
    return handle;
  });
}

describe("file object store", () => {
  let folder: TemporaryFolder;
  let store: FileObjectStore;
  const openStore = (path = folder.path, clock: Clock = systemClock) => FileObjectStore.open({ path, clock, random: systemRandom });
  beforeEach(async () => {
    folder = await makeTemporaryFolder();
    store = await openStore();
  });
  afterEach(async () => {
    await store.close();
    await folder[Symbol.asyncDispose]();
  });

  const temporaries = (path = folder.path) => fs.readdir(join(path, "~temporary"));

  test("stores an object as a file at its key and leaves no temporary file", async () => {
    await store.create("a/b/c", bytesOf("x"));
    await store.create("a/b/c", bytesOf("y"));
    expect(await fs.readFile(join(folder.path, "a/b/c"), "utf8")).toBe("x");
    expect(await temporaries()).toEqual([]);
  });

  test("removes the temporary files that no writer can finish, and waits for those that may be as old as the caller says", async () => {
    const nowMs = Date.now();
    const clock = Object.create(systemClock, { nowMs: { value: () => nowMs } });
    const opened = await FileObjectStore.open({ path: folder.path, clock, random: systemRandom });
    for (const [name, ageMs] of Object.entries({ abandoned: 120_000, recent: 20_000 })) {
      const path = join(folder.path, "~temporary", name);
      await fs.writeFile(path, "bytes");
      await fs.utimes(path, new Date(nowMs - ageMs), new Date(nowMs - ageMs));
    }
    expect(await opened.removeAbandoned(nowMs - 10_000)).toBe(false);
    expect(await opened.removeAbandoned(nowMs - 30_000)).toBe(true);
    expect(await temporaries()).toEqual(["recent"]);
  });

  test("only a durable listing syncs the directories from which a killed process may have deleted", async () => {
    for (const key of ["a/b/1", "a/b/2", "a/c/1", "other/1"]) await store.create(key, bytesOf("x"));
    for (const key of ["a/b/1", "a/c/1"]) await fs.unlink(join(folder.path, key));
    using entries = watchEntries();
    await store.list("a/b/", { after: null, limit: 10 });
    expect(entries.synced).toEqual([]);

    const { objects } = await store.list("a/", { after: null, limit: 10, isDurable: true });
    expect(objects.map(({ key }) => key)).toEqual(["a/b/2"]);
    expect(entries.synced.toSorted()).toEqual(["", "a", "a/b", "a/c"].map((directory) => join(folder.path, directory)));
  });

  test("never lists temporary files, and open removes only the old ones", async () => {
    await store.create("a", bytesOf("x"));
    const [old, young] = ["old", "young"].map((name) => join(folder.path, "~temporary", name)) as [string, string];
    await fs.writeFile(old, "half");
    await fs.writeFile(young, "half");
    const hoursAgo = new Date(Date.now() - 2 * 3600_000);
    await fs.utimes(old, hoursAgo, hoursAgo);
    expect((await store.list("", { after: null, limit: 10 })).objects.map((object) => object.key)).toEqual(["a"]);
    await (await openStore()).close();
    expect(await temporaries()).toEqual(["young"]);
  });

  test("does not list unrelated files", async () => {
    await fs.writeFile(join(folder.path, "a b"), "x");
    await fs.mkdir(join(folder.path, "lost+found"));
    await fs.symlink(join(folder.path, "nowhere"), join(folder.path, "dangling"));
    expect(await store.list("", { after: null, limit: 10 })).toEqual({ objects: [], next: null });
  });

  test("follows a symlinked directory", async () => {
    await fs.mkdir(join(folder.path, "elsewhere"));
    await fs.symlink(join(folder.path, "elsewhere"), join(folder.path, "linked"));
    await store.create("linked/a", bytesOf("x"));
    const { objects } = await store.list("linked/", { after: null, limit: 10 });
    expect(objects.map((object) => object.key)).toEqual(["linked/a"]);
  });

  test("rejects a key that is a directory of another key, in either order", async () => {
    await store.create("a/b", bytesOf("x"));
    expect(await codeOf(store.create("a", bytesOf("y")))).toBe("storage_failed");
    expect(await codeOf(store.create("a/b/c", bytesOf("y")))).toBe("storage_failed");
    expect(await temporaries()).toEqual([]);
  });

  test("recreates a directory that another process removed", async () => {
    await store.create("a/b/c", bytesOf("x"));
    await fs.rm(join(folder.path, "a"), { recursive: true });
    expect(await store.create("a/b/d", bytesOf("y"))).toBe("created");
    expect(await store.read("a/b/d")).toEqual(bytesOf("y"));
  });

  test("a missing root fails lists and creates instead of appearing empty", async () => {
    await fs.rm(folder.path, { recursive: true });
    expect(await codeOf(store.list("", { after: null, limit: 10 }))).toBe("storage_failed");
    expect(await codeOf(store.create("a", bytesOf("x")))).toBe("storage_failed");
  });

  test("creates nothing if the file sync fails", async () => {
    const real = fs.open;
    const opened = spyOn(fs, "open").mockImplementation(async (...parameters) => {
      const handle = await real(...parameters);
      handle.datasync = () => Promise.reject(diskError());
      return handle;
    });
    try {
      expect(await codeOf(store.create("a/b", bytesOf("x")))).toBe("storage_failed");
    } finally {
      opened.mockRestore();
    }
    expect(await temporaries()).toEqual([]);
    expect(await store.read("a/b")).toBeNull();
    expect(await store.create("a/b", bytesOf("y"))).toBe("created");
  });

  test("a create syncs the directories that it creates, up to the first existing one", async () => {
    using entries = watchEntries();
    const fresh = await openStore(join(folder.path, "new/root"));
    await fresh.create("a/b/c", bytesOf("x"));
    expect([...entries.unsynced]).toEqual([]);
    expect(entries.synced).toContain(folder.path);
    await fresh.close();
  });

  test("the first create syncs directories that an earlier process created", async () => {
    await fs.mkdir(join(folder.path, "a/b"), { recursive: true });
    using entries = watchEntries();
    await store.create("a/b/c", bytesOf("x"));
    expect(entries.synced).toEqual(["a/b", "a", ""].map((name) => join(folder.path, name)));
  });

  test.each([
    ["the object's directory", 1],
    ["a parent directory", 2],
  ])(
    "a failed sync of %s permanently fails creates and deletes, and unsynced objects are reported as neither present nor absent",
    async (_, failing) => {
      await store.create("a/b/before", bytesOf("x"));
      let syncs = 0;
      const opened = spyOnDirectorySyncs(() => ++syncs === failing);
      try {
        expect(await codeOf(store.create("a/c/d", bytesOf("x")))).toBe("unknown_outcome");
        expect(await codeOf(store.create("a/c/d", bytesOf("x")))).toBe("durability");
        expect(await codeOf(store.create("other/d", bytesOf("x")))).toBe("durability");
        expect(await codeOf(store.read("a/c/d"))).toBe("durability");
        expect(await codeOf(store.size("a/c/d"))).toBe("durability");
        expect(await store.delete(["e"])).toMatchObject([{ deleted: false }]);
        expect(await store.read("a/b/before")).toEqual(bytesOf("x"));
      } finally {
        opened.mockRestore();
      }
      const again = await openStore();
      expect(await again.create("a/c/d", bytesOf("x"))).toBe("exists");
      expect(await again.create("other/d", bytesOf("x"))).toBe("created");
      await again.close();
    },
  );

  test("a directory that cannot be opened for syncing is synced by the next create, or before its objects are reported", async () => {
    const real = fs.open;
    const opened = spyOn(fs, "open").mockImplementation(async (...parameters) => {
      if (parameters[1] === "r") throw Object.assign(new Error("EMFILE: too many open files"), { code: "EMFILE" });
      return real(...parameters);
    });
    const outcomes = [await codeOf(store.create("data/1/a", bytesOf("x"))), await codeOf(store.size("data/1/a"))];
    opened.mockRestore();
    expect(await store.create("data/2/a", bytesOf("x"))).toBe("created");
    expect(outcomes).toEqual(["unknown_outcome", "storage_failed"]);
    using entries = watchEntries();
    expect(await store.size("data/1/a")).toBe(1);
    expect(entries.synced).toEqual(["data/1", "data", ""].map((name) => join(folder.path, name)));
    expect(await store.size("data/1/a")).toBe(1);
    expect(entries.synced).toHaveLength(3);
  });

  test("a delete removes the object's directory if it is empty", async () => {
    for (const key of ["data/1/a", "data/2/a", "data/2/b"]) await store.create(key, bytesOf("x"));
    expect(await store.delete(["data/1/a", "data/2/a", "data/3/a"])).toMatchObject([
      { deleted: true },
      { deleted: true },
      { deleted: true },
    ]);
    expect(await fs.readdir(join(folder.path, "data"))).toEqual(["2"]);
    await store.delete(["data/2/b"]);
    expect(await fs.readdir(join(folder.path, "data"))).toEqual([]);
  });

  test("a list removes empty directories, but not symlinks or directories with other files", async () => {
    for (const name of ["data/1", "data/2", "data/3", "elsewhere"]) await fs.mkdir(join(folder.path, name), { recursive: true });
    await fs.writeFile(join(folder.path, "data/2/~note"), "x");
    await fs.symlink(join(folder.path, "elsewhere"), join(folder.path, "data/link"));
    await store.create("data/4/a", bytesOf("x"));
    const { objects } = await store.list("data/", { after: null, limit: 10 });
    expect(objects.map((object) => object.key)).toEqual(["data/4/a"]);
    const left = () => fs.readdir(join(folder.path, "data"));
    await eventually(async () => (await left()).length <= 3);
    expect((await left()).sort()).toEqual(["2", "4", "link"]);
    expect(await fs.readdir(join(folder.path, "elsewhere"))).toEqual([]);
  });

  test("a create recreates and syncs a directory that is removed just before the link", async () => {
    let removals = 0;
    using entries = watchEntries(async () => {
      if (removals++ < 4) await fs.rm(join(folder.path, "a"), { recursive: true, force: true });
    });
    expect(await store.create("a/b/c", bytesOf("x"))).toBe("created");
    expect(removals).toBe(5);
    expect([...entries.unsynced]).toEqual([]);
    expect(await store.read("a/b/c")).toEqual(bytesOf("x"));
  });

  test("a create syncs a directory that was removed and recreated since the previous create", async () => {
    await store.create("a/b/1", bytesOf("x"));
    const twin = await openStore();
    await twin.delete(["a/b/1"]);
    using entries = watchEntries();
    await fs.mkdir(join(folder.path, "a/b"));
    expect(await store.create("a/b/2", bytesOf("x"))).toBe("created");
    expect([...entries.unsynced]).toEqual([]);
    await twin.close();
  });

  test("a create returns exists only once the winner's object is durable", async () => {
    const twin = await openStore();
    await twin.create("a/b", bytesOf("x"));
    const opened = spyOnDirectorySyncs(() => true);
    try {
      expect(await codeOf(store.create("a/b", bytesOf("y")))).not.toBe("resolved");
    } finally {
      opened.mockRestore();
      await twin.close();
    }
  });

  test("a delete reports no key as deleted if the directory sync fails", async () => {
    await store.create("a/1", bytesOf("x"));
    await store.create("b/1", bytesOf("x"));
    let syncs = 0;
    const opened = spyOnDirectorySyncs(() => ++syncs === 2);
    try {
      expect(await store.delete(["a/1", "b/1"])).toMatchObject([
        { key: "a/1", deleted: false, code: "EIO" },
        { key: "b/1", deleted: false, code: "EIO" },
      ]);
    } finally {
      opened.mockRestore();
    }
  });

  test("a failed unlink is reported with its errno for that key", async () => {
    await store.create("a", bytesOf("x"));
    await store.create("b", bytesOf("x"));
    const real = fs.unlink;
    const unlinked = spyOn(fs, "unlink").mockImplementation(async (path) => {
      if (String(path).endsWith("/a")) throw Object.assign(new Error("EACCES: permission denied"), { code: "EACCES" });
      return real(path);
    });
    try {
      expect(await store.delete(["a", "b"])).toMatchObject([
        { key: "a", deleted: false, code: "EACCES" },
        { key: "b", deleted: true },
      ]);
    } finally {
      unlinked.mockRestore();
    }
    expect(await store.read("a")).toEqual(bytesOf("x"));
  });

  test("an error in any directory fails the whole list page", async () => {
    await store.create("a/1", bytesOf("x"));
    await store.create("b/1", bytesOf("x"));
    const real = fs.readdir;
    const read = spyOn(fs, "readdir").mockImplementation((async (path: string, options: object) => {
      if (path.endsWith("/b/")) throw diskError();
      return real(path, options);
    }) as unknown as typeof fs.readdir);
    try {
      expect(await codeOf(store.list("", { after: null, limit: 10 }))).toBe("storage_failed");
    } finally {
      read.mockRestore();
    }
  });

  test("hanging calls time out, and a create that was not yet linked fails and never appears", async () => {
    const due: (() => void)[] = [];
    const clock: Clock = {
      ...systemClock,
      schedule: (_delayMs, run) => {
        due.push(run);
        return { cancel: () => undefined };
      },
    };
    const slow = await openStore(folder.path, clock);
    due.length = 0;
    let wake = () => {};
    const hang = new Promise<void>((resolve) => {
      wake = resolve;
    });
    const realRemove = fs.rm;
    let onCleanUp = () => {};
    const isCleanedUp = new Promise<void>((resolve) => {
      onCleanUp = resolve;
    });
    const removed = spyOn(fs, "rm").mockImplementation(async (...parameters) => {
      await realRemove(...parameters);
      onCleanUp();
    });
    const real = fs.open;
    const opened = spyOn(fs, "open").mockImplementation(async (...parameters) => {
      await hang;
      return real(...parameters);
    });
    try {
      const calls = [codeOf(slow.create("a", bytesOf("x"))), codeOf(slow.read("b"))];
      for (const run of due) run();
      expect(await Promise.all(calls)).toEqual(["storage_failed", "storage_failed"]);
    } finally {
      opened.mockRestore();
      wake();
    }
    // The file system recovers. The abandoned create finishes and leaves no files.
    await isCleanedUp;
    removed.mockRestore();
    expect(await temporaries()).toEqual([]);
    expect(await store.read("a")).toBeNull();
    await slow.close();
  });

  test("after a create times out, new creates are rejected immediately until it settles", async () => {
    const due: (() => void)[] = [];
    const clock: Clock = {
      ...systemClock,
      schedule: (_delayMs, run) => {
        due.push(run);
        return { cancel: () => undefined };
      },
    };
    const slow = await openStore(folder.path, clock);
    due.length = 0;
    const hang = Promise.withResolvers<void>();
    const real = fs.open;
    const opened = spyOn(fs, "open").mockImplementation(async (...parameters) => {
      await hang.promise;
      return real(...parameters);
    });
    try {
      const calls = [codeOf(slow.create("a", bytesOf("x"))), codeOf(slow.create("b", bytesOf("x")))];
      for (const run of due) run();
      expect(await Promise.all(calls)).toEqual(["storage_failed", "storage_failed"]);
      expect(await codeOf(slow.create("a", bytesOf("x")))).toBe("storage_failed");
      expect(opened).toHaveBeenCalledTimes(2);
    } finally {
      opened.mockRestore();
      hang.resolve();
    }
    await eventually(async () => (await codeOf(slow.create("a", bytesOf("x")))) === "resolved");
    expect(await store.read("a")).toEqual(bytesOf("x"));
    await slow.close();
  });

  test("a create that hangs in link has an unknown outcome", async () => {
    const due: (() => void)[] = [];
    const clock: Clock = {
      ...systemClock,
      schedule: (_delayMs, run) => {
        due.push(run);
        return { cancel: () => undefined };
      },
    };
    const slow = await openStore(folder.path, clock);
    due.length = 0;
    let onLink = () => {};
    const isLinking = new Promise<void>((resolve) => {
      onLink = resolve;
    });
    let wake = () => {};
    const hang = new Promise<void>((resolve) => {
      wake = resolve;
    });
    const real = fs.link;
    const linked = spyOn(fs, "link").mockImplementation(async (...parameters) => {
      onLink();
      await hang;
      return real(...parameters);
    });
    try {
      const call = codeOf(slow.create("a", bytesOf("x")));
      await isLinking;
      for (const run of due) run();
      expect(await call).toBe("unknown_outcome");
    } finally {
      wake();
      linked.mockRestore();
    }
    await slow.close();
  });

  test("a create whose directory sync hangs has an unknown outcome, and its object is not reported until synced", async () => {
    const due: (() => void)[] = [];
    const clock: Clock = {
      ...systemClock,
      schedule: (_delayMs, run) => {
        due.push(run);
        return { cancel: () => undefined };
      },
    };
    const slow = await openStore(folder.path, clock);
    due.length = 0;
    const syncs = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let asked = 0;
    const disk = Promise.withResolvers<void>();
    const real = fs.open;
    const opened = spyOn(fs, "open").mockImplementation(async (...parameters) => {
      const handle = await real(...parameters);
      const sync = handle.sync.bind(handle);
      handle.sync = async () => {
        syncs[asked++]?.resolve();
        await disk.promise;
        await sync();
      };
      return handle;
    });
    try {
      const created = codeOf(slow.create("a", bytesOf("x")));
      await syncs[0]?.promise;
      for (const run of due.splice(0)) run();
      expect(await created).toBe("unknown_outcome");
      const size = slow.size("a");
      expect(await Promise.race([size, syncs[1]?.promise])).toBeUndefined();
      disk.resolve();
      expect(await size).toBe(1);
    } finally {
      disk.resolve();
      opened.mockRestore();
    }
    await slow.close();
  });
});
