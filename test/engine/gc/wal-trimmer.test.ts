import { beforeEach, expect, test } from "bun:test";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { DeleteGuard } from "../../../src/engine/gc/delete-guard.ts";
import { LATE_WRITE_MS } from "../../../src/engine/gc/plan.ts";
import { WAL_TRIM_INTERVAL_MS, WalTrimmer } from "../../../src/engine/gc/wal-trimmer.ts";
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { ALL_NUMBERS, type WalStore } from "../../../src/engine/wal/wal-store.ts";
import { codeOf } from "../../support/code-of.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { FaultyStore, failure } from "../../support/faulty-store.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { MemoryDirectory } from "../wal/stores/memory-directory.ts";
import { segmentBytes, tombstoneBytes } from "../wal/wal-fixtures.ts";

const FIRST = { nodeId: 1, nodeEpoch: 1 };
const SECOND = { nodeId: 1, nodeEpoch: 2 };
const OTHER = { nodeId: 2, nodeEpoch: 1 };

let clock: ManualClock;
let store: FaultyStore;
let metadata: DirectMetadata;
let wal: ObjectWal;
let isCleaner: boolean;
let isCovered: boolean;
let trimmer: WalTrimmer;
let fatal: unknown[];

beforeEach(() => {
  clock = new ManualClock();
  store = new FaultyStore(clock);
  metadata = new DirectMetadata(clock);
  wal = new ObjectWal(store, "c");
  isCleaner = true;
  isCovered = true;
  fatal = [];
  trimmer = newTrimmer();
});

function newTrimmer(trimmed: WalStore = wal): WalTrimmer {
  const cover = async () => isCovered;
  const gate = new DeleteGuard({ store, clusterId: "c", clusterIdentity: "0".repeat(32), metadata, log: silentLog, cover });
  const onFatal = (error: unknown) => fatal.push(error);
  return new WalTrimmer({ clock, log: silentLog, metadata, wal: trimmed, guard: gate, isCleaner: () => isCleaner, onFatal });
}

async function write(registration: RegistrationName, ...numbers: number[]): Promise<void> {
  for (const number of numbers) await wal.create(registration, number, segmentBytes(number, "body", { registration }));
}

/** Commits the registration's WAL and ends it, as a graceful stop does. */
async function end(registration: RegistrationName, lastNumber: number): Promise<void> {
  const own = metadata.registration;
  metadata.registration = registration;
  if (lastNumber > 0)
    await metadata.propose({ type: "commit", wal: registration, from: 0, to: lastNumber, objects: [], closedStreams: [] }).outcome;
  const outcome = await metadata.propose({ type: "end", victim: registration, lastNumber, successor: null }).outcome;
  expect(outcome.applied).toBeTrue();
  metadata.registration = own;
}

test("a trim stores a marker first and deletes only the requested segments", async () => {
  metadata.register(FIRST);
  await write(FIRST, 1, 2, 3);
  trimmer.requestTrim(FIRST, 2);
  await trimmer.trimNow();
  expect(await store.keys("c/")).toEqual(["c/marker/0000000000000001", "c/wal/1/1/0000000000000003"]);
  expect(store.calls.findIndex((call) => call.startsWith("create c/marker"))).toBeLessThan(
    store.calls.findIndex((call) => call.startsWith("delete")),
  );
});

test("the loop retries a trim that is held back, fails or is rejected, and sends no requests once it is done", async () => {
  metadata.register(FIRST);
  await write(FIRST, 1, 2, 3);
  isCovered = false;
  trimmer.start();
  trimmer.requestTrim(FIRST, 3);
  await clock.advance(WAL_TRIM_INTERVAL_MS);
  expect(await wal.list(FIRST, 0)).toEqual([1, 2, 3]);
  isCovered = true;
  store.onList = () => {
    throw failure();
  };
  await clock.advance(WAL_TRIM_INTERVAL_MS);
  expect(trimmer.loopStats.lastError).toBe("the store is away");
  store.onList = () => {};
  store.refusal = (key) => (key.endsWith("2") ? "AccessDenied" : null);
  await clock.advance(WAL_TRIM_INTERVAL_MS);
  expect(await wal.list(FIRST, 0)).toEqual([2]);
  expect(trimmer.loopStats.lastError).toContain("AccessDenied");
  expect(trimmer.failedCount).toBe(1);
  store.refusal = () => null;
  await clock.advance(WAL_TRIM_INTERVAL_MS);
  expect(await wal.list(FIRST, 0)).toEqual([]);
  expect(trimmer.failedCount).toBe(0);
  store.takeCalls();
  await clock.advance(10 * WAL_TRIM_INTERVAL_MS);
  expect(store.takeCalls()).toEqual([]);
  expect(fatal).toEqual([]);
  await trimmer.stop();
});

test("no segment is deleted if the marker cannot be stored", async () => {
  metadata.register(FIRST);
  await write(FIRST, 1);
  store.onCreate = () => {
    throw failure();
  };
  trimmer.requestTrim(FIRST, 1);
  expect(await codeOf(() => trimmer.trimNow())).toBe("storage_failed");
  expect(store.calls.some((call) => call.startsWith("delete"))).toBeFalse();
  expect(trimmer.pendingCount).toBe(1);
});

