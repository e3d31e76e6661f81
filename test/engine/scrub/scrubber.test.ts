/** Scrubs of a store that the tests corrupt, fail and change concurrently. */
import { beforeEach, describe, expect, test } from "bun:test";
import { ADMIN_ITEMS_MAX } from "../../../src/domain/limits.ts";
import type { DataObjectWriterOptions } from "../../../src/engine/objects/writer.ts";
import type { ScrubRequest, ScrubRun } from "../../../src/engine/scrub/report.ts";
import { SCRUB_ATTEMPTS_MAX, Scrubber, type ScrubberDeps, type ScrubGuard } from "../../../src/engine/scrub/scrubber.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { FaultyStore, failure } from "../../support/faulty-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { buildObjects, CLUSTER_ID, namedStream } from "../objects/data-object-fixtures.ts";

const SELF = { nodeId: 1, nodeEpoch: 10 };
const RANDOM = "0123456789abcdef";
const HOUR_MS = 3600_000;
const LIST_ONLY: ScrubRequest = { verifies: false, deletesOrphans: false, minAgeMs: HOUR_MS, by: "operator" };
const VERIFY: ScrubRequest = { ...LIST_ONLY, verifies: true };
const DELETE: ScrubRequest = { ...LIST_ONLY, deletesOrphans: true };

let clock: ManualClock;
let store: FaultyStore;
let metadata: DirectMetadata;
let scrubber: Scrubber;
let walStore: FaultyStore;
/** A scrubber with a separate WAL store. */
let scrubberOfTwo: Scrubber;
/** The indexes that were passed to the delete guard. */
let guardedIndexes: number[];
let isAllowed: () => boolean | Promise<boolean>;

beforeEach(() => {
  clock = new ManualClock();
  store = new FaultyStore(clock);
  metadata = new DirectMetadata(clock);
  metadata.register(SELF);
  guardedIndexes = [];
  isAllowed = () => true;
  const gate: ScrubGuard = {
    allow: async (index) => {
      guardedIndexes.push(index);
      return isAllowed();
    },
  };
  const deps: Omit<ScrubberDeps, "store" | "walStore"> = {
    clusterId: CLUSTER_ID,
    clock,
    random: new SeededRandom(1),
    log: silentLog,
    metadata,
    guard: gate,
    referencesOf: async function* () {},
  };
  scrubber = new Scrubber({ ...deps, store, walStore: null });
  walStore = new FaultyStore(clock);
  scrubberOfTwo = new Scrubber({ ...deps, store, walStore });
});

async function apply(command: Command): Promise<void> {
  expect(await metadata.propose(command).outcome).toMatchObject({ applied: true });
}

function keyOf(objectId: number): string {
  return `${CLUSTER_ID}/data/${RANDOM}/${objectId}`;
}

let walNumber = 0;
beforeEach(() => {
  walNumber = 0;
});

/** Prepares, stores and commits objects; returns their ids. */
async function makeLive(count: number, options: Partial<DataObjectWriterOptions> = {}): Promise<number[]> {
  const ids: number[] = [];
  for (let i = 0; i < count; i++) {
    const objectId = metadata.view.nextObjectId;
    await apply({ type: "prepare_objects", randoms: [RANDOM], expiresAtMs: clock.nowMs() + HOUR_MS });
    const [object] = buildObjects([namedStream(objectId, 0, 8, 50)], { blockBytesTarget: 200, ...options }, objectId);
    if (object === undefined) throw new Error("no object was built");
    await store.create(keyOf(objectId), object.bytes);
    await apply({ type: "commit", wal: SELF, from: walNumber, to: walNumber + 1, objects: [object.summary], closedStreams: [] });
    walNumber += 1;
    ids.push(objectId);
  }
  return ids;
}

/** Creates an object that was written after it was removed from the metadata. */
async function makeOrphan(): Promise<string> {
  const objectId = metadata.view.nextObjectId;
  await apply({ type: "prepare_objects", randoms: [RANDOM], expiresAtMs: clock.nowMs() });
  await apply({ type: "destroy_objects", objectIds: [objectId] });
  await apply({ type: "remove_objects", objectIds: [objectId] });
  await store.create(keyOf(objectId), new Uint8Array(7));
  return keyOf(objectId);
}

/** Runs a scrub, advancing the clock until it ends. */
async function scrub(request: ScrubRequest): Promise<ScrubRun> {
  const running = scrubber.start(request);
  if (running === null) throw new Error("another scrub is in progress");
  let isDone = false;
  void running.finally(() => {
    isDone = true;
  });
  for (let turns = 0; turns < 1000 && !isDone; turns++) await clock.advance(1000);
  return running;
}

