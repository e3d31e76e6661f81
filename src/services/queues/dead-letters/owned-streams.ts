/**
 * Tells which streams belong to a queue, and so are deleted with it. The name is not enough to tell: someone else may have created a
 * stream of that name, and another queue may send its dead letters to it.
 */
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { defaultDeadLetters, defaultSource } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { OtherQueues, QueueContext } from "../core/context.ts";
import { isReadByOthers, type Readers } from "../core/other-readers.ts";
import { hasCreatedSource, trimsDeadLetters, trimsSource } from "../core/trim-rule.ts";
import { queuesOf } from "../definitions/directory.ts";
import { findNeededDeadLetters } from "./dead-letter-queue.ts";

interface OwnedStreamsDeps {
  readonly queues: OtherQueues;
  readonly readers: Readers;
}

/** Whether the stream of dead letters has the default name, and has never had a record that this queue did not append. */
export async function ownsDeadLetters(context: QueueContext): Promise<boolean> {
  const { source, deadLetters } = context.state.config.settings;
  const [first] = streamsOf(context.view, deadLetters);
  if (first === undefined || deadLetters !== defaultDeadLetters(source)) return false;
  const tails = await context.cluster.requireTails(deadLetters, { isUncommitted: true });
  // The sum of the tails is the number of records that the stream has ever had.
  return tails.values().reduce((sum, tail) => sum + tail, 0) <= context.ledger.appendedTo(first.streamId);
}

/**
 * Returns the streams that are deleted with the queue, with the source last. A source that the queue has named stays if others read it,
 * or if it has been given a retention.
 *
 * One that has the queue's own name stays only for another queue. If it stayed for a group or a retention, the next queue of that name
 * would run its jobs again. The caller must refuse the delete instead, while a reader is behind or the retention keeps records.
 */
export async function ownedStreams(context: QueueContext, { queues, readers }: OwnedStreamsDeps): Promise<string[]> {
  const { view, state, queue } = context;
  const { source, deadLetters } = state.config.settings;
  const hasOwnName = source === defaultSource(queue);
  const isTrimmed = hasOwnName ? state.config.settings.trim : trimsSource(context);
  if (!isTrimmed || !hasCreatedSource(context) || queuesOf(view, source).length > 1) return [];
  // This queue may be a dead-letter queue, whose source holds another queue's dead letters. The source must stay while that queue needs
  // them, as it does to deliver redriven jobs.
  if ((await findNeededDeadLetters(context, queues, source)).length > 0) return [];
  const isShared = async (name: string): Promise<boolean> => {
    const isRead = await isReadByOthers(context, readers, name);
    if (isRead !== "unknown") return isRead;
    throw unavailable(`cannot ask all groups and subscriptions whether they read ${name}; try again, or pass keepSource (--keep-source)`);
  };
  if ((await isShared(source)) && !hasOwnName) return [];
  const deletesDeadLetters = trimsDeadLetters(context) && (await ownsDeadLetters(context)) && !(await isShared(deadLetters));
  return (deletesDeadLetters ? [deadLetters, source] : [source]).filter((name) => streamsOf(view, name).length > 0);
}

/** Throws `conflict` if a retention keeps records in the source, which is about to be deleted with the queue. */
export async function checkNoRetainedRecords(context: QueueContext): Promise<void> {
  if (trimsSource(context)) return;
  const { source } = context.state.config.settings;
  const tails = await context.cluster.requireTails(source);
  if (streamsOf(context.view, source).every(({ streamId, startOffset }) => (tails.get(streamId) ?? 0) <= startOffset)) return;
  const problem = `${source} keeps its records since it got a retention, compaction or protection, and they would be deleted with the queue`;
  const toDelete = `to delete them, first set trim (pico queue set ${context.queue} --trim on)`;
  const toKeep = "to keep them, pass keepSource (--keep-source), and a new queue of this name will run them all again";
  throw new PicoError("conflict", `${problem}; ${toDelete}; ${toKeep}`);
}
