/** What the log is told by a loop that tries until it succeeds: each cause once, for as long as it is the same. */
import { messageOf } from "../errors.ts";
import type { LogFields, Logger } from "./log.ts";

/** Numbers, and names that each try draws anew, make no other cause. */
const NUMBERS = /[0-9a-f]*\d[0-9a-f]*/g;

/** Warns with `message` at the first failure, and at each that is another than the one before. */
export function retryLog(log: Logger, message: string, fields: LogFields = {}): (error: unknown) => void {
  let told: string | null = null;
  return (error) => {
    const cause = messageOf(error).replace(NUMBERS, "");
    if (cause !== told) log.warn(message, { ...fields, error });
    told = cause;
  };
}