/** Replaces the bytes that are stored under a key. */
async function replaceBytes(key: string, change: (bytes: Uint8Array) => Uint8Array): Promise<void> {
  const bytes = await store.inner.read(key);
  await store.inner.delete([key]);
  await store.inner.create(key, change(bytes ?? new Uint8Array()));
}

function flipMiddle(bytes: Uint8Array): Uint8Array {
  const at = bytes.length >> 1;
  bytes[at] = (bytes[at] ?? 0) ^ 1;
  return bytes;
}

test("a store that matches the metadata is reported as clean and is not modified", async () => {
  await makeLive(3);
  await apply({ type: "prepare_objects", randoms: [RANDOM], expiresAtMs: clock.nowMs() });
  await store.create(`${CLUSTER_ID}/marker/0000000000000004`, new Uint8Array(3));
  await store.create("another/data/0123456789abcdef/99", new Uint8Array(3));
  store.takeCalls();
  const { report, error, endedAtMs, progress } = await scrub(LIST_ONLY);
  expect([error, report.hasCorruption, report.orphans.count, report.unexplained.count]).toEqual([null, false, 0, 0]);
  expect([report.keyCount, report.liveCount, progress.phase]).toEqual([4, 3, "done"]);
  expect(endedAtMs).not.toBeNull();
  expect(store.takeCalls()).toEqual(["list"]);
  expect(scrubber.lastSuccessAtMs).toBe(endedAtMs);
});

test("reports a deleted live object as missing, and one of the wrong size with both sizes", async () => {
  const [gone = 0, short = 0] = await makeLive(3);
  await store.inner.delete([keyOf(gone)]);
  await replaceBytes(keyOf(short), (bytes) => bytes.subarray(0, -1));
  for (const request of [LIST_ONLY, VERIFY]) {
    const { report, error } = await scrub(request);
    expect(error).toBeNull();
    expect(report.missing.items.map(({ key }) => key)).toEqual([keyOf(gone)]);
    const [wrong] = report.wrongSize.items;
    expect([wrong?.key, (wrong?.expectedBytes ?? 0) - (wrong?.foundBytes ?? 0)]).toEqual([keyOf(short), 1]);
    expect([report.damaged.count, report.verifiedCount]).toEqual([0, request.verifies ? 1 : 0]);
  }
});

test("an object that exists but is omitted from the listing is not missing", async () => {
  const [objectId = 0] = await makeLive(2);
  const inner = store.inner.list.bind(store.inner);
  store.inner.list = async (...args) => {
    const page = await inner(...args);
    return { ...page, objects: page.objects.filter(({ key }) => key !== keyOf(objectId)) };
  };
  const { report } = await scrub(LIST_ONLY);
  expect([report.missing.count, report.hasCorruption]).toEqual([0, false]);
});

test("an object that is merged between the listing and the lookup is not missing", async () => {
  const [objectId = 0] = await makeLive(1);
  const inner = store.inner.size.bind(store.inner);
  await store.inner.delete([keyOf(objectId)]);
  store.inner.size = async (key) => {
    await apply({ type: "merge_objects", inputs: [objectId], outputs: [] });
    return inner(key);
  };
  expect((await scrub(LIST_ONLY)).report.missing.count).toBe(0);
});

test("an object that is prepared and stored during the listing is not an orphan, even if the view lags", async () => {
  const { view } = metadata;
  const objectId = view.nextObjectId;
  await store.create(keyOf(objectId), new Uint8Array(7));
  let isCaughtUp = false;
  metadata.catchUp = async () => {
    if (store.calls.at(-1)?.startsWith("list") && !isCaughtUp) {
      isCaughtUp = true;
      await apply({ type: "prepare_objects", randoms: [RANDOM], expiresAtMs: clock.nowMs() });
    }
  };
  const { report } = await scrub(DELETE);
  expect([isCaughtUp, report.orphans.count, report.unexplained.count, report.deletedCount]).toEqual([true, 0, 0, 0]);
});

