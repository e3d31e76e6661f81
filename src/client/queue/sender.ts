/**
 * Appends a queue's messages to its source, which may be a stream or a topic.
 *
 * - One request is in flight at a time, and the messages that arrive meanwhile share the next, in call order.
 * - Each request has a producer's stamp, so a retry after a lost response stores nothing twice. If the server can no longer recognize
 *   the retry, because another sender took the id or the topic grew, the batch is sent under a new stamp: a queue prefers a duplicate
 *   to a loss.
 * - Unlike a `Producer`, it survives a failure. Messages are independent, so one that is rejected fails only its own call.
 */

import { hashKey, hashKeyless } from "../../lib/key-hash.ts";
import { formatRef, UNKNOWN_ORIGIN } from "../../wire/jobs.ts";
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
import { acksOf, appendHeaders, readTopicAppend, type TopicAppendResult } from "../topic/append.ts";
import { afterMicrotasks } from "./after-microtasks.ts";
import { FAILOVER_RETRY, type QueueRoutes, type QueueStatus } from "./routes.ts";

/** All senders share this many producer ids, because a stream remembers each id for days and holds at most 10,000. */
const PRODUCER_IDS = 2048;
/** Messages queued or in flight, and calls waiting for space. A burst of sends is rarely awaited one by one. */
const MESSAGES_MAX = 10 * PRODUCER_CALLS_WAITING_MAX;
/** The rejections that one message of a batch can cause. */
const MESSAGE_ERRORS: readonly StreamErrorCode[] = ["payload_too_large", "schema_violation", "bad_request"];

interface Outgoing {
  readonly bytes: Uint8Array;
  readonly keyHash: number | null;
  readonly waiter: { resolve(ref: string): void; reject(reason: unknown): void };
}

export class QueueSender {
  readonly #transport: Transport;
  readonly #routes: QueueRoutes;
  readonly #queue = new ProducerQueue<Outgoing>({ bytesMax: PRODUCER_QUEUE_BYTES, recordsMax: MESSAGES_MAX, waitingMax: MESSAGES_MAX });
  /** Both are forgotten after a failure, because the queue may have been recreated. */
  #source: Pick<QueueStatus, "source" | "refPrefix"> | null = null;
  #stamp: ProducerStamp | null = null;
  #isRunning = false;
  #layout: { readonly version: number | null; readonly partitions: number } | null = null;

  constructor(transport: Transport, routes: QueueRoutes) {
    this.#transport = transport;
    this.#routes = routes;
  }

  get isIdle(): boolean {
    return !this.#isRunning;
  }

  /** Makes the next batch look the source up again. */
  forgetSource(): void {
    this.#source = null;
  }

  /** Takes an encoded record, and resolves with its reference once it is durable. */
  send(bytes: Uint8Array, key: Uint8Array | null): Promise<string> {
    return new Promise((resolve, reject) => {
      void this.#queue.add({ bytes, keyHash: key && hashKey(key), waiter: { resolve, reject } });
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
      this.#source ??= await this.#transport.repeat(() => this.#routes.describe(undefined), undefined);
      const { source, refPrefix = "0" } = this.#source;
      const [stamp, result] = await this.#append(source, joinPicoBinaryAppend(batch.map(({ bytes }) => bytes)));
      // The messages are stored, so a failure to find them must not make their callers send them again.
      const refs = await this.#refsOf(batch, refPrefix, stamp, result).catch(() => []);
      for (const [at, { waiter }] of batch.entries()) waiter.resolve(refs[at] ?? formatRef(refPrefix, UNKNOWN_ORIGIN));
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

  /** The response to a retry has no offsets, and one from several partitions does not say how many there are. The server then finds them. */
  async #refsOf(batch: readonly Outgoing[], prefix: string, stamp: ProducerStamp, result: TopicAppendResult): Promise<string[]> {
    const { parts, version } = result;
    // A topic that was created again has the same versions, but makes the sender start a new epoch.
    if (stamp.seq === 0) this.#layout = null;
    const keyless = hashKeyless(stamp.id, stamp.epoch, stamp.seq);
    const hashes = batch.map(({ keyHash }) => keyHash ?? keyless);
    const acks = parts.length === 1 || this.#layout?.version === version ? acksOf(parts, hashes, this.#layout?.partitions ?? null) : [];
    const refs = acks.flatMap(({ segment: segmentId, seq: offset, timestampMs }) =>
      offset === null || timestampMs === null ? [] : formatRef(prefix, { segmentId, offset, timestampMs }),
    );
    if (refs.length === batch.length) return refs;
    const found = await this.#routes.repeat("POST", "/locate", undefined, { ...stamp, digests: batch.map(({ bytes }) => hashKey(bytes)) });
    this.#layout = { version, partitions: Number(found.partitions) };
    return found.refs as string[];
  }

  async #append(source: string, body: Uint8Array<ArrayBuffer>): Promise<[ProducerStamp, TopicAppendResult]> {
    const budget = this.#transport.budget({ ...FAILOVER_RETRY, ...this.#transport.retry });
    for (let restamps = 0; ; ) {
      const stamp = this.#stamp ?? this.#newStamp();
      this.#stamp = stamp;
      try {
        const headers = appendHeaders(stamp, null);
        const response = await this.#transport.attempt({ method: "POST", path: pathOf(source), headers, body, isRepeatable: true });
        const result = readOutcome(() => readTopicAppend(response));
        this.#stamp = { ...stamp, seq: stamp.seq + 1 };
        return [stamp, result];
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
