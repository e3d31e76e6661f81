/** Steps the database's clock forward by up to two hours, so that periods end during a run. */
import { PAYLOAD_PERIOD_MS } from "../../../../src/metadata/state/payload-scope.ts";
import type { SimDatabase } from "../../backends/sim-database.ts";
import { Actor, type Stage } from "../../clients/stage.ts";

export class HourSkipper extends Actor {
  constructor(
    stage: Stage,
    everyMs: number,
    private readonly database: SimDatabase,
  ) {
    super(stage, "hour skipper", everyMs);
  }

  protected async act(): Promise<void> {
    this.database.stepClock(this.prng.below(2 * PAYLOAD_PERIOD_MS));
  }
}
