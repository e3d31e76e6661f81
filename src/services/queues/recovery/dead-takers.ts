/**
 * Finds the dead job that has taken a message whose link has been evicted. On a busy queue that happens long before anyone has looked at the
 * dead letter. The search reads all later dead letters, so only a rerun makes it, and not a lookup.
 */
import { EMPTY_BYTES, equalBytes } from "../../../lib/bytes.ts";
import { formatRef, type JobOrigin, refPrefixOf } from "../../../wire/jobs.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import type { QueueContext } from "../core/context.ts";
import type { DeadLetterReader } from "../dead-letters/reader.ts";
import { firstOriginOf, fromDeadLetter, headerText, originOf } from "../definitions/record-headers.ts";
import type { StepStreams } from "../workflows/steps/step-streams.ts";

interface DeadTakerDeps {
  readonly letters: DeadLetterReader;
  readonly streams: StepStreams;
}

/** Links the job to its taker again, if it has one that is dead. */
export async function recallDeadTaker(context: QueueContext, { letters, streams }: DeadTakerDeps, message: JobOrigin): Promise<void> {
  const { state, queue, cluster, ledger, records } = context;
  const position = state.firstPositionOf(message);
  // The source may have been trimmed. The steps of all takers must then be read, and not only of those with the message's key.
  const record = position === null || state.isRemoved(position) ? null : await records.loadOne(position);
  const ref = formatRef(refPrefixOf(queue), message);
  const tails = await cluster.requireTails(ledger.streamName);
  for await (const { listed } of letters.pages(await letters.findDeadLetterQueue(), tails, message.timestampMs)) {
    for (const letter of listed) {
      if (headerText(letter, DEAD_LETTER_HEADERS.takenCount) === null) continue;
      if (record !== null && !equalBytes(record.key ?? EMPTY_BYTES, letter.key ?? EMPTY_BYTES)) continue;
      const job = fromDeadLetter(letter);
      const { waits } = await streams.summaryOf(streams.nameOf(firstOriginOf(queue, job.record) ?? originOf(job)));
      if (waits.hasTaken(ref)) return state.duplicateLinks.addTaken(message, originOf(job));
    }
  }
}
