/** Restarts the database: drops every connection, whose pending calls may or may not take effect, and stays down for a while. */

import type { SimService } from "../backends/service-link.ts";
import { Actor, type Stage } from "../clients/stage.ts";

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
    // Ranges from brief restarts to ones longer than any failover timeout.
    await this.sleep(this.prng.magnitude(50, 30_000));
    this.database.isDown = false;
  }
}