test("no segment is deleted if a GC hold is set during the listing", async () => {
  metadata.register(FIRST);
  await write(FIRST, 1, 2);
  store.onList = async (prefix) => {
    if (!prefix.startsWith("c/wal/")) return;
    await metadata.propose({ type: "hold_removal", untilMs: clock.nowMs() + 60_000 }).outcome;
  };
  trimmer.requestTrim(FIRST, 2);
  expect(await codeOf(() => trimmer.trimNow())).toBe("storage_failed");
  expect(await wal.list(FIRST, 0)).toEqual([1, 2]);
  expect(trimmer.pendingCount).toBe(1);
  // No delete was sent, so none failed.
  expect(trimmer.failedCount).toBe(0);
});

test("a registration whose trim fails delays the others by only one round", async () => {
  metadata.register(FIRST);
  metadata.register(SECOND);
  await write(FIRST, 1);
  await write(SECOND, 1);
  store.onList = (prefix) => {
    if (prefix === "c/wal/1/1/") throw failure();
  };
  trimmer.requestTrim(FIRST, 1);
  trimmer.requestTrim(SECOND, 1);
  expect(await codeOf(() => trimmer.trimNow())).toBe("storage_failed");
  expect(await wal.list(SECOND, 0)).toEqual([1]);
  expect(await codeOf(() => trimmer.trimNow())).toBe("storage_failed");
  expect(await wal.list(SECOND, 0)).toEqual([]);
});

test("a higher trim that is requested during a trim is not lost", async () => {
  metadata.register(FIRST);
  await write(FIRST, 1, 2);
  trimmer.requestTrim(FIRST, 1);
  const held = Promise.withResolvers<void>();
  store.onDelete = () => held.promise;
  const round = trimmer.trimNow();
  await clock.advance(0);
  trimmer.requestTrim(FIRST, 2);
  held.resolve();
  await settled(round);
  expect(trimmer.pendingCount).toBe(1);
  await trimmer.trimNow();
  expect(await wal.list(FIRST, 0)).toEqual([]);
  expect(trimmer.pendingCount).toBe(0);
});

test("leftovers of ended registrations are deleted once no late write is possible, but tombstones and live segments stay", async () => {
  for (const name of [FIRST, OTHER]) metadata.register(name);
  await write(FIRST, 1, 2);
  await write(OTHER, 1, 3);
  await wal.create(OTHER, 2, tombstoneBytes(2, { registration: OTHER }));
  await write({ nodeId: 9, nodeEpoch: 9 }, 1);
  await end(OTHER, 1);
  await trimmer.trimNow();
  expect(store.calls.some((call) => call.startsWith("delete"))).toBeFalse();
  await clock.advance(LATE_WRITE_MS);
  await trimmer.trimNow();
  // Registration 9@9 is unknown, which is not a reason to delete its segment.
  expect((await store.keys("c/wal/")).map((key) => key.slice("c/wal/".length))).toEqual([
    "1/1/0000000000000001",
    "1/1/0000000000000002",
    "2/1/0000000000000002",
    "9/9/0000000000000001",
  ]);
  store.takeCalls();
  await trimmer.trimNow();
  // One more listing confirms that nothing reappeared. After that there are no requests.
  expect(store.takeCalls()).toEqual(["list"]);
  await trimmer.trimNow();
  expect(store.takeCalls()).toEqual([]);
});

test("leftovers on a local disk are deleted immediately, because there are no late writes", async () => {
  const directory = new MemoryDirectory();
  const openLocal = () => LocalDiskWal.open({ directory, random: new SeededRandom(1), firstFileBytes: 65_536, fileBytes: 65_536 });
  const before = await openLocal();
  metadata.register(FIRST);
  await before.begin(FIRST);
  await before.create(FIRST, 1, segmentBytes(1, "body", { registration: FIRST }));
  await before.close();
  await end(FIRST, 1);
  metadata.register(SECOND);
  const local = await openLocal();
  trimmer = newTrimmer(local);
  await trimmer.trimNow();
  expect([...directory.files.keys()]).toEqual([]);
  await local.close();
});

test("a node that is not the cleaner neither lists nor deletes other nodes' leftovers", async () => {
  metadata.register(OTHER);
  await write(OTHER, 1);
  await end(OTHER, 1);
  await clock.advance(LATE_WRITE_MS);
  isCleaner = false;
  store.takeCalls();
  await trimmer.trimNow();
  expect(store.takeCalls()).toEqual([]);
  isCleaner = true;
  await trimmer.trimNow();
  expect(await wal.list(OTHER, 0)).toEqual([]);
});

test("a failed listing does not mark a registration as clean", async () => {
  metadata.register(OTHER);
  await write(OTHER, 1);
  await end(OTHER, 1);
  await clock.advance(LATE_WRITE_MS);
  store.onList = () => {
    throw failure();
  };
  expect(await codeOf(() => trimmer.trimNow())).toBe("storage_failed");
  store.onList = () => {};
  await trimmer.trimNow();
  expect(await wal.list(OTHER, 0)).toEqual([]);
});

test("all segments of a registration are deleted after it ends", async () => {
  metadata.register(FIRST);
  await write(FIRST, 1, 2, 3);
  await end(FIRST, 3);
  trimmer.requestTrim(FIRST, ALL_NUMBERS);
  await trimmer.trimNow();
  expect(await store.keys("c/wal/")).toEqual([]);
});

test("a segment that a delayed create brings back after a clear is deleted once no such create can arrive", async () => {
  await write(FIRST, 1, 2, 3);
  expect(await settled(trimmer.clear(FIRST, 2))).toBeTrue();
  await write(FIRST, 1);
  await clock.advance(LATE_WRITE_MS);
  await settled(trimmer.trimNow());
  expect(await wal.list(FIRST, 0)).toEqual([3]);
});
