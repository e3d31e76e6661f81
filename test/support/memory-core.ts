/** Starts a node's core, without listeners, on in-memory stores. */
import { EXCLUSIVE_INCARNATION_LOCK } from "../../src/backends/incarnation-lock.ts";
import { NodeCore } from "../../src/core/node-core.ts";
import { ObjectWal } from "../../src/engine/wal/stores/object.ts";
import { MemoryDatabase, MemorySqlStore } from "../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "./core-settings.ts";
import { CountingStore } from "./counting-store.ts";
import { type ManualClock, settled } from "./manual-clock.ts";
import { SeededRandom } from "./seeded-random.ts";
import { silentLog } from "./silent-log.ts";

export async function startMemoryCore(clock: ManualClock): Promise<NodeCore> {
  const store = new CountingStore(clock);
  const core = await settled(
    NodeCore.open({
      clock,
      random: new SeededRandom(1),
      log: silentLog,
      sql: new MemorySqlStore(new MemoryDatabase(clock)),
      store,
      wal: new ObjectWal(store, "c"),
      settings: coreSettings(),
      incarnationLock: EXCLUSIVE_INCARNATION_LOCK,
    }),
  );
  await settled(core.start(NO_ADDRESSES));
  return core;
}
