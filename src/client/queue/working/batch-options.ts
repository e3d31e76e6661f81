/** The options of `workBatch`, and their defaults. */

import { QUEUE_RECEIVE_MAX } from "../../../wire/queue-settings.ts";
import { invalidInput } from "../../core/arguments/input.ts";
import { checkOptionNames } from "../../core/arguments/option-names.ts";
import type { RetryOptions } from "../../core/retry.ts";
import { checkInteger } from "../../group/options.ts";
import type { BatchSettings } from "../batches/batches.ts";
import { toWorkSettings, WORK_CONCURRENCY_MAX, WORK_OPTION_NAMES, type WorkOptions, type WorkSettings } from "./work-options.ts";

const SIZE_DEFAULT = 100;

/** The options of `PicoQueue.workBatch`. They are those of `work`, except that `concurrency` and `timeoutMs` apply to batches. */
export interface WorkBatchOptions<Value = unknown> extends WorkOptions<Value> {
  /** The most jobs in a batch, 1 to 1,000. @default 100 */
  readonly size?: number;
  /** How long a batch that is not full waits for more jobs, in milliseconds from its first job on. @default 0 */
  readonly waitMs?: number;
  /** The most batches that run at a time. Multiplied by `size`, it must not exceed 10,000. @default 1 */
  readonly concurrency?: number;
  /**
   * Fails all jobs of a batch whose handler takes longer than this many milliseconds, and aborts `batch.signal`. As in `work`, a handler
   * that has read no signal may still succeed. @default no limit
   */
  readonly timeoutMs?: number;
}

/** Checks the options, and divides them between the batches and the worker that receives their jobs. Throws `bad_request`. */
export function toBatchSettings(
  queue: string,
  options: WorkBatchOptions,
  clientRetry: RetryOptions,
): { readonly ofBatches: BatchSettings; readonly ofWorker: WorkSettings } {
  checkOptionNames("workBatch", options, ["size", "waitMs", ...WORK_OPTION_NAMES]);
  const { size = SIZE_DEFAULT, waitMs = 0, ...workOptions } = options;
  checkInteger("size", size, 1, QUEUE_RECEIVE_MAX);
  checkInteger("waitMs", waitMs, 0);
  const { concurrency, timeoutMs, ...others } = toWorkSettings(queue, workOptions, clientRetry);
  const slots = size * concurrency;
  if (slots > WORK_CONCURRENCY_MAX) {
    throw invalidInput(
      `size ${size} and concurrency ${concurrency} make ${slots} jobs at a time, and the limit is ${WORK_CONCURRENCY_MAX}; lower one of them`,
    );
  }
  return { ofBatches: { size, waitMs, concurrency, timeoutMs }, ofWorker: { ...others, concurrency: slots } };
}
