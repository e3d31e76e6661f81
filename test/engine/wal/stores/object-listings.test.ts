/** The listings of a WAL on a bucket that keeps a marker for each deleted key. */
import { expect, test } from "bun:test";
import { formatRegistration } from "../../../../src/domain/identity/registration.ts";
import { ObjectWal } from "../../../../src/engine/wal/stores/object.ts";
import { ALL_NUMBERS } from "../../../../src/engine/wal/wal-store.ts";
import { MemoryObjectStore } from "../../../../src/io/storage/memory-object-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";

const EPOCH = 1_790_000_000_000;
const BYTES = new Uint8Array(500);

class VersionedStore extends MemoryObjectStore {
  markers = [];
  markersPassed = 0;

  delete(keys) {
    this.markers.push(...keys);
    return super.delete(keys);
  }

  list(prefix, options) {
    this.markersPassed += this.markers.filter((key) => key.startsWith(prefix) && key > (options.after ?? "")).length;
    return super.list(prefix, options);
  }
}

test("trims pass no delete markers, and a segment that lands late goes with the leftovers", async () => {
  const store = new VersionedStore(systemClock);
  const wal = new ObjectWal(store, "test");
  const owner = { nodeId: 1, nodeEpoch: EPOCH };
  for (let number = 1; number <= 35; number++) {
    await wal.create(owner, number, BYTES);
    if (number % 10 === 0) await wal.trim(owner, number);
  }
  await wal.create(owner, 7, BYTES);
  await wal.trim(owner, ALL_NUMBERS);
  expect([store.markers.length, store.markersPassed]).toEqual([35, 0]);
  expect(await wal.registrationsWithSegments()).toEqual([owner]);
  await wal.trim(owner, ALL_NUMBERS);
  expect(await wal.list(owner, 0)).toEqual([]);
});

test.each([[[1]], [[1, 2, 3]], [[0, 3, 30, 31]], [[-2, 10, 101]]])(
  "new registrations are found without passing those of nodes %j",
  async (ids) => {
    const store = new VersionedStore(systemClock);
    const wal = new ObjectWal(store, "test");
    const known = ids.map((nodeId) => ({ nodeId, nodeEpoch: EPOCH }));
    for (const name of [...known, ...ids.map((nodeId) => ({ nodeId, nodeEpoch: EPOCH - 1 }))]) {
      await wal.create(name, 1, BYTES);
      await wal.trim(name, 1);
    }
    const added = Array.from({ length: 350 }, (_, at) => ({ nodeId: at - 25, nodeEpoch: ids.includes(at - 25) ? EPOCH + 1 : 1 }));
    for (const name of added) await wal.create(name, 1, BYTES);
    expect((await wal.registrations(known)).map(formatRegistration).sort()).toEqual(added.map(formatRegistration).sort());
    expect(store.markersPassed).toBe(0);
  },
);

test("an epoch that an operator chose hides no later one", async () => {
  const wal = new ObjectWal(new VersionedStore(systemClock), "test");
  await wal.create({ nodeId: 1, nodeEpoch: 10 }, 1, BYTES);
  expect(await wal.registrations([{ nodeId: 1, nodeEpoch: 9 }])).toEqual([{ nodeId: 1, nodeEpoch: 10 }]);
});
