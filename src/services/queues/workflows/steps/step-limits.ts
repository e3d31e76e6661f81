/** Enforces the limits on the records of one job. The ends of children and the `retry` records count towards none of them. */
import { PicoError } from "../../../../lib/errors.ts";
import { requireFeature } from "../../../../metadata/commands/features.ts";
import type { View } from "../../../../metadata/state/view.ts";
import { NEXT_ROOM_BYTES_MIN, NEXT_ROOM_RECORDS_MIN, STEP_RECORDS_MAX, STEP_VALUES_BYTES_MAX } from "../../../../wire/jobs.ts";
import type { NewStep } from "../../definitions/queue-service.ts";
import type { StepSummary } from "./step-summaries.ts";

/** The limit of the nodes and workers that do not know version 3 of the steps. A job with fewer records is far from every other limit. */
export const VERSION_2_RECORDS_MAX = 1000;

/** Throws if the job has no room for this record. Callers skip it for the end of an open wait, or the job could never get past that. */
export function requireRoom(view: View, { limitedCount, valueBytes }: StepSummary, step: NewStep, remedy: string): void {
  if (limitedCount < VERSION_2_RECORDS_MAX) return;
  if (limitedCount >= STEP_RECORDS_MAX) {
    throw new PicoError("conflict", `the job has ${STEP_RECORDS_MAX} records of steps, waits and signals, which is the limit; ${remedy}`);
  }
  const newBytes = valueBytes + Buffer.byteLength(step.value ?? "");
  if (newBytes > STEP_VALUES_BYTES_MAX) {
    const problem = `the job's steps and signals would have ${newBytes} bytes, and the limit is ${STEP_VALUES_BYTES_MAX}`;
    throw new PicoError("conflict", `${problem}; ${remedy}`);
  }
  if (step.forNext === true) requireRoomForMessage(limitedCount, valueBytes);
  requireFeature(view, "longWorkflows");
}

/** A job that reached its limit while it handled a message would die with that message, and no redrive could help it. */
function requireRoomForMessage(recordCount: number, valueBytes: number): void {
  const remedy = "return from the handler before that, and the next message starts a new job";
  if (recordCount > STEP_RECORDS_MAX - NEXT_ROOM_RECORDS_MIN) {
    const problem = `the job has ${recordCount} of at most ${STEP_RECORDS_MAX} records, which leaves too few for another message`;
    throw new PicoError("conflict", `${problem}; ${remedy}`);
  }
  if (valueBytes > STEP_VALUES_BYTES_MAX - NEXT_ROOM_BYTES_MIN) {
    const problem = `the job's records have ${valueBytes} of at most ${STEP_VALUES_BYTES_MAX} bytes, which leaves too few for another message`;
    throw new PicoError("conflict", `${problem}; ${remedy}`);
  }
}
