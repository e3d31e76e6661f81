import { beforeEach, describe, expect, test } from "bun:test";
import { GC_RETRY_MS_MAX, GC_RETRY_MS_MIN, OBJECT_DELETE_KEYS_MAX } from "../../../src/domain/limits.ts";
import { GarbageCollector } from "../../../src/engine/gc/collector.ts";
import { DeleteGuard } from "../../../src/engine/gc/delete-guard.ts";
import { GC_DELAY_MS, LATE_WRITE_MS } from "../../../src/engine/gc/plan.ts";
import type { LogFields } from "../../../src/lib/telemetry/log.ts";
import { objectKey } from "../../../src/metadata/state/entries.ts";
import { codeOf } from "../../support/code-of.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { FaultyStore, failure, lostAnswer } from "../../support/faulty-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { checkInvariants } from "../../support/state-invariants.ts";

let clock: ManualClock;
let store: FaultyStore;
let metadata: DirectMetadata;
let collector: GarbageCollector;
let isAllowed: boolean;
let appliedByAll: () => Promise<number>;
let isCovered: boolean;
let logged: { readonly message: string; readonly fields: LogFields | undefined }[];

beforeEach(() => {
  clock = new ManualClock();
  store = new FaultyStore(clock);
  metadata = new DirectMetadata(clock);
  metadata.register({ nodeId: 1, nodeEpoch: 1 });
  isAllowed = true;
  isCovered = true;
  appliedByAll = async () => metadata.view.appliedIndex;
  logged = [];
  collector = newCollector();
});

function newCollector(): GarbageCollector {
  const cover = async () => isCovered;
  const record = (message: string, fields?: LogFields) => void logged.push({ message, fields });
  const log = { ...silentLog, warn: record, info: record };
  return new GarbageCollector({
    clusterId: "c",
    clock,
    random: new SeededRandom(3),
    log,
    store,
    metadata,
    guard: new DeleteGuard({ store, clusterId: "c", clusterIdentity: "0".repeat(32), metadata, log: silentLog, cover }),
    isAllowed: () => isAllowed,
    appliedByAll: () => appliedByAll(),
  });
}

/** Stores and destroys `count` objects and returns their keys. Also stores one prepared object and one unknown key. */
async function destroyObjects(count: number): Promise<readonly string[]> {
  const randoms = Array.from({ length: count + 1 }, (_, at) =>
    (metadata.view.appliedIndex * 1_000_000 + at).toString(16).padStart(16, "0"),
  );
  const prepared = await metadata.propose({ type: "prepare_objects", randoms, expiresAtMs: Number.MAX_SAFE_INTEGER }).outcome;
  const firstId = prepared.details.firstObjectId ?? 0;
  const keys = randoms.map((random, at) => objectKey("c", { random, objectId: firstId + at }));
  for (const key of keys) await store.inner.create(key, Uint8Array.of(1));
  await store.inner.create("c/data/ffffffffffffffff/999999", Uint8Array.of(1));
  const objectIds = keys.slice(1).map((_, at) => firstId + at);
  expect((await metadata.propose({ type: "destroy_objects", objectIds }).outcome).applied).toBeTrue();
  return keys.slice(0, count);
}

function listedCount(): number {
  return metadata.view.objectStats().destroyed;
}

/** Advances time and runs a round every ten seconds, as the loop does. An error ends only its round. */
async function rounds(ms: number): Promise<void> {
  for (let waited = 0; waited < ms; waited += 10_000) {
    await clock.advance(10_000);
    await collector.round().catch(() => undefined);
  }
}

function deletesOf(key: string): number {
  return store.calls.filter((call) => call.startsWith("delete c/data") && call.includes(key)).length;
}

