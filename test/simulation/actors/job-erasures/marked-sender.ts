/** Sends jobs of a few keys to each source. It goes on with a key that has been erased. */
import { DAY_MS } from "../../scenario/job-erasure-options.ts";
import { JobErasureActor } from "./job-erasure-stage.ts";

const FED_QUEUES = ["orders", "orders", "returns", "forked"];
const DELAY_MS = 20_000;

export class MarkedSender extends JobErasureActor {
  protected async act(): Promise<void> {
    const { prng } = this;
    const { model, options, queues } = this.shared;
    const name = prng.pick(FED_QUEUES);
    const plan = queues.find((queue) => queue.name === name);
    if (plan === undefined) return;
    const job = model.newJob(plan.settings.source, prng.chance(0.2) ? null : `customer-${prng.below(options.keyCount)}`, null);
    if (prng.chance(0.6)) job.id = model.mark(job, "id");
    const delayMs = prng.chance(0.1) ? prng.pick([DELAY_MS, DAY_MS]) : null;
    await this.send(name, job, { hasOutput: prng.chance(0.5), delayMs });
  }
}
