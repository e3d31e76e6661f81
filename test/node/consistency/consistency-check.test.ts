import { expect, test } from "bun:test";
import { encodeMarker, markerKey, type StoreMarker } from "../../../src/engine/gc/markers.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { objectKey } from "../../../src/metadata/state/entries.ts";
import { findStoreObstacles, startRefusal } from "../../../src/node/consistency/consistency-check.ts";
import { NEWEST_OBJECTS_CHECKED } from "../../../src/node/consistency/missing-objects.ts";
import { codeOf, MemoryWal, OWNER, segmentBytes } from "../../engine/wal/wal-fixtures.ts";
import { PLAIN, summaryOf } from "../../metadata/state-fixture.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const IDENTITY = "0123456789abcdef0123456789abcdef";

/** Decides as a start does, and returns the messages of the obstacles that it accepts, or null if there are none. */
async function assertDatabaseFitsStores({ acceptsMissing = false, ...stores }) {
  const obstacles = await findStoreObstacles(stores);
  if (obstacles.length === 0) return null;
  if (!acceptsMissing) throw startRefusal(obstacles);
  return obstacles.map(({ message }) => message).join();
}

function setUp() {
  const clock = new ManualClock();
  const stores = {
    metadata: new DirectMetadata(clock),
    sql: { readLog: () => expect.unreachable("only the log of a restored database is read") },
    wal: new MemoryWal(),
    store: new MemoryObjectStore(clock),
    clusterId: "picomq",
    clusterIdentity: IDENTITY,
    nodeId: OWNER.nodeId,
    lastReportedSegment: async () => 0,
    assertDead: async () => null,
  };
  stores.metadata.walLocation = { kind: "object", description: "memory" };
  return { ...stores, check: () => codeOf(assertDatabaseFitsStores(stores)) };
}

test("accepts an empty database with empty stores as a new cluster", async () => {
  expect(await setUp().check()).toBe("none");
});

test("accepts the WAL of a known registration or of an earlier epoch", async () => {
  const { metadata, wal, check } = setUp();
  metadata.register(OWNER);
  await wal.create(OWNER, 1, segmentBytes(1, "body"));
  await wal.create({ ...OWNER, nodeEpoch: OWNER.nodeEpoch - 1 }, 1, segmentBytes(1, "body"));
  expect(await check()).toBe("none");
});

test("rejects a database that does not know the epoch or the node of a WAL", async () => {
  for (const unknown of [
    { ...OWNER, nodeEpoch: OWNER.nodeEpoch + 1 },
    { nodeId: OWNER.nodeId + 1, nodeEpoch: 1 },
  ]) {
    const { metadata, wal, check } = setUp();
    metadata.register(OWNER);
    await wal.create(unknown, 1, segmentBytes(1, "body"));
    expect(await check()).toBe("corrupt");
  }
});

test("rejects an empty database if the store has data objects of this cluster, but not of another", async () => {
  const { metadata, store, check } = setUp();
  await store.create("other/data/0000000000000001/1", Uint8Array.of(1));
  expect(await check()).toBe("none");
  await store.create("picomq/data/0000000000000001/1", Uint8Array.of(1));
  expect(await check()).toBe("corrupt");
  metadata.register(OWNER);
  expect(await check()).toBe("none");
});

/** A registration with a local WAL, and one before it. `commit` records that its first segment is uploaded. */
function withLocalWal() {
  const stores = setUp();
  const wal = Object.assign(stores.wal, { kind: "local" as const });
  const { metadata } = stores;
  metadata.walLocation = { kind: "local", description: "memory" };
  metadata.register({ ...OWNER, nodeEpoch: OWNER.nodeEpoch - 1 });
  const streamId = metadata.register(OWNER);
  const propose = async (command: Command) => expect((await metadata.propose(command).outcome).applied).toBe(true);
  return {
    ...stores,
    wal,
    create: () => propose({ type: "create_stream", streamId, name: "/a", settings: PLAIN, isClosed: false, fork: null }),
    commit: () => propose({ type: "commit", wal: OWNER, from: 0, to: 1, objects: [], closedStreams: [] }),
    end: () => propose({ type: "end", victim: OWNER, lastNumber: 1, successor: null }),
  };
}

test("accepts a local WAL without files until a commit or a heartbeat shows that it was written", async () => {
  const stores = withLocalWal();
  const { wal, create, commit, check } = stores;
  await create();
  expect(await check()).toBe("none");
  expect(await codeOf(assertDatabaseFitsStores({ ...stores, lastReportedSegment: async () => 1 }))).toBe("corrupt");
  await commit();
  expect(await check()).toBe("corrupt");
  wal.of(OWNER);
  expect(await check()).toBe("none");
});

