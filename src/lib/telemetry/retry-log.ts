/** Logging for a loop that retries until it succeeds. Consecutive failures with the same cause are logged once. */
import { messageOf } from "../errors.ts";
import type { LogFields, Logger } from "./log.ts";

/** Ignored when causes are compared, because numbers and random ids differ between attempts. */
const NUMBERS = /[0-9a-f]*\d[0-9a-f]*/g;

/** Returns a function that logs `message` as a warning on the first failure and whenever the cause changes. */
export function retryLog(log: Logger, message: string, fields: LogFields = {}): (error: unknown) => void {
  let lastCause: string | null = null;
  return (error) => {
    const cause = messageOf(error).replace(NUMBERS, "");
    if (cause !== lastCause) log.warn(message, { ...fields, error });
    lastCause = cause;
  };
}
