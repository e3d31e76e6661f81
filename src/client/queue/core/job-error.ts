import type { JobEnd, JobOutcome } from "../../../wire/jobs.ts";
import { brandErrorClass } from "../../core/error-brand.ts";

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
    // A parent may return the ends of its children, and their JSON would otherwise lack the messages.
    Object.defineProperty(this, "message", { enumerable: true });
  }
}
