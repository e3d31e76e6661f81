/**
 * Detects that a deployment has turned a `step` into a `call` of the same name, or the reverse, while a job was unfinished. Steps and calls
 * each look only at their own records, so the job would do that work a second time. These checks fail the job instead.
 *
 * A worker of 0.7.0 had no such check, and ran both. So a job that already has records of both kinds is allowed to go on.
 */
import { permanentCallError } from "../children/call-names.ts";
import type { CallMethod } from "../core/step-methods.ts";
import { permanentStepError } from "./core/step-checks.ts";
import type { StepRecords } from "./core/step-records.ts";

/** Call it before the function of a step that has no stored value runs. */
export function checkWasNoCall(name: string, records: StepRecords): void {
  if (records.children.hasBegun(name)) throw permanentStepError(name, describeChange("call", "step"));
}

/** Call it before any child is sent. */
export function checkWasNoStep(name: string, method: CallMethod, records: StepRecords): void {
  if (records.find("value", name) === undefined || records.children.hasBegun(name)) return;
  // The step's record may only stand for an earlier, empty list of this `callEach`. A changed list gets another error, with its own remedy.
  if (method === "callEach" && mayHaveBeenEmptyList(name, records)) return;
  throw permanentCallError(name, describeChange("step", "call"));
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
