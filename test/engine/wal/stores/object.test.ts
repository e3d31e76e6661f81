import { expect, test } from "bun:test";
import { ObjectWal } from "../../../../src/engine/wal/stores/object.ts";
import { FileObjectStore } from "../../../../src/io/storage/file/file-object-store.ts";
import { MemoryObjectStore } from "../../../../src/io/storage/memory-object-store.ts";
import type { DeleteOutcome, ListPage, ObjectStore } from "../../../../src/io/storage/object-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { CountingStore } from "../../../support/counting-store.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { codeOf, OWNER, segmentBytes, tombstoneBytes } from "../wal-fixtures.ts";
import { describeWalStore } from "./wal-store-contract.ts";

describeWalStore(
  "object WAL over a memory store",
  async () => {
    const objects = new MemoryObjectStore(systemClock);
    return { open: async () => new ObjectWal(objects, "test"), dispose: () => objects.close() };
  },
  64 * 1024,
);

describeWalStore(
  "object WAL over a file store",
  async () => {
    const directory = await makeTemporaryFolder();
    const objects = await FileObjectStore.open({ path: `${directory.path}/objects`, clock: systemClock, random: systemRandom });
    return {
      open: async () => new ObjectWal(objects, "test"),
      dispose: async () => {
        await objects.close();
        await directory[Symbol.asyncDispose]();
      },
    };
  },
  64 * 1024,
);

/** A memory store with short list pages, whose deletes can fail per key or entirely. */
class FaultyStore implements ObjectStore {
  readonly description = "faulty";
  readonly deletedKeys: string[] = [];
  rejectsDelete: (key: string) => boolean = () => false;
  failsWholeDelete = false;
  failsRead = false;
  readonly #inner = new MemoryObjectStore(systemClock);
  readonly createStreamed = this.#inner.createStreamed.bind(this.#inner);
  readonly digest = this.#inner.digest.bind(this.#inner);

  create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    return this.#inner.create(key, bytes);
  }

  async read(key: string): Promise<Uint8Array | null> {
    if (this.failsRead) throw new PicoError("storage_failed", "no read");
    return this.#inner.read(key);
  }

  size(key: string): Promise<number | null> {
    return this.#inner.size(key);
  }

  async list(prefix: string, options: { after: string | null; limit: number }): Promise<ListPage> {
    return this.#inner.list(prefix, { after: options.after, limit: Math.min(3, options.limit) });
  }

  async delete(keys: readonly string[]): Promise<readonly DeleteOutcome[]> {
    if (this.failsWholeDelete) throw new PicoError("unknown_outcome", "no response");
    this.deletedKeys.push(...keys);
    const outcomes = await this.#inner.delete(keys.filter((key) => !this.rejectsDelete(key)));
    const failed = keys.filter((key) => this.rejectsDelete(key));
    return [...outcomes, ...failed.map((key) => ({ key, deleted: false as const, code: "AccessDenied", message: "locked" }))];
  }

  close(): Promise<void> {
    return this.#inner.close();
  }
}

const keyOf = (number: number) => `test/wal/3/1760000000000/${String(number).padStart(16, "0")}`;

async function filled(count: number): Promise<{ objects: FaultyStore; wal: ObjectWal }> {
  const objects = new FaultyStore();
  const wal = new ObjectWal(objects, "test");
  for (let number = 1; number <= count; number++) await wal.create(OWNER, number, segmentBytes(number, `body ${number}`));
  return { objects, wal };
}

test("keys are cluster, node, epoch and padded number", async () => {
  const { objects } = await filled(1);
  expect(await objects.size(keyOf(1))).not.toBeNull();
});

test("list returns the numbers from all pages", async () => {
  const { wal } = await filled(11);
  expect(await wal.list(OWNER, 4)).toEqual([5, 6, 7, 8, 9, 10, 11]);
});

