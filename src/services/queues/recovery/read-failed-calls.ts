/** Reads a job's steps from any node, to find its calls that lack a child's result. */
import { KIB } from "../../../lib/units.ts";
import type { JobService } from "../definitions/queue-service.ts";
import { type FailedCall, FailedCalls } from "../workflows/children/failed-calls.ts";
import { fromStepRecord } from "../workflows/steps/step-format.ts";

const STEP_PAGE_BYTES = 256 * KIB;

export interface CallsRead {
  readonly calls: readonly FailedCall[];
  /** The number of the job's records. */
  readonly recordCount: number;
}

export async function readFailedCalls(jobs: JobService, ref: string): Promise<CallsRead> {
  const calls = new FailedCalls();
  let recordCount = 0;
  for (;;) {
    const { steps, next, more } = await jobs.listSteps(ref, recordCount, STEP_PAGE_BYTES, { withMarks: true });
    for (const text of steps) calls.add(fromStepRecord({ text, timestampMs: 0 }));
    recordCount = next;
    if (!more) break;
  }
  const listed = calls.list();
  // The job's own state can only speak for a call, so most jobs need no lookup.
  if (!listed.some(({ hasParentGoneOn }) => hasParentGoneOn)) return { calls: listed, recordCount };
  const parent = await jobs.find(ref);
  return { calls: parent.state === "done" ? listed : calls.list(parent), recordCount };
}
