/** Sets, lengthens and removes the retention of streams. Some changes follow each other closely, to race with a trim. */
import type { Retention, RetentionChange } from "../../../src/metadata/commands/retention.ts";
import { ClientActor } from "../clients/stage.ts";
import type { Prng } from "../world/prng.ts";

/** A new limit is acted on within about this time. */
const RACE_MS_MAX = 1500;

export function drawRetention(prng: Prng): Retention {
  const ms = Math.round(prng.magnitude(200, 30_000));
  const bytes = Math.round(prng.magnitude(50, 20_000));
  return prng.pick([
    { ms, bytes: null },
    { ms: null, bytes },
    { ms, bytes },
  ]);
}

export class Retainer extends ClientActor {
  protected async act(): Promise<void> {
    const { prng, stage } = this;
    const { name, retention } = this.pickPlan();
    if (retention === undefined) return;
    await stage.requests.setRetention(name, this.#drawChange());
    if (prng.chance(0.5)) return;
    await this.sleep(prng.below(RACE_MS_MAX));
    await stage.requests.setRetention(name, prng.chance(0.5) ? { ms: null, bytes: null } : this.#drawChange());
  }

  #drawChange(): RetentionChange {
    const { ms, bytes } = drawRetention(this.prng);
    return this.prng.pick<RetentionChange>([{ ms }, { bytes }, { ms, bytes }]);
  }
}
