/**
 * Adds schemas to a job's handle: its result and reports are parsed when they are read, and its signals and a rerun's body are checked before
 * they are sent.
 */
import { isObject } from "../../../lib/encoding/json-value.ts";
import { acceptingSignal } from "../../core/arguments/signal-arguments.ts";
import { printWarning } from "../../core/environment.ts";
import type { CallOptions } from "../../core/options.ts";
import { errorText } from "../core/error-text.ts";
import type { PicoJob, ResultOptions } from "../job.ts";
import type { RerunOptions } from "../job-recovery.ts";
import { checkBody, type Definition, findSignal, subjectOf } from "./definition.ts";
import { signalToStore } from "./signal-values.ts";
import type { JobOf, QueueSchemas } from "./types.ts";
import { parseOptional } from "./validation.ts";

/** Changes the handle in place, so that it keeps all its other methods. */
export function toTypedJob(queue: Definition, job: PicoJob, ref: string): JobOf<QueueSchemas> {
  const { result, rerun } = job;
  return Object.assign(job, {
    result: acceptingSignal(0, async (options: ResultOptions = {}): Promise<unknown> => {
      const stored = await result.call(job, withParsedReports(queue, ref, options));
      // Unlike a worker's errors, this one reaches the program's own code, so it has a stack.
      return parseOptional(queue.schemas.result, stored, subjectOf(queue, "result"), (message) => new Error(message));
    }),

    signal: acceptingSignal(2, async (name: string, ...rest: [value?: unknown, options?: CallOptions]): Promise<boolean> => {
      return job.sendSignal(name, signalToStore(findSignal(queue, name), name, rest), rest[1]);
    }),

    rerun: acceptingSignal(0, async (options: RerunOptions = {}): Promise<string> => {
      if (options?.value !== undefined) checkBody(queue, options.value);
      return rerun.call(job, options);
    }),
  });
}

/**
 * Wraps `onProgress` so that it gets parsed reports. An invalid report is skipped with a warning. It may come from an older worker, and
 * must not keep the caller from getting the result.
 */
function withParsedReports(queue: Definition, ref: string, options: ResultOptions): ResultOptions {
  if (!isObject(options as unknown) || typeof options.onProgress !== "function") return options;
  const { onProgress } = options;
  let hasWarned = false;
  const parseAndPassOn = (stored: unknown): unknown => {
    let report: unknown;
    try {
      report = parseOptional(queue.schemas.progress, stored, subjectOf(queue, "progress"));
    } catch (error) {
      // A job may have thousands of reports, all with the same mistake.
      if (!hasWarned) printWarning(`skipping the invalid reports of job ${ref}: ${errorText(error)}`);
      hasWarned = true;
      return undefined;
    }
    return onProgress(report);
  };
  return { ...options, onProgress: parseAndPassOn };
}
