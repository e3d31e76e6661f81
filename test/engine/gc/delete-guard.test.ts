import { beforeEach, expect, test } from "bun:test";
import { DeleteGuard, type DeleteGuardDeps } from "../../../src/engine/gc/delete-guard.ts";
import { encodeMarker, listMarkers, markerKey } from "../../../src/engine/gc/markers.ts";
import { codeOf } from "../../support/code-of.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { FaultyStore, failure, lostAnswer } from "../../support/faulty-store.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";
import { silentLog } from "../../support/silent-log.ts";

const IDENTITY = "0123456789abcdef0123456789abcdef";
let clock: ManualClock;
let store: FaultyStore;
let metadata: DirectMetadata;

beforeEach(() => {
  clock = new ManualClock();
  store = new FaultyStore(clock);
  metadata = new DirectMetadata(clock);
  metadata.register({ nodeId: 1, nodeEpoch: 1 });
});

function newGuard(options: Partial<DeleteGuardDeps> = {}): DeleteGuard {
  return new DeleteGuard({ store, clusterId: "c", clusterIdentity: IDENTITY, metadata, log: silentLog, ...options });
}

/** Applies `count` more rows to the command log. */
async function applyRows(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await metadata.propose({ type: "reserve_ids" }).outcome;
}

function rowIdOf(index: number): string {
  return String(index).padStart(32, "0");
}

test("allows a delete once a marker at the applied index is stored, and needs no request for a lower index", async () => {
  await applyRows(4);
  const guard = newGuard();
  expect(await guard.allow(2)).toBeTrue();
  expect(guard.markedIndex).toBe(5);
  const marker = { index: 5, rowId: rowIdOf(5), clusterIdentity: IDENTITY, clusterId: "c" };
  expect((await store.inner.read(markerKey("c", 5)))?.toHex()).toBe(encodeMarker(marker).toHex());
  store.takeCalls();
  expect(await guard.allow(5)).toBeTrue();
  expect(store.takeCalls()).toEqual([]);
});

test("a new marker replaces lower ones, including those of earlier incarnations, with three requests", async () => {
  await store.create(markerKey("c", 1), encodeMarker({ index: 1, rowId: rowIdOf(1), clusterIdentity: IDENTITY, clusterId: "c" }));
  await applyRows(1);
  const guard = newGuard();
  store.takeCalls();
  expect(await guard.allow(2)).toBeTrue();
  expect(store.takeCalls()).toEqual(["list", "read", "create", "delete"]);
  expect(await listMarkers(store, "c")).toEqual([2]);
  await applyRows(1);
  store.takeCalls();
  expect(await guard.allow(3)).toBeTrue();
  expect(store.takeCalls()).toEqual(["list", "create", "delete"]);
  expect(await listMarkers(store, "c")).toEqual([3]);
});

test("concurrent callers share one marker", async () => {
  await applyRows(9);
  const guard = newGuard();
  const results = Promise.all([1, 5, 10, 7].map((index) => guard.allow(index)));
  expect(await results).toEqual([true, true, true, true]);
  expect(store.takeCalls().filter((call) => call === "create").length).toBe(1);
});

test("a caller that needs a higher index than the marker in flight waits for another marker", async () => {
  const guard = newGuard();
  const held = Promise.withResolvers<void>();
  store.onCreate = () => held.promise;
  const first = guard.allow(1);
  await applyRows(1);
  const second = guard.allow(2);
  held.resolve();
  expect(await Promise.all([first, second])).toEqual([true, true]);
  expect(guard.markedIndex).toBe(2);
  expect(await listMarkers(store, "c")).toEqual([2]);
});

test("a failed marker write allows no delete, and the next caller tries again", async () => {
  const guard = newGuard();
  store.onCreate = () => {
    throw failure();
  };
  expect(await Promise.all([codeOf(() => guard.allow(1)), codeOf(() => guard.allow(1))])).toEqual(["storage_failed", "storage_failed"]);
  expect(guard.markedIndex).toBe(0);
  store.onCreate = () => {};
  expect(await guard.allow(1)).toBeTrue();
});