test("accepts a missing WAL if its registration has ended, belongs to a peer, or used an object store", async () => {
  const { metadata, commit, end, check } = withLocalWal();
  await commit();
  expect(await codeOf(assertDatabaseFitsStores({ ...withLocalWal(), metadata, nodeId: OWNER.nodeId + 1 }))).toBe("none");
  expect(await check()).toBe("corrupt");
  await end();
  expect(await check()).toBe("none");
  const inStore = setUp();
  inStore.metadata.register(OWNER);
  await inStore.metadata.propose({ type: "commit", wal: OWNER, from: 0, to: 1, objects: [], closedStreams: [] }).outcome;
  expect(await inStore.check()).toBe("none");
});

test("rejects a store without any of the cluster's data objects if the database has live ones", async () => {
  const { metadata, store, check } = setUp();
  metadata.register(OWNER);
  const expiresAtMs = Number.MAX_SAFE_INTEGER;
  expect((await metadata.propose({ type: "prepare_objects", randoms: ["0000000000000001"], expiresAtMs }).outcome).applied).toBe(true);
  expect(await check()).toBe("none");
  const [object] = metadata.view.objects();
  const summary = summaryOf(object?.objectId ?? 0);
  const commit = { type: "commit", wal: OWNER, from: 0, to: 1, objects: [summary], closedStreams: [] } as const;
  expect((await metadata.propose(commit).outcome).applied).toBe(true);
  await store.create("other/data/0000000000000001/1", Uint8Array.of(1));
  expect(await check()).toBe("corrupt");
  // The first object may be created between the listing and catching up with the log.
  const catchUp = metadata.catchUp.bind(metadata);
  metadata.catchUp = async () => {
    await store.create("picomq/data/0000000000000001/1", Uint8Array.of(1));
    await catchUp();
  };
  expect(await check()).toBe("none");
});

test("startup waits if the bucket lacks one of the newest objects, unless the loss is accepted", async () => {
  const stores = setUp();
  const { metadata, store, check } = stores;
  metadata.register(OWNER);
  const randoms = Array.from({ length: NEWEST_OBJECTS_CHECKED + 2 }, (_, at) => String(at).padStart(16, "0"));
  const expiresAtMs = Number.MAX_SAFE_INTEGER;
  expect((await metadata.propose({ type: "prepare_objects", randoms, expiresAtMs }).outcome).applied).toBe(true);
  for (const [from, { objectId }] of [...metadata.view.objects()].entries()) {
    const commit = { type: "commit", wal: OWNER, from, to: from + 1, objects: [summaryOf(objectId)], closedStreams: [] } as const;
    expect((await metadata.propose(commit).outcome).applied).toBe(true);
  }
  const keys = [...metadata.view.objects()].map((entry) => objectKey("picomq", entry));
  for (const key of keys) await store.create(key, Uint8Array.of(1));
  expect(await check()).toBe("none");
  // A missing older object affects only its own records.
  await store.delete([keys[0] ?? ""]);
  expect(await check()).toBe("none");
  await store.delete([keys.at(-NEWEST_OBJECTS_CHECKED) ?? ""]);
  expect(await check()).toBe("unavailable");
  expect(await codeOf(assertDatabaseFitsStores({ ...stores, acceptsMissing: true }))).toBe("none");
  // The object is merged away between reading the view and checking the store.
  const [, , missing] = [...metadata.view.objects()];
  const catchUp = metadata.catchUp.bind(metadata);
  const size = store.size.bind(store);
  store.size = async (key) => {
    metadata.catchUp = async () => {
      const inputs = [missing?.objectId ?? 0];
      if (metadata.view.object(inputs[0] ?? 0)?.state === "live")
        await metadata.propose({ type: "merge_objects", inputs, outputs: [] }).outcome;
      await catchUp();
    };
    return size(key);
  };
  expect(await check()).toBe("none");
});

test("rethrows the error if a store cannot be listed", async () => {
  const { wal, check } = setUp();
  wal.registrations = () => Promise.reject(new TypeError("not now"));
  await expect(check()).rejects.toThrow("not now");
});

async function withMarker(index: number, changes: Partial<StoreMarker> = {}) {
  const stores = setUp();
  const { metadata, store } = stores;
  metadata.register(OWNER);
  for (let row = 2; row <= 5; row++) await metadata.propose({ type: "reserve_ids" }).outcome;
  const marker = { index, rowId: String(index).padStart(32, "0"), clusterIdentity: IDENTITY, clusterId: "picomq", ...changes };
  await store.create(markerKey("picomq", index), encodeMarker(marker));
  return stores;
}

