/** When the dashboard says that a queue has no worker, and which changes of settings it asks about. */
import { expect, spyOn, test } from "bun:test";
import { join } from "node:path";

const load = (path: string) => import(join(import.meta.dir, "../../public/app", path));
const { lacksWorker } = await load("queue/workers.js");
const { consequencesOf } = await load("settings/consequences.js");

const NOW_MS = 1_000_000;
const RECENT_MS = NOW_MS - 25_000;

test.each([
  ["its worker has gone", {}, true],
  ["it is new, and has never had one", { lastReceiveAtMs: null, createdAtMs: RECENT_MS, coordinatedSinceMs: RECENT_MS }, true],
  ["none has come back after a restart", { lastReceiveAtMs: null, coordinatedSinceMs: 500_000 }, true],
  ["its node has just restarted", { lastReceiveAtMs: null, coordinatedSinceMs: RECENT_MS }, false],
  ["it has no ready job", { ready: 0 }, false],
  ["it is paused", { paused: true }, false],
  ["all its jobs wait for their key's pause", { runnable: 0, pausedKeyCount: 1 }, false],
  ["all its jobs wait for their key's rate", { runnable: 0, keyRateMax: 5 }, false],
  ["some of its jobs are within their key's rate", { runnable: 1, keyRateMax: 5 }, true],
  ["its worker is busy", { leased: 1 }, false],
  ["its worker is busy in another queue", { workerBusyUntilMs: NOW_MS + 1 }, false],
  ["its consumer is between two polls", { lastReceiveAtMs: RECENT_MS }, false],
])("whether a queue lacks a worker if %s", (_, facts, expected) => {
  expect(lacksWorker({ ready: 1, leased: 0, lastReceiveAtMs: 1, createdAtMs: 0, coordinatedSinceMs: 0, ...facts }, NOW_MS)).toBe(expected);
});

test.each([
  [{ retentionMs: null }, { retentionMs: 5 }, /removes 4 of its 10 records/],
  [{ retentionBytes: 9 }, { retentionBytes: 5 }, /removes 4 of its 10 records/],
  [{ retentionMs: 5 }, { retentionMs: 9 }, /^$/],
  [{ retentionMs: 5 }, { retentionMs: null }, /^$/],
  [{ compact: false }, { compact: true }, /Of its 10 records, compaction keeps only/],
  [{ compact: true, compactMinLagMs: 9 }, { compactMinLagMs: 0 }, /Of its 10 records, compaction keeps only/],
  [{ compact: true, compactRetention: "ignore", retentionMs: 5 }, { compact: false }, /removes 4 of its 10 records/],
  [{ partitions: 1 }, { partitions: 2 }, /keys move/],
  [{ protected: true }, { protected: false }, /protection/],
])("the consequences of changing %j to %j match %p", async (before, changes, expected) => {
  using _ = spyOn(globalThis, "fetch").mockImplementation(async () => Response.json({ records: 10, trimmedRecords: 4, isExact: true }));
  expect((await consequencesOf("/orders", before, { ...before, ...changes })).join(" ")).toMatch(expected);
});

test.each([
  [{ records: 10, trimmedRecords: 4, isExact: false }, "removes up to 4 records,"],
  [{ records: 10, trimmedRecords: 10, isExact: false }, "removes all its records,"],
  [{ records: 10, trimmedRecords: 4 }, "removes up to 4 records,"],
])("a retention claims no exact number if the node responds with %j", async (effect, expected) => {
  using _ = spyOn(globalThis, "fetch").mockImplementation(async () => Response.json(effect));
  expect((await consequencesOf("/orders", { retentionMs: null }, { retentionMs: 5 })).join(" ")).toContain(expected);
});
