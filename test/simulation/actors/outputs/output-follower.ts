/** Follows an output by its name, as a browser does. It may begin before the job, midway or after the end, and at any known offset. */
import type { OutputJob } from "../../checkers/output-checker.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { OutputStage } from "./output-stage.ts";

const READS_MAX = 6;

export class OutputFollower extends ClientActor {
  constructor(private readonly shared: OutputStage) {
    super(shared.deps.stage, "output follower", shared.options.thinkMs * 2);
  }

  protected async act(): Promise<void> {
    const { prng, shared } = this;
    const followed = shared.outputs.jobs.filter(({ isFollowed }) => isFollowed);
    const midway = followed.filter(({ stored, mayHaveEnded }) => stored.size > 0 && !mayHaveEnded);
    const jobs = midway.length > 0 && prng.chance(0.6) ? midway : followed;
    if (jobs.length === 0) return;
    const job = prng.pick(jobs);
    if (prng.chance(0.3)) await this.#open(job);
    await this.#follow(job, prng.pick([0, 0, ...job.events.keys()]));
  }

  async #open(job: OutputJob): Promise<void> {
    const { shared } = this;
    const name = await shared.askJob(job, "open the output of", (jobs, ref) => jobs.openOutput(ref));
    shared.world.check(name === null || name === shared.nameOf(job), () => `the output of ${job.label} is opened as ${name}`);
  }

  async #follow(job: OutputJob, start: number): Promise<void> {
    const { shared } = this;
    let from = start;
    for (let count = 0; count < READS_MAX; count++) {
      const response = await shared.readByName(job, from);
      if (response.kind !== "value") return;
      const { next, isEnd } = response.value;
      if (count > 0 && next > from && from > 0) shared.world.trace.count("output followed midway");
      if (isEnd || this.stage.isOver) return;
      from = next;
      await this.sleep(this.prng.around(shared.options.thinkMs));
    }
  }
}
