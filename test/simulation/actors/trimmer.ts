/** Trims streams to a known offset, to the tail, beyond the tail, and below the current trim point. */
import { ClientActor } from "../clients/stage.ts";

export class Trimmer extends ClientActor {
  protected async act(): Promise<void> {
    const { prng, stage } = this;
    const { name } = this.pickPlan();
    const tail = stage.model.knownTail(name);
    const offset = prng.chance(0.15) ? tail + prng.below(50) : prng.between(0, tail);
    await stage.requests.trim(name, offset);
    if (prng.chance(0.5)) await stage.requests.read(name, "start");
  }
}
