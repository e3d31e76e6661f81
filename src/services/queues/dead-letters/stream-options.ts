/**
 * Records in the cluster's metadata where this queue sends its dead letters, by setting an option on each of two streams:
 *
 * - `deadLettersOf:{queue id}` on the stream of dead letters. This queue may deliver a redriven job straight from that stream, and then
 *   needs the record. Another queue that has the stream as its source finds this one by the option, and asks it before a trim or a delete.
 * - `deadLetterStream` on the hidden stream that has this queue's state, with the id of the stream of dead letters. It matters if the
 *   dead letters' stream is missing after a restore. If the option is there, the backup was made after that stream's creation, so the
 *   stream was deleted on purpose. If not, the backup may be older than the stream, so `lost-dead-letters.ts` looks for dead letters to
 *   append again.
 */
import { unavailable } from "../../../lib/errors.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { QueueContext } from "../core/context.ts";
import { DEAD_STREAM_OPTION, deadLetterSenders, isRecordedDeadLetterStream, queuesOf, senderOptionOf } from "../definitions/directory.ts";

export class DeadLetterStreamOptions {
  #isBeingSet = false;

  constructor(
    private readonly context: QueueContext,
    private readonly metadata: Metadata,
  ) {}

  /**
   * Starts to set both options, if they are missing. That needs the database, and dead letters must be stored even while it is
   * down, so nothing waits for this. The queue's periodic upkeep calls it again.
   */
  setInBackground(): void {
    const stream = this.#streamWithoutSenderOption();
    const unrecordedId = this.#unrecordedStreamId();
    if ((stream === null && unrecordedId === null) || this.#isBeingSet) return;
    this.#isBeingSet = true;
    const changes: Promise<void>[] = [];
    if (stream !== null) changes.push(this.#setSenderOption(stream));
    if (unrecordedId !== null) changes.push(this.#setOptions(this.context.queueId, { [DEAD_STREAM_OPTION]: unrecordedId }));
    const setting = Promise.all(changes).finally(() => {
      this.#isBeingSet = false;
    });
    this.context.inBackground(setting);
  }

  /**
   * Call it before a redrive, so that no other queue trims the dead letters from which the jobs will be delivered. It waits only if
   * `deadLettersOf` is missing and another queue reads the stream.
   */
  async ensure(): Promise<void> {
    const { state, view } = this.context;
    const stream = this.#streamWithoutSenderOption();
    if (stream !== null && queuesOf(view, state.config.settings.deadLetters).length > 0) await this.#setSenderOption(stream);
    else this.setInBackground();
  }

  /** Call it before an erasure of the stream of dead letters, which finds the queue by the option `deadLettersOf`. */
  async ensureForErasure(): Promise<void> {
    const stream = this.#streamWithoutSenderOption();
    if (stream !== null) await this.#setSenderOption(stream);
  }

  /**
   * Returns the stream of dead letters if it should have the option `deadLettersOf` and lacks it. It should while it holds dead letters or
   * redriven jobs of this queue, and while dead letters are on their way to it, because an erasure of the stream must wait for those.
   */
  #streamWithoutSenderOption(): StreamEntry | null {
    const { state, view, ledger, queueId } = this.context;
    const streams = streamsOf(view, state.config.settings.deadLetters);
    const [first] = streams;
    if (first === undefined || deadLetterSenders(first).includes(queueId)) return null;
    const hasLetters = ledger.count > 0 || state.entries.counts.dead > 0;
    return hasLetters || streams.some(({ streamId }) => ledger.firstRedrivenOffset(streamId) !== null) ? first : null;
  }

  /** Returns the id that the option `deadLetterStream` should have, or null if it has that id or the queue has no dead letters. */
  #unrecordedStreamId(): number | null {
    const { state, view, ledger, queueId } = this.context;
    const streamId = state.totals.appended?.streamId;
    return streamId === undefined || ledger.count === 0 || isRecordedDeadLetterStream(view, queueId, streamId) ? null : streamId;
  }

  /** Sets `deadLettersOf` for this queue, and removes it for the queues that have been deleted. */
  async #setSenderOption(stream: StreamEntry): Promise<void> {
    const { view, queueId } = this.context;
    const deleted = deadLetterSenders(stream).filter((senderId) => liveEntry(view, senderId) === null);
    // Null removes an option.
    const options = { ...Object.fromEntries(deleted.map((senderId) => [senderOptionOf(senderId), null])), [senderOptionOf(queueId)]: true };
    // If the dead letters go to a topic, the option is set on the topic, and not on one of its segments.
    await this.#setOptions(stream.segment?.topicId ?? stream.streamId, options);
  }

  async #setOptions(scopeId: number, options: Readonly<Record<string, number | boolean | null>>): Promise<void> {
    const { state, clock } = this.context;
    const name = state.config.settings.deadLetters;
    const outcome = await awaitOutcome(clock, this.metadata.propose({ type: "set_options", scopeId, options, retention: {} }), name);
    if (!outcome.applied) throw unavailable(`${name} cannot be changed now (${outcome.code})`);
  }
}
