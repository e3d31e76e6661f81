/** Starts a node's core, without listeners, on in-memory stores. */

import { ObjectWal } from "../../src/engine/wal/stores/object.ts";
import { COMMAND_VERSION } from "../../src/metadata/commands/features.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../src/node/core/node-core.ts";
import { LOSS_WAIT_MS } from "../../src/services/coordination/history-break.ts";
import { MemoryDatabase, MemorySqlStore } from "../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "./core-settings.ts";
import { CountingStore } from "./counting-store.ts";
import { type ManualClock, settled } from "./manual-clock.ts";
import { collectedLog } from "./node-logs.ts";
import { registerAsVersion } from "./older-version.ts";
import { SeededRandom } from "./seeded-random.ts";

/** Cores that get the same backends see the same data. */
export function memoryBackends(clock: ManualClock) {
  const store = new CountingStore(clock);
  return { random: new SeededRandom(1), sql: new MemorySqlStore(new MemoryDatabase(clock)), store, wal: new ObjectWal(store, "c") };
}

export async function startMemoryCore(
  clock: ManualClock,
  deps = memoryBackends(clock),
  commandVersion = COMMAND_VERSION,
): Promise<NodeCore> {
  const core = await settled(
    NodeCore.open({ clock, log: collectedLog, settings: coreSettings(), incarnationLock: EXCLUSIVE_INCARNATION_LOCK, ...deps }),
  );
  if (commandVersion < COMMAND_VERSION) registerAsVersion(core.metadata, commandVersion);
  await startCore(clock, core);
  return core;
}

/** No time passes, unless the node waits for its readers after an accepted loss. */
export async function startCore(clock: ManualClock, core: NodeCore, addresses = NO_ADDRESSES): Promise<void> {
  const starting = core.start(addresses);
  await settled(starting).catch(async (error) => {
    if (!core.waitingFor.includes("accepted loss")) throw error;
    await clock.advance(LOSS_WAIT_MS);
    await settled(starting);
  });
}