describe("garbage collection", () => {
  test("deletes only destroyed objects: after a marker and a minute, and again when no late write is possible", async () => {
    const keys = await destroyObjects(3);
    await rounds(GC_DELAY_MS - 10_000);
    expect(store.takeCalls()).toEqual([]);
    await rounds(10_000);
    expect(store.takeCalls()).toEqual(["list", "create", "delete"]);
    for (const key of keys) expect(await store.size(key)).toBeNull();
    expect((await store.keys("c/data/")).length).toBe(2);
    expect(listedCount()).toBe(3);
    // Simulates a create that takes effect after its caller timed out.
    await store.inner.create(keys[0] ?? "", Uint8Array.of(1));
    store.takeCalls();
    await rounds(LATE_WRITE_MS - GC_DELAY_MS);
    expect(store.takeCalls()).toEqual(["delete"]);
    expect((await store.keys("c/data/")).length).toBe(2);
    expect(listedCount()).toBe(0);
    expect(collector.stats.removedCount).toBe(3);
    checkInvariants(metadata.view);
    await rounds(3_600_000);
    expect(store.takeCalls()).toEqual([]);
  });

  test("waits for every live node", async () => {
    let lagging = metadata.view.appliedIndex;
    appliedByAll = async () => lagging;
    await destroyObjects(1);
    await rounds(2 * LATE_WRITE_MS);
    expect(store.takeCalls()).toEqual([]);
    lagging = metadata.view.appliedIndex;
    await rounds(10_000);
    expect(listedCount()).toBe(0);
  });

  test("a rejected key stays listed, is counted and logged once, and is retried with backoff until it is deleted", async () => {
    const [first, second, third] = await destroyObjects(3);
    store.refusal = (key) => (key === second ? "AccessDenied" : null);
    await rounds(LATE_WRITE_MS);
    expect(listedCount()).toBe(1);
    for (const key of [first, third]) expect(await store.size(key ?? "")).toBeNull();
    const { refused, failureCount, lastRefusal, refusedSinceMs } = collector.stats;
    expect({ refused, code: lastRefusal?.code, key: lastRefusal?.key }).toEqual({ refused: 1, code: "AccessDenied", key: second });
    expect(refusedSinceMs).toBe(1_700_000_000_000 + GC_DELAY_MS);
    expect(failureCount).toBeGreaterThan(2);
    expect(logged.map(({ message, fields }) => [message, fields?.code, fields?.reason])).toEqual([
      ["failed to delete objects from the store; will retry", "AccessDenied", lastRefusal?.message],
    ]);
    store.calls.length = 0;
    await rounds(24 * 3_600_000);
    const requested = deletesOf(second ?? "");
    expect(requested).toBeGreaterThanOrEqual((24 * 3_600_000) / GC_RETRY_MS_MAX - 1);
    expect(requested).toBeLessThan((24 * 3_600_000) / (GC_RETRY_MS_MAX / 2) + 1);
    store.refusal = () => null;
    await rounds(GC_RETRY_MS_MAX + 10_000);
    expect(listedCount()).toBe(0);
    expect(collector.stats).toMatchObject({ refused: 0, lastRefusal: null, refusedSinceMs: null });
    expect(logged.map(({ message }) => message).slice(1)).toEqual(["the store accepts deletes again"]);
  });

  test("keeps all objects listed if every key is rejected, and logs again when the error code changes", async () => {
    await destroyObjects(4);
    store.refusal = () => "SlowDown";
    await rounds(LATE_WRITE_MS);
    store.refusal = () => "AccessDenied";
    await rounds(2 * GC_RETRY_MS_MAX);
    expect(listedCount()).toBe(4);
    expect(collector.stats.refused).toBe(4);
    const codes = logged.map(({ fields }) => fields?.code);
    expect([codes[0], codes.at(-1)]).toEqual(["SlowDown", "AccessDenied"]);
    expect(codes.length).toBeLessThan(4);
  });

  test("repeats a delete whose response was lost", async () => {
    const [key] = await destroyObjects(1);
    store.onDone = (call) => {
      if (call === "delete") throw lostAnswer();
    };
    await rounds(2 * LATE_WRITE_MS);
    expect(await store.size(key ?? "")).toBeNull();
    expect(listedCount()).toBe(1);
    expect(collector.stats.lastRefusal?.code).toBe("unknown_outcome");
    store.onDone = () => {};
    await rounds(GC_RETRY_MS_MAX + 10_000);
    expect(listedCount()).toBe(0);
  });

  test("matches results by key if the response is reordered or omits a key", async () => {
    const keys = await destroyObjects(3);
    await rounds(LATE_WRITE_MS - 10_000);
    const { delete: deleteKeys } = store;
    store.delete = async (requested) => (await deleteKeys.call(store, requested)).filter(({ key }) => key !== keys[1]).toReversed();
    await rounds(10_000);
    expect([...metadata.view.destroyedObjects()].map((entry) => objectKey("c", entry))).toEqual([keys[1] ?? ""]);
    expect(collector.stats.lastRefusal?.code).toBe("no_answer");
  });

  test("the first error from the heartbeats, the guard or the store ends a round, and no delete follows", async () => {
    await destroyObjects(OBJECT_DELETE_KEYS_MAX + 1);
    await clock.advance(LATE_WRITE_MS);
    appliedByAll = () => Promise.reject(failure());
    expect(await codeOf(() => collector.round())).toBe("storage_failed");
    appliedByAll = async () => metadata.view.appliedIndex;
    store.onCreate = () => {
      throw failure();
    };
    expect(await codeOf(() => collector.round())).toBe("storage_failed");
    expect(store.calls.some((call) => call.startsWith("delete"))).toBeFalse();
    store.onCreate = () => {};
    isCovered = false;
    await collector.round();
    expect(store.calls.some((call) => call.startsWith("delete"))).toBeFalse();
    isCovered = true;
    store.onDelete = (keys) => {
      if (keys[0]?.includes("/data/")) throw failure();
    };
    expect(await codeOf(() => collector.round())).toBe("storage_failed");
    expect(store.calls.filter((call) => call.startsWith("delete c/data")).length).toBe(1);
    expect(listedCount()).toBe(OBJECT_DELETE_KEYS_MAX + 1);
    store.onDelete = () => {};
    await rounds(2 * GC_RETRY_MS_MIN);
    expect(listedCount()).toBe(0);
  });

  test("deletes nothing without the lease, even if it is lost during a round", async () => {
    await destroyObjects(2);
    await clock.advance(LATE_WRITE_MS);
    isAllowed = false;
    await collector.round();
    expect(store.takeCalls()).toEqual([]);
    isAllowed = true;
    appliedByAll = async () => {
      isAllowed = false;
      return metadata.view.appliedIndex;
    };
    await collector.round();
    expect(store.takeCalls()).toEqual(["list", "create"]);
    isAllowed = true;
    appliedByAll = async () => metadata.view.appliedIndex;
    store.onDelete = () => {
      isAllowed = false;
    };
    await collector.round();
    // The store confirmed the deletes, but the next lease holder must repeat them and update the metadata.
    expect(listedCount()).toBe(2);
    isAllowed = true;
    store.onDelete = () => {};
    await newCollector().round();
    expect(listedCount()).toBe(0);
  });

  test("a node that lost the lease forgets its failures once another holder has removed the objects", async () => {
    await destroyObjects(2);
    store.onDelete = () => {
      throw lostAnswer();
    };
    await rounds(LATE_WRITE_MS);
    expect(collector.stats.refused).toBe(2);
    isAllowed = false;
    const objectIds = [...metadata.view.destroyedObjects()].map(({ objectId }) => objectId);
    await metadata.propose({ type: "remove_objects", objectIds }).outcome;
    await collector.round();
    expect(collector.stats).toMatchObject({ refused: 0, lastRefusal: null, refusedSinceMs: null });
  });

  test("objects that another lease holder removed concurrently do not block the others", async () => {
    await destroyObjects(3);
    await clock.advance(LATE_WRITE_MS);
    store.onDelete = async () => {
      store.onDelete = () => {};
      const [entry] = metadata.view.destroyedObjects();
      await metadata.propose({ type: "remove_objects", objectIds: [entry?.objectId ?? 0] }).outcome;
    };
    await collector.round();
    await rounds(10_000);
    expect(listedCount()).toBe(0);
  });
});
