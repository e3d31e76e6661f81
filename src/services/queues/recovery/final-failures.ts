/** Finds the failures that a dead job may have compensated. The step from which it is rerun is then for a user to choose. */
import type { Job, RerunStep } from "../definitions/queue-service.ts";
import { FailedCalls } from "../workflows/children/failed-calls.ts";
import type { StepStreams } from "../workflows/steps/step-streams.ts";

/** Call it under the lock of the job's steps. */
export async function findFinalFailures(streams: StepStreams, stream: string, job: Job): Promise<RerunStep[]> {
  const { waits, calls, attemptsOfFailedSteps } = await streams.summaryOf(stream);
  // The worker has reopened every other failure before the job died.
  const steps = [...attemptsOfFailedSteps.keys()].filter((name) => waits.failures.failureIndexOf(name) !== null);
  const failedCalls = new FailedCalls();
  if (calls.all.length > 0) for await (const [, step] of streams.readAll(stream)) failedCalls.add(step);
  const finalCalls = failedCalls.list(job).filter(({ deadCount, hasParentGoneOn }) => deadCount > 0 && hasParentGoneOn);
  return [
    ...steps.map((name): RerunStep => ({ name, kind: "step" })),
    ...finalCalls.map(({ name }): RerunStep => ({ name, kind: "call" })),
  ];
}
