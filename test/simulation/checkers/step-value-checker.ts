/**
 * Checks the values of steps in a run with outputs, where they grow large and old. `StepChecker` checks waits and signals.
 * - Every step that was acknowledged or seen can be read, at the same offset, until its job may have ended.
 * - Once the steps of an ended job have been seen to be gone, they never come back.
 */
import type { World } from "../world/world.ts";
import { abridge, type OutputJob } from "./output-checker.ts";

interface KnownSteps {
  readonly values: string[];
  areGone: boolean;
}

/** What was known about a job when a request was sent. */
export interface StepKnowledge {
  readonly job: OutputJob;
  readonly count: number;
  readonly areGone: boolean;
}

export class StepValueChecker {
  readonly #byJob = new Map<OutputJob, KnownSteps>();

  constructor(private readonly world: World) {}

  /** The jobs whose steps have not been seen to be gone. */
  get jobsWithSteps(): OutputJob[] {
    return [...this.#byJob].filter(([, { values, areGone }]) => values.length > 0 && !areGone).map(([job]) => job);
  }

  knowledgeOf(job: OutputJob): StepKnowledge {
    const { values, areGone } = this.#stepsOf(job);
    return { job, count: values.length, areGone };
  }

  /** `values` are those of all steps from the offset `from` on. */
  sawValues({ job }: StepKnowledge, from: number, values: readonly string[]): void {
    const known = this.#stepsOf(job).values;
    for (const [at, value] of values.entries()) {
      const earlier = known[from + at] ?? value;
      this.world.check(earlier === value, () => `step ${from + at} of ${job.label} is ${abridge(value)}, but was ${abridge(earlier)}`);
      known[from + at] = value;
    }
  }

  /** `values` are those of all steps of the job. */
  sawAll(before: StepKnowledge, values: readonly string[]): void {
    const { world } = this;
    const { job, count, areGone } = before;
    if (areGone) {
      world.check(values.length === 0, () => `the steps of ${job.label} have come back`);
      return;
    }
    this.sawValues(before, 0, values);
    if (values.length >= count) return;
    world.check(values.length === 0 && job.mayHaveEnded, () => `${job.label} has ${values.length} steps, but had ${count}`);
    this.#stepsOf(job).areGone = true;
  }

  /** A delivery that brings the job's steps replaces the worker's first read, so it must have them all. */
  sawDelivered(before: StepKnowledge, values: readonly string[]): void {
    const { job, count } = before;
    this.world.check(values.length >= count, () => `${job.label} is delivered with ${values.length} steps, but had ${count}`);
    this.sawValues(before, 0, values);
    if (count > 0) this.world.trace.count("steps delivered with their job");
  }

  #stepsOf(job: OutputJob): KnownSteps {
    const steps = this.#byJob.get(job) ?? { values: [], areGone: false };
    this.#byJob.set(job, steps);
    return steps;
  }
}
