/**
 * A dead-letter queue is a queue whose source is another queue's stream of dead letters. The letters are then its messages: one that it
 * has settled is gone, and one that is redriven must leave it.
 */
import { unavailable } from "../../../lib/errors.ts";
import { hasFeature } from "../../../metadata/commands/features.ts";
import { DEAD_LETTER_QUEUE_LABEL, defaultSource, type QueueSettings } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import { queuesOf } from "../directory.ts";
import { queueStreamName } from "../queue-service.ts";
import type { OtherQueues, QueueContext } from "./context.ts";
import type { Intake } from "./intake.ts";

export interface DeadLetterQueue {
  readonly id: number;
  /** A move appends to the source. Without a redrive policy, it is allowed only if no one else is expected to read that. */
  readonly allowsMoves: boolean;
}

/** Returns the queue that a redrive policy names, or else one that trims the dead letters. */
export async function findDeadLetterQueue(
  { state, view }: QueueContext,
  queues: OtherQueues,
  settings: QueueSettings = state.config.settings,
): Promise<DeadLetterQueue | null> {
  const { source, deadLetters, labels, trim } = settings;
  const readers = hasFeature(view, "deadLetterQueues") ? queuesOf(view, deadLetters) : [];
  const named = readers.find(({ name }) => name === queueStreamName(labels[DEAD_LETTER_QUEUE_LABEL] ?? ""));
  if (named !== undefined) return { id: named.streamId, allowsMoves: true };
  const allowsMoves = trim && queuesOf(view, source).length <= 1;
  for (const { streamId } of readers) {
    if ((await queues.info(streamId, []))?.result.settings.trim === true) return { id: streamId, allowsMoves };
  }
  return null;
}

/**
 * Throws if the queue that a redrive policy names has been deleted with its stream. If the stream were created for the dead letters, the
 * next queue of that name would not own it, and would neither trim nor delete it.
 */
export function checkDeadLetterQueue({ state, view }: QueueContext): void {
  const { deadLetters, labels } = state.config.settings;
  const name = labels[DEAD_LETTER_QUEUE_LABEL];
  if (name === undefined || defaultSource(name) !== deadLetters || streamsOf(view, deadLetters).length > 0) return;
  throw unavailable(`the dead-letter queue ${JSON.stringify(name)} does not exist; create it again, or change the RedrivePolicy`);
}

/** Settles messages without receipts. The queue can settle only what it has taken, so it first takes the stream that far. */
export async function discardMessages(
  { state, queue }: QueueContext,
  intake: Intake,
  streamId: number,
  offsets: readonly number[],
): Promise<void> {
  const isTaken = () => offsets.every((offset) => offset < (state.cursors.get(streamId)?.position ?? 0));
  if (!isTaken()) await intake.fill(isTaken);
  if (!isTaken())
    throw unavailable(
      `messages cannot be removed from the queue ${JSON.stringify(queue)}: ${intake.stall ?? intake.failure ?? "its source has changed"}`,
    );
  for (const offset of offsets) {
    const entry = state.entries.find(streamId, offset);
    const block = state.blocks.find(streamId, offset);
    if (entry !== undefined && entry.state !== "dead") state.entries.remove(entry);
    if (block !== undefined) state.blocks.retain(block, (each) => each !== offset);
  }
}
