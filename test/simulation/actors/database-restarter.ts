/** Restarts the database: every connection is cut, with or without what was under way on it, and for a while it is not there. */

import { Actor, type Stage } from "../clients/stage.ts";
import type { SimService } from "../seams/service-link.ts";

export class DatabaseRestarter extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly database: SimService,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    this.stage.world.trace.count("database restart");
    this.database.isDown = true;
    this.database.cutConnections();
    // Short ones, and such that last longer than any failover limit.
    await this.sleep(this.prng.magnitude(50, 30_000));
    this.database.isDown = false;
  }
}
