/**
 * Appends a queue's messages to its source, which may be a stream or a topic.
 *
 * - One request is in flight at a time, and the messages that arrive meanwhile share the next, in call order.
 * - Each request has a producer's stamp, so a retry after a lost response stores nothing twice. If the server can no longer recognize
 *   the retry, because another sender took the id or the topic grew, the batch is sent under a new stamp: a queue prefers a duplicate
 *   to a loss.
 * - Unlike a `Producer`, it survives a failure. Messages are independent, so one that is rejected fails only its own call.
 */
import { joinPicoBinaryAppend } from "../../wire/pico-binary-batch.ts";
import {
  CLIENT_ATTEMPTS_MAX,
  PRODUCER_BATCH_BYTES,
  PRODUCER_BATCH_RECORDS,
  PRODUCER_CALLS_WAITING_MAX,
  PRODUCER_QUEUE_BYTES,
} from "../core/limits.ts";
import { isStreamError, readOutcome, type StreamError, type StreamErrorCode } from "../core/stream-error.ts";
import type { ProducerStamp } from "../core/stream-handle.ts";
import { pathOf } from "../core/stream-path.ts";
import type { Transport } from "../http/transport.ts";
import { epochAbove, generateEpoch } from "../producer/epochs.ts";
import { ProducerQueue } from "../producer/queue.ts";
import { appendHeaders, readTopicAppend } from "../topic/append.ts";
import { afterMicrotasks } from "./after-microtasks.ts";

/** All senders share this many producer ids, because a stream remembers each id for days and holds at most 10,000. */
const PRODUCER_IDS = 2048;
/** Messages queued or in flight, and calls waiting for space. A burst of sends is rarely awaited one by one. */
const MESSAGES_MAX = 10 * PRODUCER_CALLS_WAITING_MAX;
/** Short pauses, so that sending resumes soon after a failover. The limit on time ends the retries. */
const RETRY = { attemptsMax: Number.POSITIVE_INFINITY, pauseMsMax: 1000 };
/** The rejections that one message of a batch can cause. */
const MESSAGE_ERRORS: readonly StreamErrorCode[] = ["payload_too_large", "schema_violation", "bad_request"];

interface Outgoing {
  readonly bytes: Uint8Array;
  readonly waiter: { resolve(): void; reject(reason: unknown): void };
}

export class QueueSender {
  readonly #transport: Transport;
  readonly #findSource: () => Promise<string>;
  readonly #queue = new ProducerQueue<Outgoing>({ bytesMax: PRODUCER_QUEUE_BYTES, recordsMax: MESSAGES_MAX, waitingMax: MESSAGES_MAX });
  /** Both are forgotten after a failure, because the queue may have been recreated. */
  #source: string | null = null;
  #stamp: ProducerStamp | null = null;
  #isRunning = false;

  constructor(transport: Transport, findSource: () => Promise<string>) {
    this.#transport = transport;
    this.#findSource = findSource;
  }

  get isIdle(): boolean {
    return !this.#isRunning;
  }

  /** Makes the next batch look the source up again. */
  forgetSource(): void {
    this.#source = null;
  }

  /** Takes an encoded record, and resolves once it is durable. */
  send(bytes: Uint8Array): Promise<void> {
    return new Promise((resolve, reject) => {
      void this.#queue.add({ bytes, waiter: { resolve, reject } });
      if (!this.#isRunning) void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#queue.count > 0) {
      // Callers that the last batch woke get to send again before the next one is cut.
      await afterMicrotasks();
      const batch = this.#queue.take(PRODUCER_BATCH_BYTES, PRODUCER_BATCH_RECORDS);
      await this.#store(batch);
      this.#queue.release(batch);
    }
    this.#isRunning = false;
  }

  /** Settles the call of every message. Halves a rejected batch until the cause is alone. */
  async #store(batch: readonly Outgoing[]): Promise<void> {
    try {
      this.#source ??= await this.#findSource();
      await this.#append(this.#source, joinPicoBinaryAppend(batch.map(({ bytes }) => bytes)));
      for (const { waiter } of batch) waiter.resolve();
    } catch (error) {
      if (this.#source !== null && isStreamError(error) && !error.isOutcomeUnknown && MESSAGE_ERRORS.includes(error.code)) {
        if (batch.length === 1) return batch[0]?.waiter.reject(error);
        await this.#store(batch.slice(0, batch.length >> 1));
        return this.#store(batch.slice(batch.length >> 1));
      }
      this.#source = null;
      this.#stamp = null;
      for (const { waiter } of batch) waiter.reject(error);
    }
  }

  async #append(source: string, body: Uint8Array<ArrayBuffer>): Promise<void> {
    const budget = this.#transport.budget({ ...RETRY, ...this.#transport.retry });
    for (let restamps = 0; ; ) {
      const stamp = this.#stamp ?? this.#newStamp();
      this.#stamp = stamp;
      try {
        const headers = appendHeaders(stamp, null);
        const response = await this.#transport.attempt({ method: "POST", path: pathOf(source), headers, body, isRepeatable: true });
        readOutcome(() => readTopicAppend(response));
        this.#stamp = { ...stamp, seq: stamp.seq + 1 };
        return;
      } catch (error) {
        if (isStreamError(error) && isStampRejected(error) && restamps++ < CLIENT_ATTEMPTS_MAX) this.#stamp = this.#replace(stamp, error);
        else await budget.again(error);
      }
    }
  }

  #newStamp(): ProducerStamp {
    const { seams } = this.#transport;
    return { id: `queue-sender-${Math.floor(seams.random.fraction() * PRODUCER_IDS)}`, epoch: generateEpoch(seams, true), seq: 0 };
  }

  /** A new sender takes its id over. One that has lost its id moves on, so that two do not fence each other in turn. */
  #replace({ id, seq }: ProducerStamp, { facts: { producerEpoch } }: StreamError): ProducerStamp {
    const epoch = seq === 0 && producerEpoch !== undefined ? epochAbove(producerEpoch, this.#transport.seams.random, true) : null;
    return epoch === null ? this.#newStamp() : { id, epoch, seq: 0 };
  }
}

/** A stream that was recreated, or that has forgotten an idle producer, expects sequence 0. */
function isStampRejected({ code, facts }: StreamError): boolean {
  return code === "fenced" || facts.expectedSeq !== undefined || (code === "conflict" && facts.partitions !== undefined);
}
