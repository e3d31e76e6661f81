/** Decides which errors end the retries of a job or a step. `test/client/queue/value-cases.json` has the cases. */
import { groupedErrorsOf } from "./error-text.ts";
import { PermanentError } from "./message.ts";
import { isStoredFailure } from "./step-error.ts";

/** The bound stops the recursion if groups of errors contain each other. */
const GROUP_DEPTH_MAX = 8;

/**
 * Whether no retry can change this error. That holds for a group, such as that of `Promise.any`, if it holds for all its members. A `cause`
 * does not count, because the program has chosen to throw something else.
 */
export function isFatal(error: unknown, depth = 0): boolean {
  if (error instanceof PermanentError || isStoredFailure(error)) return true;
  const members = depth < GROUP_DEPTH_MAX ? groupedErrorsOf(error) : [];
  return members.length > 0 && members.every((member) => isFatal(member, depth + 1));
}