describe("checksums", () => {
  test("every live object is read, and a corrupt one is reported", async () => {
    const [, bad = 0] = await makeLive(3);
    await replaceBytes(keyOf(bad), flipMiddle);
    expect((await scrub(LIST_ONLY)).report.hasCorruption).toBeFalse();
    const { report, error } = await scrub(VERIFY);
    expect([error, report.verifiedCount, report.damaged.count]).toEqual([null, 2, 1]);
    expect(report.damaged.items[0]).toEqual({ key: keyOf(bad), what: expect.stringContaining("bytes") });
  });

  test("bytes that were corrupted in transit are read again", async () => {
    await makeLive(1);
    const inner = store.inner.read.bind(store.inner);
    let reads = 0;
    store.inner.read = async (...args) => {
      const bytes = await inner(...args);
      reads += 1;
      return reads === 1 && bytes !== null ? flipMiddle(bytes) : bytes;
    };
    const { report } = await scrub(VERIFY);
    expect([report.damaged.count, report.verifiedCount]).toEqual([0, 1]);
  });

  test("an object that is merged and deleted before its turn is skipped, but one that disappears is missing", async () => {
    const [merged = 0, lost = 0] = await makeLive(2);
    store.onRead = async (key) => {
      await store.inner.delete([key]);
      if (key === keyOf(merged) && metadata.view.object(merged)?.state === "live") {
        await apply({ type: "merge_objects", inputs: [merged], outputs: [] });
      }
    };
    const { report } = await scrub(VERIFY);
    expect([report.missing.items.map(({ key }) => key), report.damaged.count, report.verifiedCount]).toEqual([[keyOf(lost)], 0, 0]);
  });

  test("progress reports the verified bytes and the total", async () => {
    const ids = await makeLive(2);
    const total = ids.reduce((sum, objectId) => sum + (metadata.view.object(objectId)?.summary?.sizeBytes ?? 0), 0);
    const seen = new Set<string>();
    store.onRead = () => {
      const { phase, done, total: of } = scrubber.run?.progress ?? {};
      seen.add(`${phase} ${done}/${of}`);
    };
    await scrub(VERIFY);
    expect([...seen]).toEqual([`verify 0/${total}`, `verify ${total / 2}/${total}`]);
  });
});

describe("orphans", () => {
  test("are reported but not deleted by default", async () => {
    await makeLive(1);
    const key = await makeOrphan();
    await clock.advance(HOUR_MS * 2);
    const { report } = await scrub(LIST_ONLY);
    expect(report.orphans.items).toEqual([{ key, sizeBytes: 7, modifiedMs: expect.any(Number), reason: "removed_object" }]);
    expect([report.orphanBytes, report.deletedCount, report.hasCorruption]).toEqual([7, 0, false]);
    expect(await store.keys()).toContain(key);
    expect(guardedIndexes).toEqual([]);
  });

  test("that are old enough are deleted after the guard allows the applied index", async () => {
    const [objectId = 0] = await makeLive(1);
    const old = await makeOrphan();
    await clock.advance(HOUR_MS);
    const young = await makeOrphan();
    const { report } = await scrub(DELETE);
    expect([report.deletedCount, report.deletedBytes, report.youngCount, report.deletionBlocker]).toEqual([1, 7, 1, null]);
    expect(await store.keys()).toEqual([keyOf(objectId), young]);
    expect(guardedIndexes).toEqual([metadata.view.appliedIndex]);
    expect(store.calls.filter((call) => call.startsWith("delete"))).toEqual([`delete ${old}`]);
  });

  test("include segments of an ended incarnation, but not tombstones or live segments", async () => {
    const name = (epoch: number, number: number) => `${CLUSTER_ID}/wal/1/${epoch}/${String(number).padStart(16, "0")}`;
    metadata.register({ nodeId: 1, nodeEpoch: 11 });
    for (const [epoch, bytes] of [
      [10, 500],
      [11, 500],
    ] as const)
      await store.create(name(epoch, 1), new Uint8Array(bytes));
    await store.create(name(10, 2), new Uint8Array(68));
    await clock.advance(HOUR_MS);
    expect((await scrub(DELETE)).report.deletedCount).toBe(0);
    await apply({ type: "end", victim: SELF, lastNumber: 0, successor: null });
    expect((await scrub(DELETE)).report.deletedCount).toBe(1);
    expect(await store.keys()).toEqual([name(10, 2), name(11, 1)]);
  });

  test("that the store fails to delete are reported with its error and not counted as deleted", async () => {
    const [denied, gone] = [await makeOrphan(), await makeOrphan()];
    await clock.advance(HOUR_MS);
    store.refusal = (key) => (key === denied ? "AccessDenied" : null);
    const { report } = await scrub(DELETE);
    expect([report.deletedCount, report.deletedBytes]).toEqual([1, 7]);
    expect(report.refused.items).toEqual([{ key: denied, code: "AccessDenied", message: `${denied} is refused` }]);
    expect(await store.keys()).not.toContain(gone);
  });

  test("are kept while GC is on hold", async () => {
    const key = await makeOrphan();
    await clock.advance(HOUR_MS);
    isAllowed = () => false;
    const { report } = await scrub(DELETE);
    expect([report.deletedCount, report.deletionBlocker]).toEqual([0, "removal_held"]);
    expect(await store.keys()).toEqual([key]);
  });

  test("are kept while an object is missing or corrupt", async () => {
    const [objectId = 0] = await makeLive(1);
    await makeOrphan();
    await clock.advance(HOUR_MS);
    await replaceBytes(keyOf(objectId), flipMiddle);
    const { report: corrupt } = await scrub({ ...DELETE, verifies: true });
    expect([corrupt.deletedCount, corrupt.deletionBlocker]).toEqual([0, "damage"]);
    await store.inner.delete([keyOf(objectId)]);
    const { report: missing } = await scrub(DELETE);
    expect([missing.deletedCount, missing.deletionBlocker]).toEqual([0, "damage"]);
    expect(guardedIndexes).toEqual([]);
  });

  test("are kept if the store has keys that the database should know", async () => {
    await makeOrphan();
    await store.create(keyOf(4711), new Uint8Array(1));
    await clock.advance(HOUR_MS);
    const { report } = await scrub(DELETE);
    expect([report.deletedCount, report.deletionBlocker]).toEqual([0, "unexplained_keys"]);
    expect(report.unexplained.items.map(({ key, reason }) => [key, reason])).toEqual([[keyOf(4711), "unknown_object"]]);
  });

  test("are deleted despite a key of an unknown kind, which is kept", async () => {
    await makeOrphan();
    await store.create(`${CLUSTER_ID}/topics/1`, new Uint8Array(1));
    await clock.advance(HOUR_MS);
    const { report } = await scrub(DELETE);
    expect([report.deletedCount, report.unexplained.count]).toEqual([1, 1]);
    expect(await store.keys()).toEqual([`${CLUSTER_ID}/topics/1`]);
  });

  test("are all counted, but only the first are listed", async () => {
    for (let i = 0; i < ADMIN_ITEMS_MAX + 5; i++) await makeOrphan();
    const { report } = await scrub(LIST_ONLY);
    expect([report.orphans.count, report.orphans.items.length]).toEqual([ADMIN_ITEMS_MAX + 5, ADMIN_ITEMS_MAX]);
  });
});

