/** Takes a job through its delays, so that a test need not wait for them. */
import { describeValue, invalidInput } from "../client/core/arguments/input.ts";
import { checkOptionNames } from "../client/core/arguments/option-names.ts";
import type { JobStatus, PicoJob } from "../client/index.ts";
import { realClock } from "./real-clock.ts";

const POLL_INTERVAL_MS = 10;

/** The options of `fastForward`. */
export interface FastForwardOptions {
  /** The names of the waits for signals that time out, each as soon as the job is in it. */
  readonly timeOut?: readonly string[];
  /** Makes the call reject. */
  readonly signal?: AbortSignal;
}

/**
 * Ends each delay, sleep and backoff of a job, while a worker runs it. Resolves with the job's status once it is done, or waits only for
 * a signal that `timeOut` does not name. While the job waits for children, its sleeps are left alone, because one may be their deadline.
 *
 * Rejects with the job's error if it becomes a dead letter. It also rejects if the job stops at a wait before it has reached all that
 * `timeOut` names, because a misspelled name would make the test hang.
 */
export async function fastForward(job: Omit<PicoJob, "result" | "signal" | "rerun">, options: FastForwardOptions = {}): Promise<JobStatus> {
  checkOptionNames("fastForward", options, ["timeOut", "signal"]);
  const { timeOut = [], ...callOptions } = options;
  if (!Array.isArray(timeOut) || timeOut.some((name) => typeof name !== "string")) {
    throw invalidInput(`timeOut is ${describeValue(timeOut)}; pass a list of the names of waits, such as ["approval"]`);
  }
  const unreached = new Set<string>(timeOut);
  for (;;) {
    const status = await job.describe({ latest: true, ...callOptions });
    if (status.state === "done") return status;
    if (status.state === "dead") throw new Error(`job ${status.ref} has died: ${status.error}`);
    const waits = status.waits ?? [];
    const named = waits.find(({ type, name }) => type === "wait" && timeOut.includes(name));
    if (named !== undefined) {
      await job.timeOut(named.name, callOptions);
      unreached.delete(named.name);
    } else if (status.state !== "delayed" || status.call !== undefined) {
      await new Promise<void>((resolve) => realClock.schedule(POLL_INTERVAL_MS, resolve));
    } else if (waits.length === 0 || waits.some(({ type }) => type !== "wait")) {
      // A plain retry would redrive the job if it has died since the lookup.
      await job.retryAndDescribe(callOptions, "delayed");
    } else if (unreached.size > 0) {
      const problem = `job ${status.ref} waits for the signal ${JSON.stringify(status.wait?.name)}`;
      throw new Error(`${problem}, and has not reached ${JSON.stringify([...unreached])}; send that signal first, or correct timeOut`);
    } else {
      return status;
    }
  }
}
