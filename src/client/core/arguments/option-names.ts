import type { CallOptions } from "../options.ts";
import { describeValue, invalidInput } from "./input.ts";

/**
 * Throws `bad_request` for an unknown option. A `delay`, as other job queues spell it, would silently have no effect, and `purge({ id })`
 * would discard every job.
 */
export function checkOptionNames(method: string, options: unknown, names: readonly string[]): void {
  if (typeof options !== "object" || options === null || Symbol.iterator in options)
    throw invalidInput(`the options of ${method} are ${describeValue(options)}; pass an object`);
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) throw invalidInput(`${method} has no option ${JSON.stringify(unknown)}; use ${names.join(", ")}`);
}

/** Returns the signal of a call that deletes or repeats data, and has no other option. Throws like `checkOptionNames`. */
export function onlySignal(method: string, options: CallOptions): AbortSignal | undefined {
  checkOptionNames(method, options, ["signal"]);
  return options.signal;
}

/** Returns the signal among `options`, if there is one. Throws `bad_request` if it is something else, such as its controller. */
export function checkSignal(options: unknown): AbortSignal | undefined {
  const signal = (options as CallOptions | null | undefined)?.signal ?? undefined;
  if (signal === undefined || typeof signal.addEventListener === "function") return signal;
  throw invalidInput(`the signal is ${describeValue(signal)}; pass an AbortSignal, such as AbortSignal.timeout(5000)`);
}
