/**
 * Finds the taker of a message whose link has been evicted (`state/deduplication/duplicate-links.ts`). A busy queue takes more messages than
 * it can keep links for. But a taker that still runs is the first job of the message's key, and its steps name every job that it has taken.
 */
import { formatRef, type JobOrigin, refPrefixOf } from "../../../../wire/jobs.ts";
import type { QueueContext } from "../../core/context.ts";
import { firstOriginOfEntry, originOfEntry } from "../../core/endings/ending-job.ts";
import { wantsOutput } from "../../definitions/record-headers.ts";
import { keyHashOf } from "../../state/entries/key-slots.ts";
import type { StepStreams } from "../steps/step-streams.ts";

/** Links the job, or the job that it duplicates, to its taker again, if it has one that still runs. */
export async function recallTaker({ state, records, queue }: QueueContext, streams: StepStreams, job: JobOrigin): Promise<void> {
  if (state.takerOf(job) !== null) return;
  const message = state.linkOf(job) ?? job;
  const position = state.firstPositionOf(message);
  if (position === null || !state.hasLeftSource(message) || state.isRemoved(position)) return;
  if (state.history.find(message) !== null || state.linkOf(message) !== null) return;

  const record = await records.loadOne(position);
  const taker = record === null ? null : state.entries.firstOfKey(keyHashOf(record.key));
  if (record === null || taker === null) return;
  const takerOrigin = originOfEntry(state, taker);
  const takerFirst = firstOriginOfEntry(state, taker);
  if (takerOrigin === null || takerFirst === null || !streams.exists(streams.nameOf(takerFirst))) return;
  const { waits } = await streams.summaryOf(streams.nameOf(takerFirst));
  if (!waits.hasTaken(formatRef(refPrefixOf(queue), message))) return;
  state.duplicateLinks.addTaken(message, takerOrigin);
  // Unlike the link, this outlasts the taker.
  if (wantsOutput(record) && taker.traits?.hasOutput === true) state.originals.share(message, takerOrigin, { isTaken: true });
}
