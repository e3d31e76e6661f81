/**
 * Recognizes a rerun that may forget a compensation. Pure.
 *
 * Say a job has charged, failed to ship, refunded, and died. A rerun from the shipment would keep the charge, forget the refund, and ship
 * for free. So a rerun needs `force` if it forgets a failure, keeps an earlier step or call, and forgets a later one. The records cannot
 * tell a refund from a step that only notifies.
 *
 * That includes a rerun from a step before the failure, such as a label that was printed after the charge, because nothing says which of the
 * earlier steps the job has undone.
 */
import { PicoError } from "../../../lib/errors.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { precedesSends, wholeCallOf } from "../workflows/steps/call-format.ts";
import { type DeadJobSteps, type KeptSteps, listNames, operationOf, type StepOutline } from "./kept-steps.ts";

export interface ForgottenCompensation {
  /** The name of the step, call or wait that has failed. */
  readonly failed: string;
  /** The names of the earlier steps and calls that the rerun keeps, and of the later ones that it forgets. */
  readonly kept: readonly string[];
  readonly forgotten: readonly string[];
}

interface Failure {
  readonly name: string;
  /** The records after this offset may be the handler's response to the failure. */
  readonly offset: number;
}

/** `abandonedCalls` is that of `Failures`. Returns null if the rerun needs no `force`. */
export function findForgottenCompensation(
  steps: DeadJobSteps,
  abandonedCalls: readonly string[],
  { offsets }: KeptSteps,
): ForgottenCompensation | null {
  const keptOffsets = new Set(offsets);
  const { kept = [], forgotten = [] } = Object.groupBy(steps.outlines, ({ offset }) => (keptOffsets.has(offset) ? "kept" : "forgotten"));
  const keptWork = kept.filter(isCompletedWork);
  if (keptWork.length === 0) return null;
  const forgottenNames = new Set(forgotten.filter(({ type }) => type !== "retry").map(operationOf));
  // The timeout of a wait for a message may be kept without its start.
  for (const { type, name } of kept) if (type === "elapsed") forgottenNames.delete(name);
  for (const { name, offset } of failuresOf(steps, abandonedCalls)) {
    if (!forgottenNames.has(name)) continue;
    // The failure of a step also fails the steps around it, which have done nothing since.
    const sameFailure = withOuterSteps(steps.outlines, name);
    const others = forgotten.filter((outline) => operationOf(outline) !== name);
    // A compensation that has failed may have had its effect all the same.
    const mayCompensate = (outline: StepOutline): boolean =>
      isCompletedWork(outline) || (outline.type === "failed" && !sameFailure.has(outline.name));
    const later = others.filter((outline) => outline.offset > offset && mayCompensate(outline));
    if (later.length > 0) return { failed: name, kept: namesOf(keptWork), forgotten: namesOf(later) };
  }
  return null;
}

export function refusalOf({ failed, kept, forgotten }: ForgottenCompensation): PicoError {
  const problem =
    `the job has gone on after ${quoteInput(failed)} failed, and may have undone earlier steps, as with a refund: ` +
    `the rerun would keep ${listNames(kept)}, and forget ${listNames(forgotten)}`;
  const remedy = "rerun it from the earliest step that it has undone, and if it has undone no kept step, confirm with force (or --force)";
  return new PicoError("bad_request", `${problem}; ${remedy}`, { what: "from" });
}

/** Besides failed steps, these are the calls that have not given the handler all their results, and the waits that have timed out. */
function failuresOf({ outlines, summary }: DeadJobSteps, abandonedCalls: readonly string[]): Failure[] {
  const withRemovedChildren = new Set(summary.calls.all.filter(({ counts }) => counts.removed > 0).map(({ name }) => wholeCallOf(name)));
  const waitNames = new Set(outlines.filter(({ type }) => type === "wait").map(({ name }) => name));
  const offsetsByName = new Map<string, number>();
  for (const outline of outlines) {
    const { type, offset } = outline;
    const name = operationOf(outline);
    const isFinalFailure = type === "failed" && summary.waits.failures.failureIndexOf(name) === offset;
    const isTimeout = type === "elapsed" && waitNames.has(name) && summary.waits.offsetOfEnd(name) === offset;
    if (isFinalFailure || isTimeout) offsetsByName.set(name, offset);
    // An abandoned call may have no end. Any other gives the handler its outcome with the last one.
    else if (abandonedCalls.includes(name)) offsetsByName.set(name, offsetsByName.get(name) ?? offset);
    else if (type === "ended" && withRemovedChildren.has(name)) offsetsByName.set(name, offset);
  }
  return Array.from(offsetsByName, ([name, offset]) => ({ name, offset }));
}

/** Whether the record is a step's value, or lists children that have been sent. */
function isCompletedWork({ type, name }: StepOutline): boolean {
  return type === "step" || (type === "call" && !precedesSends(name));
}

function withOuterSteps(outlines: readonly StepOutline[], name: string): Set<string> {
  const names = new Set([name]);
  // The loop also visits the names that it adds.
  for (const each of names) {
    const outer = outlines.find((outline) => outline.name === each && outline.outer !== undefined)?.outer;
    if (outer !== undefined) names.add(outer);
  }
  return names;
}

function namesOf(outlines: readonly StepOutline[]): string[] {
  return [...new Set(outlines.map(operationOf))];
}
