/** Reads a job's steps from any node, to find its calls that lack a child's result. */
import { KIB } from "../../../lib/units.ts";
import type { JobService } from "../definitions/queue-service.ts";
import { type FailedCall, FailedCalls } from "../workflows/children/failed-calls.ts";
import { fromStepRecord } from "../workflows/steps/step-format.ts";

const STEP_PAGE_BYTES = 256 * KIB;

export async function readFailedCalls(jobs: JobService, ref: string): Promise<FailedCall[]> {
  const calls = new FailedCalls();
  for (let from = 0; ; ) {
    const { steps, next, more } = await jobs.listSteps(ref, from, STEP_PAGE_BYTES, { withMarks: true });
    for (const text of steps) calls.add(fromStepRecord({ text, timestampMs: 0 }));
    if (!more) break;
    from = next;
  }
  const listed = calls.list();
  // The job's own state can only speak for a call, so most jobs need no lookup.
  if (!listed.some(({ hasParentGoneOn }) => hasParentGoneOn)) return listed;
  const parent = await jobs.find(ref);
  return parent.state === "done" ? listed : calls.list(parent);
}
