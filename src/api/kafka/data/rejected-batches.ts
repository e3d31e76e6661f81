/**
 * Keeps a producer's batches in order before the stream knows the producer. A first sequence other than 0 has two causes. Either the
 * earlier batches are done with, because the topic was created again or the stream has forgotten the producer. Or an earlier batch
 * was rejected, here or by another node, and is still to be retried.
 *
 * Clients resend their oldest batch first. So such a batch gets a retriable error, and is accepted if it comes again and no earlier
 * one has been seen. It never gets `OUT_OF_ORDER_SEQUENCE_NUMBER`, which is fatal for librdkafka.
 */
import type { Clock } from "../../../lib/clock.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { isSequenceAfter } from "../../../services/streams/sessions/kafka-append.ts";
import type { BatchProducer } from "../records/produce-batch.ts";

const PRODUCERS_MAX = 20_000;
/** Longer than clients wait for a response, so that no batch sent before the rejection is still in flight. */
const REMEMBERED_MS = 120_000;
/** No topic has a longer name, but a rejected request may. */
const TOPIC_LENGTH_MAX = 249;
/**
 * The Produce version of kafkajs, which must not be made to retry: if one partition of a request fails, it gives the sequences of the
 * others to its next request, whose records then pass for duplicates. It never has two batches of a partition in flight.
 */
const KAFKAJS_VERSION = 7;

export interface SentBatch {
  readonly topic: string;
  readonly partition: number;
  readonly producer: BatchProducer;
}

interface Rejection {
  readonly sequence: number;
  /** Null if the partition did not exist. */
  readonly streamId: number | null;
  readonly atMs: number;
}

/** The oldest rejected batch of each producer and partition, until a batch is accepted. */
export class RejectedBatches {
  readonly #oldest = new LruMap<string, Rejection>(PRODUCERS_MAX);

  constructor(private readonly clock: Pick<Clock, "monotonicMs">) {}

  /** Whether a stream that does not know the producer may write the batch. `version` is that of the Produce request. */
  mayBeFirst(batch: SentBatch, streamId: number, version: number): boolean {
    const oldest = this.#oldestSequence(batch, streamId);
    return oldest === null ? version === KAFKAJS_VERSION : oldest === batch.producer.baseSequence;
  }

  /** For a batch whose records the client may send again. */
  noteRejected(batch: SentBatch, streamId: number | null): void {
    if (this.#followsRejected(batch, streamId)) return;
    this.#oldest.set(keyOf(batch), { sequence: batch.producer.baseSequence, streamId, atMs: this.clock.monotonicMs() });
  }

  /** For a batch that the client gives up, so that the next one does not wait for it. */
  noteAbandoned(batch: SentBatch, streamId: number | null): void {
    if (!this.#followsRejected(batch, streamId)) this.#oldest.delete(keyOf(batch));
  }

  noteAccepted(batch: SentBatch): void {
    if (this.#oldest.size > 0) this.#oldest.delete(keyOf(batch));
  }

  #followsRejected(batch: SentBatch, streamId: number | null): boolean {
    const oldest = this.#oldestSequence(batch, streamId);
    return oldest !== null && isSequenceAfter(batch.producer.baseSequence, oldest);
  }

  /** Ignores a rejection by a deleted topic of the same name, whose leader may have accepted the batch since. */
  #oldestSequence(batch: SentBatch, streamId: number | null): number | null {
    const found = this.#oldest.size === 0 ? undefined : this.#oldest.get(keyOf(batch));
    if (found === undefined || this.clock.monotonicMs() - found.atMs > REMEMBERED_MS) return null;
    return found.streamId === null || found.streamId === streamId ? found.sequence : null;
  }
}

function keyOf({ topic, partition, producer }: SentBatch): string {
  return `${producer.producerId}/${producer.producerEpoch}/${partition}/${topic.slice(0, TOPIC_LENGTH_MAX)}`;
}