test("a marker whose response was lost counts only if it can be read back", async () => {
  const guard = newGuard();
  store.onDone = () => {
    store.onDone = () => {};
    throw lostAnswer();
  };
  expect(await guard.allow(1)).toBeTrue();
  await applyRows(1);
  store.onCreate = () => {
    throw lostAnswer();
  };
  expect(await codeOf(() => guard.allow(2))).toBe("storage_failed");
  expect(guard.markedIndex).toBe(1);
});

test("an existing marker counts if it is identical, and is corrupt if it belongs to another database", async () => {
  const marker = { index: 1, rowId: rowIdOf(1), clusterIdentity: IDENTITY, clusterId: "c" };
  await store.create(markerKey("c", 1), encodeMarker(marker));
  expect(await newGuard().allow(1)).toBeTrue();
  await applyRows(1);
  await store.create(markerKey("c", 2), encodeMarker({ ...marker, index: 2, rowId: rowIdOf(7) }));
  expect(await codeOf(() => newGuard().allow(2))).toBe("corrupt");
  await applyRows(1);
  await store.create(markerKey("c", 3), encodeMarker({ ...marker, index: 3, rowId: rowIdOf(3), clusterIdentity: "f".repeat(32) }));
  expect(await codeOf(() => newGuard().allow(3))).toBe("corrupt");
  await applyRows(1);
  await store.create(markerKey("c", 4), new Uint8Array(3));
  expect(await codeOf(() => newGuard().allow(4))).toBe("corrupt");
});

test("older markers that cannot be deleted do not block deletes, and are retried with the next marker", async () => {
  const guard = newGuard();
  await guard.allow(1);
  store.refusal = () => "AccessDenied";
  await applyRows(1);
  expect(await guard.allow(2)).toBeTrue();
  expect(await listMarkers(store, "c")).toEqual([1, 2]);
  store.refusal = () => null;
  store.onList = () => {
    throw failure();
  };
  await applyRows(1);
  expect(await codeOf(() => guard.allow(3))).toBe("storage_failed");
  store.onList = () => {};
  await applyRows(1);
  expect(await guard.allow(4)).toBeTrue();
  expect(await listMarkers(store, "c")).toEqual([4]);
});

test("a rejected delete of older markers is logged once with the store's code, and once on recovery", async () => {
  const { log, lines } = noted();
  const guard = newGuard({ log });
  await guard.allow(1);
  store.refusal = () => "AccessDenied";
  for (const index of [2, 3]) {
    await applyRows(1);
    await guard.allow(index);
  }
  expect(lines.map(({ text, fields }) => [text.slice(0, 35), fields.key, fields.code])).toEqual([
    ["warn: the store rejected the delete", markerKey("c", 1), "AccessDenied"],
  ]);
  store.refusal = () => null;
  for (const index of [4, 5]) {
    await applyRows(1);
    await guard.allow(index);
  }
  expect(lines.slice(1).map(({ text }) => text)).toEqual(["info: the store accepts deletes of markers again"]);
});

test("allows no delete until the log mirror reaches the index", async () => {
  const covered: number[] = [];
  let isCovered = false;
  const guard = newGuard({
    cover: async (index) => {
      covered.push(index);
      return isCovered;
    },
  });
  expect(await guard.allow(1)).toBeFalse();
  expect(store.takeCalls()).toEqual([]);
  isCovered = true;
  expect(await guard.allow(1)).toBeTrue();
  // The mirror is checked for both the delete and the marker.
  expect(covered).toEqual([1, 1, 1]);
  const failing = newGuard({
    cover: async () => {
      throw failure();
    },
  });
  expect(await codeOf(() => failing.allow(1))).toBe("storage_failed");
});

