/**
 * Notes in the view that this queue has appended dead letters to a stream. A queue that reads that stream can then find this one, and asks
 * it before a trim or a delete, because a redriven job is delivered from its letter.
 *
 * The queue's own entry notes the stream too. That outlives the stream, so a delete can be told from a backup that is older than the stream.
 */
import { unavailable } from "../../../lib/errors.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { streamsOf } from "../../cluster/units.ts";
import { isKnownLetterStream, LETTER_STREAM_OPTION, letterOptionOf, letterSendersOf, queuesOf } from "../directory.ts";
import type { QueueContext } from "../messages/context.ts";

export class SenderMark {
  #isBeingSet = false;

  constructor(
    private readonly context: QueueContext,
    private readonly metadata: Metadata,
  ) {}

  /**
   * Starts to set the marks that are missing. That needs the database, and dead letters must be stored even while it is down, so nothing
   * waits for this. The upkeep repeats it.
   */
  setInBackground(): void {
    const stream = this.#unmarkedStream();
    const unnotedId = this.#unnotedStreamId();
    if ((stream === null && unnotedId === null) || this.#isBeingSet) return;
    this.#isBeingSet = true;
    const changes: Promise<void>[] = [];
    if (stream !== null) changes.push(this.#set(stream));
    if (unnotedId !== null) changes.push(this.#setOptions(this.context.queueId, { [LETTER_STREAM_OPTION]: unnotedId }));
    const setting = Promise.all(changes).finally(() => {
      this.#isBeingSet = false;
    });
    this.context.inBackground(setting);
  }

  /** Call it before a redrive that leaves jobs in the stream. It waits only if the mark is missing and another queue reads the stream. */
  async ensure(): Promise<void> {
    const { state, view } = this.context;
    const stream = this.#unmarkedStream();
    if (stream !== null && queuesOf(view, state.config.settings.deadLetters).length > 0) await this.#set(stream);
    else this.setInBackground();
  }

  #unmarkedStream(): StreamEntry | null {
    const { state, view, ledger, queueId } = this.context;
    const streams = streamsOf(view, state.config.settings.deadLetters);
    const [first] = streams;
    if (first === undefined || letterSendersOf(first).includes(queueId)) return null;
    return ledger.count > 0 || streams.some(({ streamId }) => ledger.redrivenFloor(streamId) !== null) ? first : null;
  }

  #unnotedStreamId(): number | null {
    const { state, view, ledger, queueId } = this.context;
    const streamId = state.totals.appended?.streamId;
    return streamId === undefined || ledger.count === 0 || isKnownLetterStream(view, queueId, streamId) ? null : streamId;
  }

  /** Also removes the marks of queues that have been deleted. */
  async #set(stream: StreamEntry): Promise<void> {
    const { view, queueId } = this.context;
    const deleted = letterSendersOf(stream).filter((senderId) => liveEntry(view, senderId) === null);
    const options = { ...Object.fromEntries(deleted.map((senderId) => [letterOptionOf(senderId), null])), [letterOptionOf(queueId)]: true };
    await this.#setOptions(stream.segment?.topicId ?? stream.streamId, options);
  }

  async #setOptions(scopeId: number, options: Readonly<Record<string, number | boolean | null>>): Promise<void> {
    const { state, clock } = this.context;
    const name = state.config.settings.deadLetters;
    const outcome = await awaitOutcome(clock, this.metadata.propose({ type: "set_options", scopeId, options, retention: {} }), name);
    if (!outcome.applied) throw unavailable(`${name} cannot be changed now (${outcome.code})`);
  }
}