describe("an error ends the run before anything is deleted", () => {
  const down = new PicoError("unavailable", "the database is not responding");

  /** Runs a deleting scrub with a fault injected, and returns the run and the number of delete requests. */
  async function scrubWith(fault: () => void): Promise<{ run: ScrubRun; deletes: number }> {
    for (let i = 0; i < 3; i++) await makeOrphan();
    await clock.advance(HOUR_MS);
    fault();
    store.calls.length = 0;
    const run = await scrub(DELETE);
    return { run, deletes: store.calls.filter((call) => call.startsWith("delete")).length };
  }

  test("in any page of the listing", async () => {
    for (const page of [1, 2, 3]) {
      let pages = 0;
      const { list } = store.inner;
      store.inner.list = (prefix, options) => list.call(store.inner, prefix, { ...options, limit: 2 });
      const { run, deletes } = await scrubWith(() => {
        store.onList = () => {
          pages += 1;
          if (pages >= page) throw failure();
        };
      });
      expect([page, run.error, deletes, pages]).toEqual([page, "the store is away", 0, page + SCRUB_ATTEMPTS_MAX - 1]);
      expect(scrubber.lastSuccessAtMs).toBeNull();
      store.onList = () => {};
      store.inner.list = list;
    }
  });

  test("in any metadata catch-up", async () => {
    for (const call of [1, 2, 3]) {
      let calls = 0;
      const { run, deletes } = await scrubWith(() => {
        metadata.catchUp = async () => {
          calls += 1;
          if (calls >= call) throw down;
        };
      });
      expect([call, run.error, deletes]).toEqual([call, "the database is not responding", 0]);
    }
  });

  test("in the delete guard", async () => {
    const { run, deletes } = await scrubWith(() => {
      isAllowed = () => Promise.reject(failure());
    });
    expect([run.error, deletes]).toEqual(["the store is away", 0]);
  });

  test("in the delete itself, which is then not counted", async () => {
    const { run } = await scrubWith(() => {
      store.onDone = (call) => {
        if (call === "delete") throw new PicoError("unknown_outcome", "the response was lost");
      };
    });
    expect([run.error, run.report.deletedCount]).toEqual(["the response was lost", 0]);
  });
});

