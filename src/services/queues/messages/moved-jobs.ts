/**
 * Ends the output of a job that has been moved back from a dead-letter queue. Its copy has an output of its own, so the old one would
 * otherwise say `dead` after the job has succeeded.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { fromDeadLetter, originOf, previousOriginOf, wantsOutput } from "../message-format.ts";
import type { QueueContext } from "./context.ts";

/** Call it once the letter has been copied, and has left the dead-letter queue. */
export function noteMovedLetter({ state }: QueueContext, letter: StoredRecord): void {
  if (wantsOutput(letter)) state.notices.push({ origin: originOf(fromDeadLetter(letter)), cause: "moved" });
}

/** Call it for a record that is taken from the source. Only its copy shows a move by SQS, or by a coordinator that has since crashed. */
export function noteIfMovedCopy({ state, queue }: QueueContext, record: StoredRecord): void {
  const origin = previousOriginOf(queue, record);
  if (origin !== null && wantsOutput(record)) state.notices.push({ origin, cause: "moved" });
}
