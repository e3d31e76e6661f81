/**
 * Applies the size limits to the end of a child job, before that end is copied into its parent's steps. A child's end is the last event of
 * its output: a result, or the reason why there is none. A result that is too large or too deeply nested is replaced with an error.
 */
import { depthOf, memberOf, stringMemberOf } from "../../../../lib/encoding/json-text.ts";
import { MIB } from "../../../../lib/units.ts";
import { CALL_RESULTS_BYTES_MAX, JOB_OUTCOMES, STEP_VALUE_BYTES_MAX, STEP_VALUE_DEPTH_MAX } from "../../../../wire/jobs.ts";
import { QUEUE_ERROR_CHARACTERS_MAX } from "../../../../wire/queue-settings.ts";
import { plainEvent, valueEvent } from "../../definitions/output-streams.ts";
import type { NewStep } from "../../definitions/queue-service.ts";
import { parseEndedStep, toEndedStep } from "../steps/call-format.ts";

/**
 * Returns the JSON text to store for the last event of a child's output. The event is rebuilt from its known members, because a client may
 * have appended it in any form and size. An event that is neither a result nor a death becomes `removed`.
 */
export function toStorableEnd(event: string): string {
  const type = stringMemberOf(event, "type");
  if (type === "result") return toStorableResult(memberOf(event, "value") ?? "null");
  const givenOutcome = stringMemberOf(event, "outcome");
  const outcome = JOB_OUTCOMES.find((each) => each === givenOutcome);
  return plainEvent({
    type: type === "dead" ? "dead" : "removed",
    error: (stringMemberOf(event, "error") ?? "").slice(0, QUEUE_ERROR_CHARACTERS_MAX).toWellFormed(),
    ...(outcome !== undefined && { outcome }),
  }).text;
}

function toStorableResult(value: string): string {
  const sizeBytes = Buffer.byteLength(value);
  if (sizeBytes > STEP_VALUE_BYTES_MAX) {
    return withoutResult(`its result has ${sizeBytes} bytes, and the limit for a child is ${STEP_VALUE_BYTES_MAX / MIB} MiB`);
  }
  const depth = depthOf(value);
  if (depth > STEP_VALUE_DEPTH_MAX) {
    return withoutResult(`its result is nested ${depth} levels deep, and the limit for a child is ${STEP_VALUE_DEPTH_MAX}`);
  }
  return valueEvent("result", value).text;
}

/**
 * Applies the limit for all results of one parent together. `steps` are the `ended` records that are about to be stored, one for each
 * child, and `storedBytes` is the size of the results that the parent already has. A result that does not fit becomes an error.
 */
export function withinTotal(steps: readonly NewStep[], storedBytes: number): NewStep[] {
  let leftBytes = CALL_RESULTS_BYTES_MAX - storedBytes;
  return steps.map((step) => {
    const { index, type } = parseEndedStep(step);
    if (type !== "result") return step;
    const sizeBytes = Buffer.byteLength(step.value ?? "");
    if (sizeBytes > leftBytes) {
      const problem = `the results of its parent's children would exceed their limit of ${CALL_RESULTS_BYTES_MAX / MIB} MiB in total`;
      return toEndedStep(step.name, index, withoutResult(problem));
    }
    leftBytes -= sizeBytes;
    return step;
  });
}

/**
 * Returns the end of a child that has succeeded, but whose result cannot be used. `removed` is the type of any end but a result or a death.
 */
function withoutResult(problem: string): string {
  const error = `the job succeeded, but ${problem}; store the result elsewhere, and return a reference to it`;
  return plainEvent({ type: "removed", error, outcome: "succeeded" }).text;
}
