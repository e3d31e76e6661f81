/**
 * Lets a queue from `defineQueue` check a job's reports and its result before the worker stores them. The queue attaches its check to the
 * job, and `working/job-output.ts` calls it for each value.
 */
import type { QueueMessage } from "./message.ts";

export type OutputPart = "progress" | "result";

/** Throws if the value must not be stored. The worker then treats it like one that is too large. */
export type OutputCheck = (part: OutputPart, value: unknown) => void;

/** The symbol is in the global registry, because the queue and the worker may come from different copies of the client library. */
const OUTPUT_CHECK = Symbol.for("picomq.outputCheck");

export function setOutputCheck(job: QueueMessage, check: OutputCheck): void {
  Object.defineProperty(job, OUTPUT_CHECK, { value: check, configurable: true });
}

export function outputCheckOf(job: QueueMessage): OutputCheck | undefined {
  return Reflect.get(job, OUTPUT_CHECK);
}