test("accepts a log that contains the row of the highest marker", async () => {
  for (const index of [1, 4, 5]) expect(await (await withMarker(index)).check()).toBe("none");
});

test("rejects a log that ends before the highest marker, even if a lower marker matches", async () => {
  const { store, check } = await withMarker(6);
  expect(await check()).toBe("corrupt");
  await store.create(
    markerKey("picomq", 2),
    encodeMarker({ index: 2, rowId: "0".repeat(31).concat("2"), clusterIdentity: IDENTITY, clusterId: "picomq" }),
  );
  expect(await check()).toBe("corrupt");
});

test("rejects a different row at the marker's index, but accepts a truncated one", async () => {
  const stores = await withMarker(4, { rowId: "f".repeat(32) });
  expect(await stores.check()).toBe("corrupt");
  stores.metadata.rowIdAt = async () => null;
  expect(await stores.check()).toBe("none");
});

test("--accept-missing covers lost commands and their registrations, but not a different database", async () => {
  const older = await withMarker(9);
  const other = await withMarker(4, { rowId: "f".repeat(32) });
  const complete = await withMarker(4);
  const unrelated = await withMarker(9, { clusterIdentity: "f".repeat(32) });
  const later = { ...OWNER, nodeEpoch: OWNER.nodeEpoch + 1 };
  await older.wal.create(later, 1, segmentBytes(1, "body"));
  expect(await assertDatabaseFitsStores({ ...older, acceptsMissing: true })).toContain("commands 6 to 9");
  expect(await assertDatabaseFitsStores({ ...other, acceptsMissing: true })).toContain("command 4");
  expect(await assertDatabaseFitsStores({ ...complete, acceptsMissing: true })).toBeNull();
  expect(await codeOf(assertDatabaseFitsStores({ ...unrelated, acceptsMissing: true }))).toBe("corrupt");
  await complete.wal.create(later, 1, segmentBytes(1, "body"));
  expect(await complete.check()).toBe("corrupt");
  expect(await assertDatabaseFitsStores({ ...complete, acceptsMissing: true })).toContain("registration");
  const empty = setUp();
  await empty.wal.create(later, 1, segmentBytes(1, "body"));
  expect(await codeOf(assertDatabaseFitsStores({ ...empty, acceptsMissing: true }))).toBe("corrupt");
});

test("startup fails on a marker that is another database's, corrupt or unreadable", async () => {
  expect(await (await withMarker(3, { clusterIdentity: "f".repeat(32) })).check()).toBe("corrupt");
  const corrupted = await withMarker(3);
  await corrupted.store.create(markerKey("picomq", 4), Uint8Array.of(1));
  expect(await corrupted.check()).toBe("corrupt");
  const unreadable = await withMarker(3);
  unreadable.store.read = () => Promise.reject(new TypeError("not now"));
  await expect(unreadable.check()).rejects.toThrow("not now");
});

test("rejects an empty database if the store has a marker, even without data objects", async () => {
  const { store, check } = setUp();
  await store.create(
    markerKey("picomq", 1),
    encodeMarker({ index: 1, rowId: "1".repeat(32), clusterIdentity: IDENTITY, clusterId: "picomq" }),
  );
  expect(await check()).toBe("corrupt");
});

test("an unended registration requires its recorded WAL location, or one that contains its WAL", async () => {
  const stores = setUp();
  const { metadata, wal, check } = stores;
  metadata.register(OWNER);
  expect(await check()).toBe("none");
  Object.assign(wal, { description: "somewhere else" });
  expect(await check()).toBe("corrupt");
  expect(await codeOf(assertDatabaseFitsStores({ ...stores, acceptsMissing: true }))).toBe("none");
  Object.assign(wal, { kind: "local", description: "memory" });
  expect(await check()).toBe("corrupt");
  wal.of(OWNER);
  expect(await check()).toBe("none");
});

test("ignores the WAL location of ended registrations and of peers", async () => {
  const stores = setUp();
  stores.metadata.register(OWNER);
  Object.assign(stores.wal, { description: "somewhere else" });
  expect(await stores.check()).toBe("corrupt");
  expect(await codeOf(assertDatabaseFitsStores({ ...stores, nodeId: OWNER.nodeId + 1 }))).toBe("none");
  expect((await stores.metadata.propose({ type: "end", victim: OWNER, lastNumber: 0, successor: null }).outcome).applied).toBe(true);
  expect(await stores.check()).toBe("none");
});
