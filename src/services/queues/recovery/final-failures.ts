/** Finds the failures that a dead job may have compensated. The step from which it is rerun is then for a user to choose. */
import type { Job, RerunStep } from "../definitions/queue-service.ts";
import { FailedCalls } from "../workflows/children/failed-calls.ts";
import type { StepStreams } from "../workflows/steps/step-streams.ts";

export interface Failures {
  /** The steps and calls that a redrive would not try again. */
  readonly final: RerunStep[];
  /** The names of the calls that the job may have gone on without, whether their children have died or are only late. */
  readonly abandonedCalls: string[];
}

/** Call it under the lock of the job's steps. */
export async function findFailures(streams: StepStreams, stream: string, job: Job): Promise<Failures> {
  const { waits, calls, attemptsOfFailedSteps } = await streams.summaryOf(stream);
  // The worker has reopened every other failure before the job died.
  const steps = [...attemptsOfFailedSteps.keys()].filter((name) => waits.failures.failureIndexOf(name) !== null);
  const failedCalls = new FailedCalls();
  if (calls.all.length > 0) for await (const [, step] of streams.readAll(stream)) failedCalls.add(step);
  const abandoned = failedCalls.list(job).filter(({ hasParentGoneOn }) => hasParentGoneOn);
  const finalCalls = abandoned.filter(({ deadCount }) => deadCount > 0);
  return {
    final: [
      ...steps.map((name): RerunStep => ({ name, kind: "step" })),
      ...finalCalls.map(({ name }): RerunStep => ({ name, kind: "call" })),
    ],
    abandonedCalls: abandoned.map(({ name }) => name),
  };
}
