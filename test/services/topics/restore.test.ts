/** Restores a database whose mirror lacks the last change of a topic's layout. */
import { expect, test } from "bun:test";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import { restoreDatabase } from "../../../src/node/ops/restore/restore.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { FaultyStore, failure } from "../../support/faulty-store.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";

test("the empty children of a split that the mirror lacks are not reported as lost streams", async () => {
  const clock = new ManualClock();
  const store = new FaultyStore(clock);
  const deps = { clock, random: new SeededRandom(1), log: silentLog, store, wal: new ObjectWal(store, "c") };
  const openDatabase = async () => new MemorySqlStore(new MemoryDatabase(clock));
  const settings = coreSettings({ isMirrored: true });
  const core = await settled(NodeCore.open({ ...deps, sql: await openDatabase(), settings, incarnationLock: EXCLUSIVE_INCARNATION_LOCK }));
  await settled(core.start(NO_ADDRESSES));
  const shape = { minSegments: 1, maxSegments: 2 };
  await settled(core.topics.create({ name: "/orders", contentType: "text/plain", retention: undefined, shape }));
  await clock.advance(2000);
  store.onCreate = (key) => {
    if (key.includes("/mirror/")) throw failure();
  };
  await settled(core.topics.reshape("/orders", [0]));
  core.abandon();
  store.onCreate = () => {};

  const report = await settled(
    restoreDatabase({ ...deps, openDatabase, clusterId: "c", nodeId: 1, isForced: false, onProgress: () => {} }),
  );
  expect(report).toMatchObject({ streams: 1, lostStreams: [], lostStreamCount: 0 });
});
