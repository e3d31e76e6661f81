/** Starts a node's core, without listeners, on in-memory stores. */

import { ObjectWal } from "../../src/engine/wal/stores/object.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../src/node/core/node-core.ts";
import { MemoryDatabase, MemorySqlStore } from "../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "./core-settings.ts";
import { CountingStore } from "./counting-store.ts";
import { type ManualClock, settled } from "./manual-clock.ts";
import { collectedLog } from "./node-logs.ts";
import { SeededRandom } from "./seeded-random.ts";

/** Cores that get the same backends see the same data. */
export function memoryBackends(clock: ManualClock) {
  const store = new CountingStore(clock);
  return { random: new SeededRandom(1), sql: new MemorySqlStore(new MemoryDatabase(clock)), store, wal: new ObjectWal(store, "c") };
}

export async function startMemoryCore(clock: ManualClock, deps = memoryBackends(clock)): Promise<NodeCore> {
  const core = await settled(
    NodeCore.open({ clock, log: collectedLog, settings: coreSettings(), incarnationLock: EXCLUSIVE_INCARNATION_LOCK, ...deps }),
  );
  await settled(core.start(NO_ADDRESSES));
  return core;
}
