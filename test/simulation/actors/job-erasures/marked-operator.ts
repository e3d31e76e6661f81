/** Signals, cancels, redrives and reruns jobs, above all those that are being erased. */
import { covers, type JobRun } from "../../model/erasures/job-model.ts";
import { JobErasureActor } from "./job-erasure-stage.ts";

/** Most older jobs have ended. */
const RECENT_JOBS = 30;

export class MarkedOperator extends JobErasureActor {
  protected async act(): Promise<void> {
    await this.changeOneJob();
  }

  async changeOneJob(): Promise<void> {
    const { prng } = this;
    const { model, options } = this.shared;
    const beingErased = model.jobs.filter((job) => model.erasures.some((erasure) => erasure.unreadableMs === null && covers(erasure, job)));
    const jobs = beingErased.length > 0 && prng.chance(0.6) ? beingErased : model.jobs.slice(-RECENT_JOBS);
    const runs = jobs.flatMap((job) => job.runs);
    const deadRuns = runs.filter(({ mayBeDead }) => mayBeDead);
    if (runs.length === 0) return;
    if (prng.chance(0.4)) await this.#signal(prng.pick(runs));
    else if (prng.chance(0.3)) await this.#cancel(prng.pick(runs));
    else if (options.redrivesAll && prng.chance(0.2)) await this.#redriveAll(prng.pick(runs).queue);
    else if (deadRuns.length > 0) await (prng.chance(0.7) ? this.#redrive(prng.pick(deadRuns)) : this.#rerun(prng.pick(deadRuns)));
  }

  async #signal(run: JobRun): Promise<void> {
    const { marker, json } = this.drawValue(run.job, "signal");
    const signalled = await this.askJobs("marked signal", run, (jobs) => jobs.signal(run.firstRef, marker, json));
    // The signal of a job that has been taken goes to its taker.
    if (signalled?.accepted === true && signalled.takenBy === undefined) run.steps.push(marker);
  }

  async #cancel(run: JobRun): Promise<void> {
    run.mayBeCancelled = true;
    run.job.mayBeWithdrawn = true;
    await this.askJobs("marked cancel", run, (jobs) => jobs.change(run.latestRef, "cancel"));
  }

  async #redrive(run: JobRun): Promise<void> {
    run.job.mayBeWithdrawn = true;
    const previous = await this.askJobs("marked redrive", run, (jobs) => jobs.change(run.latestRef, "retry"));
    if (previous === "dead") this.stage.world.trace.count("marked job redriven");
  }

  /** The replacement is a copy of the job, which then shows as cancelled. */
  async #rerun(run: JobRun): Promise<void> {
    run.mayBeCancelled = true;
    run.job.mayBeWithdrawn = true;
    const request = { from: null, keepsSteps: this.prng.chance(0.5), isForced: true, edit: null };
    const replacement = await this.askJobs("marked rerun", run, (jobs) => jobs.rerun(run.latestRef, request));
    if (replacement !== null) this.stage.world.trace.count("marked job rerun");
  }

  async #redriveAll(queue: string): Promise<void> {
    await this.askQueues("redrive of all", queue, (queues) => queues.redrive(queue));
  }
}
