/** Reads outputs and steps through the queue, as `result()` and the dashboard do. */
import { ClientActor } from "../../clients/stage.ts";
import type { OutputStage } from "./output-stage.ts";

/** A read renews an output, so most reads are of the latest jobs, and the others can expire. */
const LATEST_JOBS = 12;

export class OutputReader extends ClientActor {
  constructor(private readonly shared: OutputStage) {
    super(shared.deps.stage, "output reader", shared.options.thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, shared } = this;
    const { jobs } = shared.outputs;
    if (jobs.length === 0) return;
    const job = prng.pick(prng.chance(0.7) ? jobs.slice(-LATEST_JOBS) : jobs);
    if (prng.chance(0.3)) await shared.listSteps(job);
    else await shared.readByRef(job);
  }
}
