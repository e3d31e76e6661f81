/** Deletes streams, and often recreates the name immediately with different records. */

import type { Stage } from "../clients/stage.ts";
import { ClientActor } from "../clients/stage.ts";
import type { Creator } from "./creator.ts";

export class Deleter extends ClientActor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly creator: Creator,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const plan = this.pickPlan();
    if (!plan.isDeletable) return;
    const response = await this.stage.requests.delete(plan.name);
    if (response.kind !== "value") return;
    if (plan.sourceName === null && this.prng.chance(0.7)) await this.creator.create(plan);
    else await this.stage.requests.head(plan.name);
  }
}
