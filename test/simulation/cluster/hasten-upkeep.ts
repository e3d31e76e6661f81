/** Makes queues trim and thin more often. Under faults, few coordinators live long enough for more than one regular upkeep. */
import { sleep } from "../../../src/lib/clock.ts";
import { Driver } from "../../../src/services/queues/coordinator/driver.ts";
import { patchMethod } from "../variants/patch-method.ts";
import type { World } from "../world/world.ts";

const UPKEEP_AFTER_MS = 2000;

/** It has no effect once the faults have ended, so that the checks of progress see the real timing. Returns a function that undoes it. */
export function hastenUpkeep(world: World): () => void {
  const waiting = new WeakSet<Driver>();
  async function runUpkeep(this: Driver): Promise<void> {
    waiting.add(this);
    await sleep(this.context.clock, UPKEEP_AFTER_MS);
    waiting.delete(this);
    if (!this.context.ended.aborted) this.deps.upkeep.run();
  }
  return patchMethod(
    Driver.prototype,
    "react",
    (real) =>
      function (this: Driver) {
        real.call(this);
        if (world.faultsOn && !waiting.has(this)) world.spawn(runUpkeep.call(this));
      },
  );
}
