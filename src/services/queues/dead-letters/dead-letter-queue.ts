/**
 * The calls between a queue and its dead-letter queue, for both sides.
 *
 * A dead-letter queue is a queue whose source is another queue's stream of dead letters, as with an SQS redrive policy. So each dead
 * letter is also a job of the dead-letter queue, and the two queues must agree about it:
 *
 * - If the dead-letter queue has settled that job, the first queue no longer lists the dead letter (`statusesOf`).
 * - If the first queue redrives or drops the dead letter, it withdraws the job from the dead-letter queue (`withdrawDeadLetters`).
 * - Before a queue trims or deletes the stream, it asks the queues that append to it what they still need (`findNeededDeadLetters`).
 */
import { unavailable } from "../../../lib/errors.ts";
import { supports } from "../../../metadata/commands/features.ts";
import { DEAD_LETTER_QUEUE_LABEL, defaultSource, QUEUE_LOOKAHEAD } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { OtherQueues, QueueContext, StreamOffsets } from "../core/context.ts";
import { type EndingJob, jobAtPosition } from "../core/endings/ending-job.ts";
import { endJobs } from "../core/endings/endings.ts";
import type { Intake } from "../core/intake/intake.ts";
import { trimsSource } from "../core/trim-rule.ts";
import { deadLetterSenders, queuesOf } from "../definitions/directory.ts";
import { queueStreamName } from "../definitions/queue-service.ts";
import { OVERRIDES_MAX } from "../state/entries/offset-overrides.ts";
import type { SettlementStatus } from "../state/state.ts";

export interface DeadLetterQueue {
  readonly id: number;
  /**
   * Whether a redrive may move the jobs, by appending copies of them to the source. That needs a source which the queue trims, and which no
   * other queue reads. A redrive also asks for its other readers (`isSourceShared`), which is too slow for a lookup.
   */
  readonly allowsMoves: boolean;
}

/**
 * Returns this queue's dead-letter queue, or null if it has none. That is the queue that an SQS redrive policy names, or else a queue that
 * reads the dead letters and trims them.
 */
export async function findDeadLetterQueue(context: QueueContext, queues: OtherQueues): Promise<DeadLetterQueue | null> {
  const { state, view } = context;
  const { source, deadLetters, labels } = state.config.settings;
  const readers = queuesOf(view, deadLetters);
  const allowsMoves = trimsSource(context) && queuesOf(view, source).length <= 1;
  const named = readers.find(({ name }) => name === queueStreamName(labels[DEAD_LETTER_QUEUE_LABEL] ?? ""));
  // Until all nodes are upgraded, only a move takes a job out of reach of the retention that SQS gives every dead-letter queue.
  if (named !== undefined) return { id: named.streamId, allowsMoves: allowsMoves || !supports(view, "sharedSources") };
  for (const { streamId } of readers) {
    const info = (await queues.info(streamId, []))?.result;
    // A retention on the dead letters must not take the role away, or those that the reader has finished would be redriven.
    if (info?.settings.trim === true || info?.isTrimSuspended === true) return { id: streamId, allowsMoves };
  }
  return null;
}

/**
 * Throws if an SQS redrive policy names a dead-letter queue that has been deleted together with its source. An append of dead letters would
 * create that stream again. If the user then created the dead-letter queue again, it would find a source that it had not created, and so
 * would never trim or delete it.
 */
export function checkDeadLetterQueue({ state, view }: QueueContext): void {
  const { deadLetters, labels } = state.config.settings;
  const name = labels[DEAD_LETTER_QUEUE_LABEL];
  // All is well if there is no redrive policy, if the dead letters do not go to the named queue's default source, or if that stream exists.
  if (name === undefined || defaultSource(name) !== deadLetters || streamsOf(view, deadLetters).length > 0) return;
  throw unavailable(`the dead-letter queue ${JSON.stringify(name)} does not exist; create it again, or change the RedrivePolicy`);
}

/**
 * Returns the offset in each stream of the source at which this queue's jobs begin. The result is empty unless the queue was created
 * with `start: "now"`. Earlier records are not its jobs, so if they are dead letters, it neither hides nor trims them.
 */
export async function findStarts({ state, cluster }: QueueContext): Promise<ReadonlyMap<number, number>> {
  const { settings, createdAtMs } = state.config;
  return settings.start === "now" ? cluster.requireTails(settings.source, { sinceMs: createdAtMs + 1 }) : new Map();
}

