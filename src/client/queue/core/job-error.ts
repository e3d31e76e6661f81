import type { JobEnd, JobOutcome } from "../../../wire/jobs.ts";
import { brandErrorClass } from "../../core/errors/error-brand.ts";

/** The job has ended without a result. It may still have succeeded; see `outcome`. If it is `dead`, the message is its last error. */
export class JobError extends Error {
  static {
    brandErrorClass(JobError, "JobError");
  }

  override readonly name = "JobError";
  /** `dead` if the job became a dead letter, which can still be redriven. `removed` if it left the queue without a result. */
  readonly reason: "dead" | "removed";
  /** How a `removed` job ended, if the queue knows. After `succeeded`, its work is done, so do not send it again. */
  readonly outcome: JobOutcome | undefined;
  /** The job that has ended, if the error comes from `call` or `callEach`. */
  declare readonly child?: { readonly queue: string; readonly ref: string };

  /** @internal */
  constructor({ type, error, outcome }: Exclude<JobEnd, { type: "result" }>, child?: JobError["child"]) {
    super(error);
    this.reason = type;
    this.outcome = outcome;
    if (child === undefined) return;
    this.child = child;
    // A parent may return these errors as part of its result, and `JSON.stringify` would otherwise leave out their messages.
    Object.defineProperty(this, "message", { enumerable: true });
  }
}

const finalityChecks = new WeakMap<JobError, () => boolean>();

/**
 * Attaches a check of whether a child's death is final, which means that the parent would ignore a redrive of that child (see
 * `StepRecords.mayDependOn`). This is not a member of the error, for two reasons: the death can become final after the handler has got the
 * error, and the handler must get the same error in every delivery.
 */
export function trackFinality(error: JobError, isFinal: () => boolean): void {
  finalityChecks.set(error, isFinal);
}

/**
 * Returns the text that names the failed child in its parent's error, or "" if the error is not about a child. It includes the remedy,
 * because this text comes before the child's own error message, which may be long and get cut off.
 */
export function describeChildOf(error: JobError): string {
  if (error.child === undefined) return "";
  const child = `child ${error.child.ref} in queue ${error.child.queue}`;
  if (finalityChecks.get(error)?.() !== true) return child;
  const remedy = "a redrive cannot undo it, so rerun this job from the earliest step that it has compensated, or else from that call";
  return `${child} (its death is final, because this job has since stored a step, wait or call; ${remedy})`;
}