test("a closed guard allows no delete, even for callers that are already waiting", async () => {
  const guard = newGuard();
  const held = Promise.withResolvers<void>();
  store.onCreate = () => held.promise;
  const waiting = guard.allow(1);
  guard.close();
  held.resolve();
  expect(await settled(waiting)).toBeFalse();
  expect(await guard.allow(1)).toBeFalse();
});

test("allows no delete until a GC hold ends by the database's clock or is released", async () => {
  await metadata.propose({ type: "hold_removal", untilMs: metadata.databaseNowMs() + 1000 }).outcome;
  const guard = newGuard();
  expect(await guard.allow(1)).toBeFalse();
  expect(store.takeCalls()).toEqual([]);
  await clock.advance(1000);
  expect(await guard.allow(1)).toBeTrue();
  await metadata.propose({ type: "hold_removal", untilMs: metadata.databaseNowMs() + 1000 }).outcome;
  expect(await guard.allow(1)).toBeFalse();
  await metadata.propose({ type: "hold_removal", untilMs: null }).outcome;
  expect(await guard.allow(1)).toBeTrue();
});

test("stores no marker ahead of the mirror", async () => {
  await applyRows(4);
  const guard = newGuard({ cover: async (index) => index <= 2 });
  expect(await guard.allow(2)).toBeFalse();
  expect(await listMarkers(store, "c")).toEqual([]);
  const coveredGuard = newGuard({ cover: async (index) => index <= 5 });
  expect(await coveredGuard.allow(2)).toBeTrue();
  expect(await listMarkers(store, "c")).toEqual([5]);
});

test("a hold does not end while the database's clock jumps", async () => {
  await metadata.propose({ type: "hold_removal", untilMs: metadata.databaseNowMs() + 1000 }).outcome;
  await clock.advance(2000);
  metadata.isDatabaseClockSteady = false;
  const guard = newGuard();
  expect(await guard.allow(metadata.view.appliedIndex)).toBeFalse();
  metadata.isDatabaseClockSteady = true;
  expect(await guard.allow(metadata.view.appliedIndex)).toBeTrue();
});

test("a marker of missing commands is kept and blocks deletes, even after other commands reuse its index", async () => {
  const marker = { index: 4, rowId: rowIdOf(4), clusterIdentity: IDENTITY, clusterId: "c" };
  await store.create(markerKey("c", 4), encodeMarker(marker));
  const guard = newGuard();
  for (const call of [() => guard.allow(1), () => guard.assertNoLostCommands()]) expect(await codeOf(call)).toBe("corrupt");
  // The lost commands have been replaced by others.
  await applyRows(5);
  metadata.rowIdAt = async () => "f".repeat(32);
  expect(await codeOf(() => guard.allow(1))).toBe("corrupt");
  expect(await listMarkers(store, "c")).toEqual([4]);
  // This node can still record its own position.
  expect(await guard.mark()).toBeTrue();
  expect(await listMarkers(store, "c")).toEqual([4, 6]);
});

test("a corrupt marker that the log has reached is deleted like any other, but one above the log blocks deletes", async () => {
  await applyRows(4);
  await store.create(markerKey("c", 3), new Uint8Array(90));
  expect(await newGuard().allow(2)).toBeTrue();
  expect(await listMarkers(store, "c")).toEqual([5]);
  await store.create(markerKey("c", 9), new Uint8Array(90));
  await applyRows(1);
  expect(await codeOf(() => newGuard().allow(6))).toBe("corrupt");
  expect(await listMarkers(store, "c")).toEqual([5, 9]);
});

test("a marker from a node that is ahead is accepted after catching up", async () => {
  await store.create(markerKey("c", 4), encodeMarker({ index: 4, rowId: rowIdOf(4), clusterIdentity: IDENTITY, clusterId: "c" }));
  metadata.catchUp = () => applyRows(3);
  expect(await newGuard().allow(1)).toBeTrue();
  expect(await listMarkers(store, "c")).toEqual([4]);
});
