/** Collecting metrics must not scan the node's streams, or call its object store or database. */
import { expect, spyOn, test } from "bun:test";
import { ObjectWal } from "../../../../src/engine/wal/stores/object.ts";
import { MetricsCollector } from "../../../../src/node/admin/metrics/collector.ts";
import { RecentErrorLogger } from "../../../../src/node/admin/metrics/recent-errors.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../../src/node/core/node-core.ts";
import { MemoryDatabase, MemorySqlStore } from "../../../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "../../../support/core-settings.ts";
import { CountingStore } from "../../../support/counting-store.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { record } from "../../../support/test-node.ts";

const SETTINGS = coreSettings();
const STREAMS = 10_000;
const POLLERS = 20;

async function startWatched() {
  const clock = new ManualClock();
  const store = new CountingStore(clock);
  const sql = new MemorySqlStore(new MemoryDatabase(clock));
  const log = new RecentErrorLogger(silentLog, clock);
  const wal = new ObjectWal(store, "c");
  const core = await settled(
    NodeCore.open({
      clock,
      random: new SeededRandom(1),
      log,
      sql,
      store,
      wal,
      settings: SETTINGS,
      incarnationLock: EXCLUSIVE_INCARNATION_LOCK,
    }),
  );
  await settled(core.start(NO_ADDRESSES));
  const watch = new MetricsCollector({ clock, log, core: () => core, storeStats: () => null, isReady: () => core.isReady });
  watch.start();
  return { clock, store, sql, core, watch };
}

test("20 concurrent scrapes of 10,000 streams scan no streams and call neither the store nor the database", async () => {
  const { clock, store, sql, core, watch } = await startWatched();
  await clock.advance(4000);
  const before = await watch.metrics();
  const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };
  for (let from = 0; from < STREAMS; from += 500) {
    const names = Array.from({ length: 500 }, (_, at) => `/stream/${from + at}`);
    await settled(Promise.all(names.map((name) => core.streams.create({ ...create, name, records: [record("x")] }))));
  }
  const { view } = core.metadata;
  const walks = [
    spyOn(view, "streams"),
    spyOn(view, "objects"),
    spyOn(view, "listStreams"),
    spyOn(view, "registrations"),
    spyOn(core.engine.cache, "pendingSegments"),
  ];
  const backendCalls = () => [sql.calls.length, store.creates, store.lists, store.reads.size, store.deletes];
  const stats = spyOn(watch, "stats");
  const backendCallsBefore = backendCalls();
  const turns = spyOn(clock, "soon");
  const responses = await Promise.all(
    Array.from({ length: POLLERS }, async () => ({ text: await watch.metrics(), activity: watch.activity(null) })),
  );
  expect(walks.map(({ mock }) => mock.calls.length)).toEqual(walks.map(() => 0));
  expect(backendCalls()).toEqual(backendCallsBefore);
  // Concurrent requests share one scrape.
  expect(stats.mock.calls.length).toBe(POLLERS + 1);
  // Rendering yields by time, and none passes on this clock.
  expect(turns.mock.calls.length).toBe(0);
  for (const { text, activity } of responses) {
    expect(text).toContain(`\npico_streams ${STREAMS}\n`);
    expect(text.split("\n").length).toBe(before.split("\n").length);
    expect(activity.streams.count).toBe(STREAMS);
    expect(activity.samples.length).toBe(2);
  }
  watch.stop();
  core.abandon();
}, 180_000);

test("topics and segments are counted without a scan, through splits, merges and a delete", async () => {
  const { core, watch } = await startWatched();
  const { topics } = core.metadata.view;
  const scrape = async () => {
    const walks = [spyOn(topics, "all"), spyOn(topics, "segmentsOf"), spyOn(topics, "activeOf")];
    const text = await watch.metrics();
    expect(walks.flatMap(({ mock }) => mock.calls)).toEqual([]);
    for (const walk of walks) walk.mockRestore();
    return text.split("\n").filter((line) => line.startsWith("pico_topic"));
  };
  const create = { contentType: "text/plain", retention: undefined };
  await settled(core.topics.create({ ...create, name: "/fixed", shape: { partitions: 5 } }));
  await settled(core.topics.create({ ...create, name: "/elastic", shape: { minSegments: 1, maxSegments: 4 } }));
  for (const segmentIds of [[0], [1], [3, 4]]) await settled(core.topics.reshape("/elastic", segmentIds));
  expect(await scrape()).toEqual([
    "pico_topics 2",
    'pico_topic_segments{state="active"} 7',
    'pico_topic_segments{state="sealed"} 4',
    "pico_topic_hot_keys 0",
    "pico_topic_splits_total 2",
    "pico_topic_merges_total 1",
    "pico_topic_skipped_reshapes_total 0",
  ]);
  await settled(core.topics.delete("/elastic"));
  expect((await scrape()).slice(0, 3)).toEqual([
    "pico_topics 1",
    'pico_topic_segments{state="active"} 5',
    'pico_topic_segments{state="sealed"} 0',
  ]);
  watch.stop();
  core.abandon();
});

test("sampling adds no database or store calls", async () => {
  const watched = await startWatched();
  const alone = await startWatched();
  alone.watch.stop();
  for (const { clock } of [watched, alone]) await clock.advance(60_000);
  expect(watched.watch.activity(null).samples.length).toBe(30);
  expect(watched.sql.calls).toEqual(alone.sql.calls);
  expect(watched.store.creates).toBe(alone.store.creates);
  for (const { core, watch } of [watched, alone]) {
    watch.stop();
    core.abandon();
  }
});