/** Runs in the dead-letter queue, and says what it has done with these dead letters. One that has been withdrawn counts as settled. */
export async function statusesOf(context: QueueContext, streamId: number, offsets: readonly number[]): Promise<SettlementStatus[]> {
  const start = (await findStarts(context)).get(streamId) ?? 0;
  const { state } = context;
  return offsets.map((offset) => {
    // This record is older than the dead-letter queue and is none of its jobs. `waiting` makes the other queue keep listing it.
    if (offset < start) return "waiting";
    return state.entries.find(streamId, offset)?.traits?.isWithdrawn === true ? "settled" : state.statusOf(streamId, offset);
  });
}

/** Returns those of the dead letters that the dead-letter queue still has, or null if it has been deleted. */
export async function findUnsettledDeadLetters(
  queues: OtherQueues,
  deadLetterQueueId: number,
  streamId: number,
  offsets: readonly number[],
): Promise<number[] | null> {
  const statuses = (await queues.statuses(deadLetterQueueId, [streamId, [...offsets]]))?.result;
  return statuses === undefined ? null : offsets.filter((_, at) => statuses[at] !== "settled");
}

/** Removes up to a page of dead letters from the dead-letter queue, which handles the request in `withdrawJobs`. */
export async function withdrawDeadLetters(
  queues: OtherQueues,
  deadLetterQueueId: number,
  streamId: number,
  offsets: readonly number[],
): Promise<void> {
  const unsettled = (await findUnsettledDeadLetters(queues, deadLetterQueueId, streamId, offsets)) ?? [];
  if (unsettled.length > 0) await queues.discard(deadLetterQueueId, [streamId, unsettled]);
}

/**
 * Runs in the dead-letter queue, and ends the jobs whose dead letters the other queue has redriven or dropped.
 *
 * - A job that this queue has not read yet is read first, if it is within about `QUEUE_LOOKAHEAD` jobs of the front.
 * - A job deeper in the backlog gets an override, which is a stored note that the cursor must skip its offset. The number of overrides is
 *   limited. Without room for more, the queue reads all the way to the job.
 * - A leased job is only flagged, and ends when its lease does. Its worker may have asked for the redrive, and the handler must not be
 *   interrupted.
 */
export async function withdrawJobs(
  { state, queue, nowMs }: QueueContext,
  intake: Intake,
  streamId: number,
  offsets: readonly number[],
): Promise<void> {
  const isUnread = (offset: number) => offset >= (state.cursors.get(streamId)?.position ?? 0);
  const canOverride = () => state.cursors.has(streamId) && (state.overrides.of(streamId)?.size ?? 0) + offsets.length <= OVERRIDES_MAX;
  const hasReadEnough = () => !offsets.some(isUnread) || (state.entries.size + state.deferred.size >= QUEUE_LOOKAHEAD && canOverride());
  if (!hasReadEnough()) await intake.fillBeyondBudget(hasReadEnough);
  if (offsets.some(isUnread) && !canOverride()) {
    const reason = intake.stall ?? intake.failure ?? "its source has changed";
    throw unavailable(`messages cannot be removed from the queue ${JSON.stringify(queue)}: ${reason}`);
  }
  const unsettled = offsets.filter((offset) => state.statusOf(streamId, offset) !== "settled");
  for (const offset of unsettled.filter(isUnread)) state.overrides.put({ streamId, offset, override: "skip" });
  const jobs: EndingJob[] = [];
  for (const offset of unsettled) {
    const entry = state.entries.find(streamId, offset);
    if (entry?.state !== "leased") jobs.push(jobAtPosition(state, { streamId, offset }));
    else state.entries.changeTraits(entry, { isWithdrawn: true });
  }
  endJobs(state, jobs, "withdrawn", nowMs());
}

/**
 * Asks the other queues that have appended dead letters to the stream or topic `name` for the lowest offsets that they still need. The
 * request says where this queue's own jobs begin, because each sender still needs its dead letters before that point.
 */
export async function findNeededDeadLetters(context: QueueContext, queues: OtherQueues, name: string): Promise<StreamOffsets> {
  const { view, state, queueId } = context;
  const streams = streamsOf(view, name);
  const senderIds = streams[0] === undefined ? [] : deadLetterSenders(streams[0]).filter((senderId) => senderId !== queueId);
  if (senderIds.length === 0) return [];
  const ownStarts = name === state.config.settings.source ? await findStarts(context) : null;
  const starts: StreamOffsets = streams.map(({ streamId }) => [streamId, ownStarts?.get(streamId) ?? 0]);
  const responses = await Promise.all(senderIds.map((senderId) => queues.neededLetters(senderId, [starts])));
  return responses.flatMap((response) => response?.result ?? []);
}