test("a key that the store fails to delete is reported and kept", async () => {
  const { objects, wal } = await filled(5);
  objects.rejectsDelete = (key) => key === keyOf(2);
  expect(await wal.trim(OWNER, 4)).toEqual([{ number: 2, reason: "AccessDenied: locked" }]);
  expect(await wal.list(OWNER, 0)).toEqual([2, 5]);
  objects.rejectsDelete = () => false;
  expect(await wal.trim(OWNER, 4)).toEqual([]);
  expect(await wal.list(OWNER, 0)).toEqual([5]);
});

test("a delete request with no response is reported for each of its keys", async () => {
  const { objects, wal } = await filled(3);
  objects.failsWholeDelete = true;
  expect((await wal.trim(OWNER, 3)).map(({ number }) => number)).toEqual([1, 2, 3]);
  expect(await wal.list(OWNER, 0)).toEqual([1, 2, 3]);
});

test("a tombstone-sized object that cannot be read or decoded is never deleted", async () => {
  const { objects, wal } = await filled(2);
  await wal.create(OWNER, 3, tombstoneBytes(3));
  const broken = tombstoneBytes(4);
  broken[40] = 0xff;
  await wal.create(OWNER, 4, broken);
  const failed = await wal.trim(OWNER, 4);
  expect(failed.map(({ number }) => number)).toEqual([4]);
  objects.failsRead = true;
  expect((await wal.trim(OWNER, 4)).map(({ number }) => number)).toEqual([3, 4]);
  expect(objects.deletedKeys).toEqual([keyOf(1), keyOf(2)]);
});

test("a tombstone-sized object that is listed but reads as absent is never deleted", async () => {
  const { objects, wal } = await filled(2);
  await wal.create(OWNER, 3, tombstoneBytes(3));
  objects.read = async () => null;
  expect((await wal.trim(OWNER, 3)).map(({ number }) => number)).toEqual([3]);
  expect(objects.deletedKeys).toEqual([keyOf(1), keyOf(2)]);
});

test("trim calls mayDelete before each delete request and reports the segments that it leaves", async () => {
  const objects = new MemoryObjectStore(systemClock);
  const wal = new ObjectWal(objects, "test");
  for (let number = 1; number <= 2500; number++) await wal.create(OWNER, number, segmentBytes(number, ""));
  let calls = 0;
  const left = await wal.trim(OWNER, 2500, async () => ++calls < 2);
  expect([left.length, left[0]?.number]).toEqual([1500, 1001]);
  expect((await wal.list(OWNER, 0)).length).toBe(1500);
});

test("trim uses several delete requests if one cannot hold all keys", async () => {
  const objects = new MemoryObjectStore(systemClock);
  const wal = new ObjectWal(objects, "test");
  for (let number = 1; number <= 2500; number++) await wal.create(OWNER, number, segmentBytes(number, ""));
  expect(await wal.trim(OWNER, 2400)).toEqual([]);
  expect((await wal.list(OWNER, 0)).length).toBe(100);
});

test("list starts after the given number without paging through lower ones", async () => {
  const objects = new CountingStore(systemClock);
  const wal = new ObjectWal(objects, "test");
  for (let number = 1; number <= 3000; number++) await wal.create(OWNER, number, segmentBytes(number, ""));
  expect(await wal.list(OWNER, 2990)).toEqual([2991, 2992, 2993, 2994, 2995, 2996, 2997, 2998, 2999, 3000]);
  expect(objects.lists).toBe(1);
});

test("trim stops listing at the last number to delete", async () => {
  const objects = new CountingStore(systemClock);
  const wal = new ObjectWal(objects, "test");
  for (let number = 1; number <= 3000; number++) await wal.create(OWNER, number, segmentBytes(number, ""));
  expect(await wal.trim(OWNER, 10)).toEqual([]);
  expect([objects.lists, objects.deletes]).toEqual([1, 1]);
  expect((await wal.list(OWNER, 0))[0]).toBe(11);
});

test("list fails if a later page fails", async () => {
  const { objects, wal } = await filled(8);
  const list = objects.list.bind(objects);
  let pages = 0;
  objects.list = async (prefix, options) => {
    if (++pages === 2) throw new PicoError("storage_failed", "503");
    return list(prefix, options);
  };
  expect(await codeOf(wal.list(OWNER, 0))).toBe("storage_failed");
});
