/** The contract of `WalStore`, run against every implementation. */
import { afterEach, describe, expect, test } from "bun:test";
import type { RegistrationName } from "../../../../src/domain/identity/registration.ts";
import { TOMBSTONE_BYTES } from "../../../../src/engine/wal/segment-format.ts";
import { readSmallSegments } from "../../../../src/engine/wal/small-segments.ts";
import { ALL_NUMBERS, type WalStore } from "../../../../src/engine/wal/wal-store.ts";
import { OWNER, segmentBytes, tombstoneBytes } from "../wal-fixtures.ts";

/** Storage for a WAL. Each `open` simulates a new process that finds the previous one's data. */
export interface WalStorage {
  open(): Promise<WalStore>;
  dispose(): Promise<void>;
}

const NEXT_INCARNATION = { nodeId: OWNER.nodeId, nodeEpoch: OWNER.nodeEpoch + 1 };
const OTHER_NODE = { nodeId: -7, nodeEpoch: OWNER.nodeEpoch };

/** `fileBytes` is the store's file size, for testing segment sizes around it. Pass any number if the store has no files. */
export function describeWalStore(name: string, makeStorage: () => Promise<WalStorage>, fileBytes: number): void {
  describe(name, () => {
    const storages: WalStorage[] = [];
    const stores: WalStore[] = [];

    async function newStorage(): Promise<WalStorage> {
      const storage = await makeStorage();
      storages.push(storage);
      return {
        open: async () => {
          const store = await storage.open();
          stores.push(store);
          return store;
        },
        dispose: () => storage.dispose(),
      };
    }

    async function openAndBegin(): Promise<{ store: WalStore; storage: WalStorage }> {
      const storage = await newStorage();
      const store = await storage.open();
      await store.begin(OWNER);
      return { store, storage };
    }

    async function reopen(storage: WalStorage, store: WalStore): Promise<WalStore> {
      await store.close();
      return storage.open();
    }

    afterEach(async () => {
      for (const store of stores.splice(0)) await store.close();
      for (const storage of storages.splice(0)) await storage.dispose();
    });

    test("registrations lists every registration that has a segment or a tombstone", async () => {
      const { store, storage } = await openAndBegin();
      await store.create(OWNER, 1, segmentBytes(1, "body"));
      await store.create(OTHER_NODE, 1, tombstoneBytes(1, { registration: OTHER_NODE }));
      const byNode = (names: readonly RegistrationName[]) => names.toSorted((left, right) => left.nodeId - right.nodeId);
      expect(byNode(await store.registrations())).toEqual([OTHER_NODE, OWNER]);
      expect(byNode(await (await reopen(storage, store)).registrations())).toEqual([OTHER_NODE, OWNER]);
    });

    test("a store that clusters can share keeps the first mark of a copy, and does not take it for a WAL", async () => {
      const { store, storage } = await openAndBegin();
      for (const text of ["first", "second"]) await store.copyMarks?.create(OTHER_NODE, Buffer.from(text));
      const reopened = await reopen(storage, store);
      expect(await reopened.registrations()).not.toContainEqual(OTHER_NODE);
      if (reopened.kind === "local") return expect(reopened.copyMarks).toBeUndefined();
      expect(Buffer.from(await reopened.copyMarks.read(OTHER_NODE)).toString()).toBe("first");
      expect(await reopened.copyMarks.read(OWNER)).toBeNull();
    });

    test("registrationsWithSegments omits registrations that have only tombstones", async () => {
      const { store, storage } = await openAndBegin();
      await store.create(OWNER, 1, segmentBytes(1, "body"));
      await store.create(OTHER_NODE, 1, tombstoneBytes(1, { registration: OTHER_NODE }));
      expect(await store.registrationsWithSegments()).toEqual([OWNER]);
      const reopened = await reopen(storage, store);
      expect(await reopened.registrationsWithSegments()).toEqual([OWNER]);
      await reopened.trim(OWNER, ALL_NUMBERS);
      expect(await reopened.registrationsWithSegments()).toEqual([]);
    });

    test("created segments are listed in order and read back unchanged", async () => {
      const { store, storage } = await openAndBegin();
      for (let number = 1; number <= 12; number++)
        expect(await store.create(OWNER, number, segmentBytes(number, `body ${number}`))).toBe("created");
      const expectAll = async (at: WalStore) => {
        expect(await at.list(OWNER, 0)).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
        expect(await at.list(OWNER, 9)).toEqual([10, 11, 12]);
        expect(await at.list(OWNER, 12)).toEqual([]);
        expect(await at.read(OWNER, 10)).toEqual(segmentBytes(10, "body 10"));
      };
      await expectAll(store);
      await expectAll(await reopen(storage, store));
    });

    test("a number is taken once, whatever the bytes", async () => {
      const { store } = await openAndBegin();
      await store.create(OWNER, 1, segmentBytes(1, "first"));
      expect(await store.create(OWNER, 1, segmentBytes(1, "second"))).toBe("exists");
      expect(await store.create(OWNER, 1, tombstoneBytes(1))).toBe("exists");
      expect(await store.read(OWNER, 1)).toEqual(segmentBytes(1, "first"));
    });

    test("exactly one of several racing creates of a number wins", async () => {
      const { store } = await openAndBegin();
      const outcomes = await Promise.all([1, 2, 3].map((at) => store.create(OWNER, 1, segmentBytes(1, `racer ${at}`))));
      expect(outcomes.sort()).toEqual(["created", "exists", "exists"]);
      expect(await store.list(OWNER, 0)).toEqual([1]);
    });

    test("a number held by a tombstone is taken, also after a reopen", async () => {
      const { store, storage } = await openAndBegin();
      expect(await store.create(OWNER, 1, tombstoneBytes(1))).toBe("created");
      expect(await store.create(OWNER, 1, segmentBytes(1, "late"))).toBe("exists");
      const reopened = await reopen(storage, store);
      expect(await reopened.create(OWNER, 1, tombstoneBytes(1))).toBe("exists");
      expect(await reopened.list(OWNER, 0)).toEqual([1]);
      expect(await reopened.read(OWNER, 1)).toEqual(tombstoneBytes(1));
    });

    test("concurrent creates all complete, each with its own bytes", async () => {
      const { store } = await openAndBegin();
      const numbers = Array.from({ length: 40 }, (_, at) => at + 1);
      await Promise.all(numbers.map((number) => store.create(OWNER, number, segmentBytes(number, "x".repeat(number * 97)))));
      expect(await store.list(OWNER, 0)).toEqual(numbers);
      for (const number of numbers) expect(await store.read(OWNER, number)).toEqual(segmentBytes(number, "x".repeat(number * 97)));
    });

    test("segments with sizes around the page and file size read back unchanged", async () => {
      const { store, storage } = await openAndBegin();
      const sizes = [
        0,
        1,
        3991,
        3992,
        3993,
        4096,
        8088,
        fileBytes - 5000,
        fileBytes - 4200,
        fileBytes - 4000,
        fileBytes,
        fileBytes * 3 + 1,
      ];
      for (const [at, size] of sizes.entries()) await store.create(OWNER, at + 1, segmentBytes(at + 1, new Uint8Array(size).fill(at + 1)));
      const reopened = await reopen(storage, store);
      expect(await reopened.list(OWNER, 0)).toEqual(sizes.map((_, at) => at + 1));
      for (const [at, size] of sizes.entries()) {
        expect(await reopened.read(OWNER, at + 1)).toEqual(segmentBytes(at + 1, new Uint8Array(size).fill(at + 1)));
      }
    });

    test("registrations are isolated", async () => {
      const { store, storage } = await openAndBegin();
      await store.create(OWNER, 1, segmentBytes(1, "mine"));
      const reopened = await reopen(storage, store);
      expect(await reopened.list(NEXT_INCARNATION, 0)).toEqual([]);
      expect(await reopened.list(OTHER_NODE, 0)).toEqual([]);
      expect(await reopened.read(NEXT_INCARNATION, 1)).toBeNull();
      await reopened.begin(NEXT_INCARNATION);
      await reopened.create(NEXT_INCARNATION, 1, segmentBytes(1, "next", { registration: NEXT_INCARNATION }));
      await reopened.create(OTHER_NODE, 5, tombstoneBytes(5, { registration: OTHER_NODE }));
      expect(await reopened.list(OWNER, 0)).toEqual([1]);
      expect(await reopened.list(OTHER_NODE, 0)).toEqual([5]);
      expect(await reopened.read(OWNER, 1)).toEqual(segmentBytes(1, "mine"));
    });

    test("a store that reads ranges gives each wanted segment once, across gaps and with its tombstone", async () => {
      const { store } = await openAndBegin();
      const stored = new Map([1, 2, 3, 5, 6].map((number) => [number, segmentBytes(number, `body ${number}`)]));
      stored.set(7, tombstoneBytes(7));
      for (const [number, bytes] of stored) await store.create(OWNER, number, bytes);
      await store.create(OTHER_NODE, 4, tombstoneBytes(4, { registration: OTHER_NODE }));
      const read: unknown[] = [];
      await readSmallSegments({ store, registration: OWNER, numbers: [2, 4, 5, 7, 8], onRead: (segment) => read.push(segment) });
      const expected = store.readSmall === undefined ? [] : [2, 5, 7];
      expect(read).toEqual(expected.map((number) => ({ number, bytes: stored.get(number) })));
    });

    test("an absent number reads as null", async () => {
      const { store } = await openAndBegin();
      await store.create(OWNER, 1, segmentBytes(1, "one"));
      expect(await store.read(OWNER, 2)).toBeNull();
    });

    test("persist does not change a previous incarnation's segments", async () => {
      const { store, storage } = await openAndBegin();
      for (let number = 1; number <= 9; number++) await store.create(OWNER, number, segmentBytes(number, "x".repeat(number * 1000)));
      await store.create(OWNER, 10, tombstoneBytes(10));
      const reopened = await reopen(storage, store);
      await reopened.persist(OWNER);
      await reopened.persist(NEXT_INCARNATION);
      const thirdTime = await reopen(storage, reopened);
      for (let number = 1; number <= 9; number++) {
        expect(await thirdTime.read(OWNER, number)).toEqual(segmentBytes(number, "x".repeat(number * 1000)));
      }
      expect(await thirdTime.read(OWNER, 10)).toEqual(tombstoneBytes(10));
    });

    test("trim keeps the segments above its number and reports no failures", async () => {
      const { store, storage } = await openAndBegin();
      for (let number = 1; number <= 9; number++) await store.create(OWNER, number, segmentBytes(number, `body ${number}`));
      expect(await store.trim(OWNER, 5)).toEqual([]);
      expect(await store.trim(OWNER, 5)).toEqual([]);
      const reopened = await reopen(storage, store);
      expect(await reopened.list(OWNER, 5)).toEqual([6, 7, 8, 9]);
      for (let number = 6; number <= 9; number++)
        expect(await reopened.read(OWNER, number)).toEqual(segmentBytes(number, `body ${number}`));
    });

    test("a trim of an ended WAL leaves the tombstone and nothing else", async () => {
      const { store, storage } = await openAndBegin();
      const likeATombstone = new Uint8Array(TOMBSTONE_BYTES - segmentBytes(1, "").length);
      await store.create(OWNER, 1, segmentBytes(1, ""));
      await store.create(OWNER, 2, segmentBytes(2, likeATombstone));
      await store.create(OWNER, 3, segmentBytes(3, "x".repeat(5000)));
      await store.create(OWNER, 4, tombstoneBytes(4));
      await store.create(OWNER, 5, segmentBytes(5, "void"));
      const reopened = await reopen(storage, store);
      expect(await reopened.trim(OWNER, ALL_NUMBERS)).toEqual([]);
      expect(await reopened.list(OWNER, 0)).toEqual([4]);
      expect(await reopened.read(OWNER, 4)).toEqual(tombstoneBytes(4));
      const thirdTime = await reopen(storage, reopened);
      expect(await thirdTime.list(OWNER, 0)).toEqual([4]);
    });
  });
}
