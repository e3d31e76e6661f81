import { expect, test } from "bun:test";
import { STORE_QUIET_PERIOD_MS } from "../../../src/domain/limits.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { MeteredObjectStore, StoreMetrics } from "../../../src/io/storage/metered-object-store.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { codeOf } from "../../support/code-of.ts";
import { FaultyStore, failure } from "../../support/faulty-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";
import { silentLog } from "../../support/silent-log.ts";
import { describeObjectStore } from "./object-store-contract.ts";

describeObjectStore("metered", async () => {
  const store = new MeteredObjectStore(new MemoryObjectStore(systemClock), new StoreMetrics(systemClock), silentLog);
  return { store, twin: store, dispose: () => store.close() };
});

test("metrics calls, bytes, failures and rejected deletes", async () => {
  const faulty = new FaultyStore();
  const metrics = new StoreMetrics(systemClock);
  const store = new MeteredObjectStore(faulty, metrics, silentLog);
  await store.create("c/a", new Uint8Array(10));
  await store.create("c/a", new Uint8Array(10));
  await store.read("c/a");
  await store.read("c/a", { start: 2, end: 5 });
  await store.read("c/absent");
  await store.size("c/a");
  await store.list("c/", { after: null, limit: 10 });
  faulty.onCreate = () => {
    throw new PicoError("storage_failed", "no");
  };
  expect(await codeOf(() => store.create("c/b", new Uint8Array(10)))).toBe("storage_failed");
  faulty.refusal = () => "AccessDenied";
  await store.delete(["c/a"]);

  const { create, read, size, list, delete: deletes } = metrics.stats;
  expect([create.durations.count, create.failureCount, create.bytes]).toEqual([3, 1, 10]);
  expect([read.durations.count, read.failureCount, read.bytes]).toEqual([3, 0, 13]);
  expect([size.durations.count, list.durations.count]).toEqual([1, 1]);
  expect([deletes.durations.count, deletes.failureCount]).toEqual([1, 1]);
});

test("logs one line when a read outage starts, and one after failures have stopped", async () => {
  const clock = new ManualClock();
  const faulty = new FaultyStore(clock);
  const { log, lines } = noted();
  const store = new MeteredObjectStore(faulty, new StoreMetrics(clock), log);
  await store.create("c/a", new Uint8Array(10));
  const fail = () => {
    throw failure();
  };
  faulty.onRead = fail;
  faulty.onList = fail;
  for (let i = 0; i < 3; i++) expect(await codeOf(() => store.read("c/a"))).toBe("storage_failed");
  expect(await codeOf(() => store.list("c/", { after: null, limit: 10 }))).toBe("storage_failed");
  const startLine = "warn: object store reads are failing; only data in memory can be served until they recover: the store is away";
  expect(lines.map(({ text }) => text)).toEqual([startLine]);
  expect(lines[0]?.fields.store).toBe("faulty:");

  // Only some calls succeed, so the outage continues.
  faulty.onRead = () => {};
  for (let i = 0; i < 5; i++) {
    await store.read("c/a");
    await clock.advance(STORE_QUIET_PERIOD_MS - 1);
    expect(await codeOf(() => store.list("c/", { after: null, limit: 10 }))).toBe("storage_failed");
  }
  // A read that was in flight during a failure does not show recovery.
  const { promise: held, resolve: release } = Promise.withResolvers<void>();
  faulty.onRead = () => held;
  const slow = store.read("c/a");
  expect(await codeOf(() => store.list("c/", { after: null, limit: 10 }))).toBe("storage_failed");
  release();
  await slow;
  await clock.advance(STORE_QUIET_PERIOD_MS);
  expect(lines).toHaveLength(1);

  faulty.onList = () => {};
  await store.read("c/a");
  await clock.advance(STORE_QUIET_PERIOD_MS);
  expect(lines.slice(1)).toEqual([{ text: "info: object store reads recovered", fields: { store: "faulty:", failures: 10 } }]);
  faulty.onRead = fail;
  expect(await codeOf(() => store.read("c/a"))).toBe("storage_failed");
  expect(lines.slice(2).map(({ text }) => text)).toEqual([startLine]);

  // Closing the store cancels the timer.
  faulty.onRead = () => {};
  await store.read("c/a");
  await store.close();
  expect(clock.timerCount).toBe(0);
});
