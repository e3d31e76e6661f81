import { expect, test } from "bun:test";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import { NO_GAIN_CODEC } from "../../engine/objects/data-object-fixtures.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { ManualClock, quiet, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { record } from "../../support/test-node.ts";

const RECORD_BYTES = 1000;
const RECORDS = 100;
/** In simulated time. A destroyed object is deleted after a little more than a minute. */
const MINUTES_MAX = 15;

async function startNode() {
  const clock = new ManualClock();
  const store = new MemoryObjectStore(clock);
  const sql = new MemorySqlStore(new MemoryDatabase(clock));
  const deps = { clock, random: new SeededRandom(1), log: silentLog, sql, store, wal: new ObjectWal(store, "c"), codec: NO_GAIN_CODEC };
  const core = await settled(NodeCore.open({ ...deps, settings: coreSettings(), incarnationLock: EXCLUSIVE_INCARNATION_LOCK }));
  await settled(core.start(NO_ADDRESSES));
  const bytesStored = async () => {
    const { objects } = await store.list("c/data/", { after: null, limit: 1000 });
    return objects.reduce((bytes, { sizeBytes }) => bytes + sizeBytes, 0);
  };
  const pass = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      await clock.advance(1000);
      for (let turn = 0; turn < 10; turn++) await quiet();
    }
  };
  return { core, bytesStored, pass };
}

test("a deleted stream's data is deleted after its last fork is, without a merge or a lease change", async () => {
  const { core, bytesStored, pass } = await startNode();
  const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };
  const records = Array.from({ length: RECORDS }, () => record("x".repeat(RECORD_BYTES)));
  await settled(core.streams.create({ ...create, name: "/source", records }));
  await settled(core.engine.uploadNow());
  const fork = { sourceName: "/source", offset: RECORDS, subOffset: 0 };
  for (const name of ["/one", "/two"]) await settled(core.streams.create({ ...create, name, contentType: null, records: [], fork }));
  await settled(core.engine.uploadNow());
  await settled(core.streams.delete("/source"));
  // Let the initial scans of all objects finish.
  await pass(60);
  expect(core.maintenance.merging.stats.failureCount).toBe(0);
  await settled(core.streams.delete("/one"));
  await pass(180);
  expect(await bytesStored()).toBeGreaterThan(RECORDS * RECORD_BYTES);
  await settled(core.streams.delete("/two"));
  for (let minute = 0; minute < MINUTES_MAX && (await bytesStored()) > 0; minute++) await pass(60);
  expect(await bytesStored()).toBe(0);
  await settled(core.stop());
});

test("a stream deleted before its first upload uploads only the records that its fork reads", async () => {
  const { core, bytesStored } = await startNode();
  const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };
  const records = Array.from({ length: RECORDS }, () => record("x".repeat(RECORD_BYTES)));
  await settled(core.streams.create({ ...create, name: "/source", records }));
  const fork = { sourceName: "/source", offset: 1, subOffset: 0 };
  await settled(core.streams.create({ ...create, name: "/fork", contentType: null, records: [], fork }));
  await settled(core.streams.delete("/source"));
  await settled(core.engine.uploadNow());
  expect(await bytesStored()).toBeWithin(RECORD_BYTES, 2 * RECORD_BYTES);
  await settled(core.stop());
});
