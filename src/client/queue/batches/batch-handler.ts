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
 * Runs a batch of at least one job. The jobs that get no outcome through `batch` succeed if it returns, and fail if it throws. The value
 * that it returns is ignored.
 */
export type BatchHandler<Value = unknown> = (jobs: QueueMessage<Value>[], batch: JobBatch<QueueMessage<Value>>) => unknown;
