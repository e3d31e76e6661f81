/** Makes some appends of finished jobs slow. An ending otherwise waits so briefly that it seldom meets a trim, a snapshot or a crash. */
import { sleep } from "../../../src/lib/clock.ts";
import { FinishedAppender } from "../../../src/services/queues/finished/appender.ts";
import { patchMethod } from "../variants/patch-method.ts";
import type { World } from "../world/world.ts";

/** Returns a function that undoes it. */
export function delayEndings(world: World): () => void {
  const prng = world.prng.branch("delays of endings");
  return patchMethod(
    FinishedAppender.prototype,
    "append",
    (append) =>
      async function (this: FinishedAppender, batch, producer) {
        if (world.faultsOn && prng.chance(0.3)) await sleep(this.context.clock, prng.between(500, 8000));
        return append.call(this, batch, producer);
      },
  );
}
