/** Variants of reruns. */
import { PrivateJobs } from "../../../src/services/queues/dead-letters/private-jobs.ts";
import { StepCopier } from "../../../src/services/queues/recovery/step-copier.ts";
import { patchMethod } from "./patch-method.ts";

/** A replacement is a job like any other from its append on, whether or not its rerun is ever committed. */
export function runUncommittedReruns(): () => void {
  const startEarly = patchMethod(
    PrivateJobs.prototype,
    "add",
    (add) =>
      function (this: PrivateJobs, recordFor, commit) {
        return add.call(this, recordFor, (job) => {
          this.start(job);
          return commit(job);
        });
      },
  );
  const acceptStarted = patchMethod(PrivateJobs.prototype, "requireStartable", () => () => {});
  return () => {
    startEarly();
    acceptStarted();
  };
}

export function skipCopyOfSteps(): () => void {
  return patchMethod(StepCopier.prototype, "copy", () => async () => {});
}
