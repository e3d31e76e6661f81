/**
 * Refuses work that a job has already done as the other kind, after a deployment has turned a step into a call of children, or back. Each
 * kind looks only at its own records, so it would do the work again.
 *
 * A worker of 0.7.0 did run both. A job that has records of both kinds therefore goes on.
 */
import { mistakeInCall } from "../children/call-names.ts";
import type { CallMethod } from "../core/step-methods.ts";
import { mistake } from "./step-checks.ts";
import type { StepRecords } from "./step-records.ts";

/** Call it before the function of a step that has no stored value runs. */
export function checkWasNoCall(name: string, records: StepRecords): void {
  if (records.children.hasBegun(name)) throw mistake(name, describeChange("call", "step"));
}

/** Call it before any child is sent. */
export function checkWasNoStep(name: string, method: CallMethod, records: StepRecords): void {
  if (records.find("value", name) === undefined || records.children.hasBegun(name)) return;
  // That is a change of the list, which has another remedy.
  if (method === "callEach" && mayHaveBeenEmptyList(name, records)) return;
  throw mistakeInCall(name, describeChange("step", "call"));
}

/** A `callEach` without children is stored as a step with an empty list. */
export function mayHaveBeenEmptyList(name: string, records: StepRecords): boolean {
  const value = records.find("value", name)?.value;
  return Array.isArray(value) && value.length === 0;
}

function describeChange(earlierKind: "step" | "call", kind: "step" | "call"): string {
  const sentences = [
    `was a ${earlierKind} in an earlier delivery of this job, so its work would be done twice`,
    `Keep the ${earlierKind} for the jobs that were sent before the change, and then redrive this one`,
    `Or rename the ${kind}, if every unfinished job should do the work again`,
  ];
  return sentences.join(". ");
}
