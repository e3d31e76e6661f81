/** Which dependency a node blames for an outage. */
import { expect, test } from "bun:test";
import { StoreMetrics } from "../../../../src/io/storage/metered-object-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import type { LoopStats } from "../../../../src/lib/telemetry/loop-stats.ts";
import { findOutage, type OutageReadings } from "../../../../src/node/admin/metrics/outage.ts";

const NOW_MS = 100_000;
const FAILED = { lastFailureMs: NOW_MS, lastError: "connection refused" };
const WAL_FAILURE = { location: "postgres://db/picomq", error: "connection refused" };
const HEALTHY: OutageReadings = { disks: [], loops: [loop("heartbeat")], walFailure: undefined, store: null };

function loop(name: string, changes: Partial<LoopStats> = {}): LoopStats {
  return { name, intervalMs: 1000, lastSuccessMs: NOW_MS - 500, lastFailureMs: null, lastError: null, failures: 0, ...changes };
}

test.each([
  ["all is well", {}, undefined],
  ["a loop that uses several dependencies fails", { loops: [loop("merge", FAILED)] }, undefined],
  ["the heartbeat has recovered", { loops: [loop("heartbeat", { ...FAILED, lastFailureMs: 1 })] }, undefined],
  ["the heartbeat fails", { loops: [loop("heartbeat", FAILED)] }, "database"],
  ["a read of the command log hangs", { loops: [loop("log_tailer", { lastSuccessMs: NOW_MS - 10_000 })] }, "database"],
  ["only the WAL fails", { walFailure: WAL_FAILURE }, "wal"],
  ["the WAL fails with the database", { walFailure: WAL_FAILURE, loops: [loop("heartbeat", FAILED)] }, "database"],
] as const)("the dependency that is named if %s", (_, readings, expected) => {
  expect(findOutage({ ...HEALTHY, ...readings }, NOW_MS)?.dependency).toBe(expected);
});

test("a store is named until a write to that store succeeds, or its failure is old", async () => {
  const metrics = new StoreMetrics(systemClock);
  const outageAfter = (ms: number) => findOutage({ ...HEALTHY, loops: [], store: metrics.stats }, systemClock.monotonicMs() + ms);
  await expect(metrics.timed("create", Promise.reject(new Error("SlowDown")), "s3://data")).rejects.toThrow("SlowDown");
  await metrics.timed("create", Promise.resolve(), "s3://wal");
  expect([outageAfter(0), outageAfter(30_000)]).toEqual([{ dependency: "object_store", location: "s3://data", error: "SlowDown" }, null]);
  await metrics.timed("create", Promise.resolve(), "s3://data");
  expect(outageAfter(0)).toBeNull();
});
