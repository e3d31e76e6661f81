/** Lets a defined queue refuse a report or a result of one delivery, before the worker stores it. */
import type { QueueMessage } from "./message.ts";

export type OutputPart = "progress" | "result";

/** Throws if the value must not be stored. The worker then treats it like one that is too large. */
export type OutputCheck = (part: OutputPart, value: unknown) => void;

/** It is in the global registry, because the queue and the worker may come from different copies of the client. */
const OUTPUT_CHECK = Symbol.for("picomq.outputCheck");

export function setOutputCheck(message: QueueMessage, check: OutputCheck): void {
  Object.defineProperty(message, OUTPUT_CHECK, { value: check, configurable: true });
}

export function outputCheckOf(message: QueueMessage): OutputCheck | undefined {
  return Reflect.get(message, OUTPUT_CHECK);
}
