/** The types of a handler of `workBatch`. */

import type { QueueMessage } from "../core/message.ts";

/**
 * The second argument of a handler of `workBatch`. It gives single jobs their own outcomes, which take effect when the handler ends.
 *
 * Its methods throw `bad_request` for a job that is not in the batch or already has an outcome, and once the handler has ended.
 */
export interface JobBatch<Job = QueueMessage, Result = unknown> {
  /** Aborts after `timeoutMs`. If the handler has read this property, all jobs of the batch then fail, whatever it has done or does. */
  readonly signal: AbortSignal;
  /** Treats the job as if a handler of `work` had thrown `error`, which may be a `PermanentError`, `RetryLaterError` or `SnoozeError`. */
  fail(job: Job, error: unknown): void;
  /** Lets the job succeed, even if the handler throws later. The result is stored if the job has output. */
  succeed(job: Job, ...result: undefined extends Result ? [result?: Result] : [result: Result]): void;
}

/**
 * Runs a batch of at least one job. The jobs that get no outcome through `batch` succeed if it returns, and fail if it throws. Give
 * results with `batch.succeed`. A value that the handler returns is no job's result, so `result()` then rejects for the jobs without one.
 */
export type BatchHandler<Value = unknown> = (jobs: QueueMessage<Value>[], batch: JobBatch<QueueMessage<Value>>) => unknown;

/** What a queue with schemas adds to a handler. */
export interface BatchSchemas {
  /** Called for each job before the handler. If it throws, the job fails alone, and the handler does not get it. */
  parseJob(job: QueueMessage): void;
  /** Whether a reader would reject a job's result if the handler gave none. */
  needsResults(): boolean;
}

export type CheckedBatchHandler = BatchHandler & { readonly schemas?: BatchSchemas };
