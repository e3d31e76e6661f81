/** Asks about jobs in every way that returns anything of them. */
import type { JobRun, MarkedJob } from "../../model/erasures/job-model.ts";
import { JobErasureActor } from "./job-erasure-stage.ts";

const LISTED_MAX = 100;
/** The jobs of an erasure that are looked up one by one. */
const LOOKUPS_MAX = 12;

export class JobViewer extends JobErasureActor {
  protected async act(): Promise<void> {
    const { prng } = this;
    const { model, queues } = this.shared;
    if (model.jobs.length === 0) return;
    if (prng.chance(0.6)) await Promise.all(prng.pick(model.jobs).runs.map((run) => this.#lookUp(run)));
    else if (prng.chance(0.5)) await this.#list(prng.pick(queues).name);
    else await this.readStream(prng.pick(this.streamNames));
  }

  async viewInEveryWay(jobs: readonly MarkedJob[]): Promise<void> {
    const sample = jobs.filter(() => this.prng.chance(LOOKUPS_MAX / jobs.length));
    await Promise.all([
      ...sample.flatMap(({ runs }) => runs.map((run) => this.#lookUp(run))),
      ...this.shared.queues.map(({ name }) => this.#list(name)),
      ...this.streamNames.map((name) => this.readStream(name)),
    ]);
  }

  async #lookUp(run: JobRun): Promise<void> {
    const { signal } = new AbortController();
    const refs = [...new Set([run.firstRef, run.latestRef])];
    await Promise.all([
      this.askJobs("list of steps", run, (jobs) => jobs.listSteps(run.firstRef, 0)),
      this.askJobs("list of kept steps", run, (jobs) => jobs.listKeptSteps(run.firstRef, 0)),
      this.askJobs("lookup of a kept job", run, (jobs) => jobs.findKept(run.firstRef)),
      this.askJobs("lookup of a kept job by its id", run, async (jobs) => run.job.id && jobs.findKeptById(run.job.id)),
      ...refs.map((ref) => this.askJobs("lookup", run, (jobs) => jobs.find(ref))),
      ...refs.map((ref) => this.askJobs("read of the output", run, (jobs) => jobs.readOutput(ref, 0, 0, signal))),
      this.askJobs("read of results", run, (jobs) => jobs.readResults(refs, 0, signal)),
    ]);
  }

  async #list(queue: string): Promise<void> {
    const order = this.prng.pick(["oldest", "newest"] as const);
    const states = ["ready", "leased", "delayed"] as const;
    await Promise.all([
      ...states.map((state) =>
        this.askQueues(`list of ${state} jobs`, queue, (queues) => queues.jobs(queue).list(state, null, LISTED_MAX)),
      ),
      this.askQueues("list of ended jobs", queue, (queues) => queues.jobs(queue).listEnded(null, LISTED_MAX)),
      this.askQueues("list of kept jobs", queue, (queues) => queues.jobs(queue).listKept({ cursor: null, limit: LISTED_MAX, order })),
      this.askQueues("list of dead letters", queue, (queues) => queues.deadLetters(queue, null, LISTED_MAX)),
      this.askQueues("list of keys", queue, (queues) => queues.keys(queue, LISTED_MAX)),
      this.askQueues("description", queue, (queues) => queues.describe(queue)),
    ]);
  }
}
