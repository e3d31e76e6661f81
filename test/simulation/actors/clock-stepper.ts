/** Steps host wall clocks in either direction by seconds, an hour, a day or a year, and the database clock by smaller amounts. */

import type { SimDatabase } from "../backends/sim-database.ts";
import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

const HOUR_MS = 3_600_000;

export class ClockStepper extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly nodes: readonly SimNode[],
    private readonly database: SimDatabase,
    /** The largest step of the database clock, or 0 to leave it alone. */
    private readonly databaseStepMsMax: number,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng } = this;
    const { trace } = this.stage.world;
    const sign = prng.chance(0.5) ? 1 : -1;
    if (this.databaseStepMsMax > 0 && prng.chance(0.3)) {
      trace.count("clock step database");
      this.database.stepClock(sign * Math.ceil(prng.magnitude(1, this.databaseStepMsMax)));
      return;
    }
    trace.count("clock step host");
    prng.pick(this.nodes).host.offsetMs += sign * prng.pick([prng.below(5000), HOUR_MS, 24 * HOUR_MS, 365 * 24 * HOUR_MS]);
  }
}