test("a failed listing is retried", async () => {
  await makeLive(1);
  let failures = 2;
  store.onList = () => {
    if (failures-- > 0) throw failure();
  };
  expect(await scrub(LIST_ONLY)).toMatchObject({ error: null });
});

test("only one scrub runs at a time, and a stop ends it before its next call", async () => {
  await makeLive(4);
  const running = scrubber.start(VERIFY);
  expect(scrubber.start(LIST_ONLY)).toBeNull();
  await clock.advance(0);
  await scrubber.stop();
  expect(await running).toMatchObject({ error: "the node is stopping" });
  expect(scrubber.start(LIST_ONLY)).toBeNull();
});

test("an orphan is classified again after a catch-up, right before it is deleted", async () => {
  const key = await makeOrphan();
  await clock.advance(HOUR_MS);
  let calls = 0;
  metadata.catchUp = async () => {
    calls += 1;
    if (calls < 3) return;
    // No command reuses an id, so edit the view directly. Only a second classification can notice the change.
    const { appliedIndex, nextObjectId } = metadata.view;
    const entry = { objectId: nextObjectId - 1, random: RANDOM, state: "prepared", preparedBy: SELF, preparedUntilMs: 0 } as const;
    metadata.view.putObject({ ...entry, summary: null, liveIndex: null, destroyedIndex: null, destroyedAtMs: null });
    expect(metadata.view.appliedIndex).toBe(appliedIndex);
  };
  const { report } = await scrub(DELETE);
  expect([calls, report.orphans.count, report.deletedCount]).toEqual([3, 1, 0]);
  expect(await store.keys()).toEqual([key]);
});

describe("a separate WAL store", () => {
  const ENDED = { nodeId: 2, nodeEpoch: 1 };
  const segmentKey = (nodeId: number, nodeEpoch: number, number: number) =>
    `${CLUSTER_ID}/wal/${nodeId}/${nodeEpoch}/${String(number).padStart(16, "0")}`;

  beforeEach(async () => {
    metadata.register(ENDED);
    await apply({ type: "end", victim: ENDED, lastNumber: 0, successor: null });
    metadata.registration = SELF;
    await walStore.create(segmentKey(2, 1, 1), new Uint8Array(500));
    await walStore.create(segmentKey(1, 10, 1), new Uint8Array(500));
  });

  const runOfTwo = async (request: ScrubRequest): Promise<ScrubRun> => {
    const running = scrubberOfTwo.start(request);
    if (running === null) throw new Error("a scrub is in progress");
    await clock.advance(0);
    return running;
  };

  test("is scrubbed too: segments of an ended incarnation are orphans and are deleted on request", async () => {
    await makeLive(1);
    const { report } = await runOfTwo(LIST_ONLY);
    expect(report.orphans.items.map(({ key, reason }) => [key, reason])).toEqual([[segmentKey(2, 1, 1), "ended_wal"]]);
    expect(report.keyCount).toBe(3);
    await clock.advance(2 * HOUR_MS);
    const { report: deleted } = await runOfTwo(DELETE);
    expect(deleted.deletedCount).toBe(1);
    expect(await walStore.keys("")).toEqual([segmentKey(1, 10, 1)]);
    expect(guardedIndexes.length).toBe(1);
  });

  test("with a segment of an unknown incarnation prevents deletes in both stores", async () => {
    await walStore.create(segmentKey(9, 9, 1), new Uint8Array(500));
    await clock.advance(2 * HOUR_MS);
    const { report } = await runOfTwo(DELETE);
    expect(report.unexplained.items.map(({ reason }) => reason)).toEqual(["unknown_registration"]);
    expect(report.deletionBlocker).toBe("unexplained_keys");
    expect((await walStore.keys("")).length).toBe(3);
  });

  test("does not count for data objects: one that is only there is missing", async () => {
    const [objectId = 0] = await makeLive(1);
    const bytes = await store.read(keyOf(objectId));
    await store.delete([keyOf(objectId)]);
    await walStore.create(keyOf(objectId), bytes ?? new Uint8Array(1));
    const { report } = await runOfTwo(LIST_ONLY);
    expect(report.missing.items.map(({ key }) => key)).toEqual([keyOf(objectId)]);
  });

  test("that cannot be listed fails the scrub, and nothing is deleted", async () => {
    walStore.onList = () => {
      throw new PicoError("storage_full", "no permission to list");
    };
    const { error, report } = await runOfTwo(DELETE);
    expect([error, report.deletedCount]).toEqual(["no permission to list", 0]);
  });
});
