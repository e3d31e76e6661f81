/**
 * Keeps a producer's batches in order before the stream knows the producer. A stream accepts any sequence from an unknown producer,
 * since it may have forgotten it. But if the first batch was rejected, the next one in flight must not be taken for that case.
 */
import type { Clock } from "../../lib/clock.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import type { BatchProducer } from "../records/produce-batch.ts";

const PRODUCERS_MAX = 20_000;
/** Longer than clients wait for a response, so that no batch sent before the rejection is still in flight. */
const REMEMBERED_MS = 120_000;
/** No topic has a longer name, but a rejected request may. */
const TOPIC_LENGTH_MAX = 249;

export interface SentBatch {
  readonly topic: string;
  readonly partition: number;
  readonly producer: BatchProducer;
}

/** The lowest rejected sequence of each producer and partition, until a batch is accepted. */
export class RejectedBatches {
  readonly #lowest = new LruMap<string, { readonly sequence: number; readonly atMs: number }>(PRODUCERS_MAX);

  constructor(private readonly clock: Pick<Clock, "monotonicMs">) {}

  lowestSequence(batch: SentBatch): number | null {
    const found = this.#lowest.size === 0 ? undefined : this.#lowest.get(keyOf(batch));
    return found === undefined || this.clock.monotonicMs() - found.atMs > REMEMBERED_MS ? null : found.sequence;
  }

  noteRejected(batch: SentBatch): void {
    const sequence = batch.producer.baseSequence;
    if (sequence <= (this.lowestSequence(batch) ?? sequence)) this.#lowest.set(keyOf(batch), { sequence, atMs: this.clock.monotonicMs() });
  }

  noteAccepted(batch: SentBatch): void {
    if (this.#lowest.size > 0) this.#lowest.delete(keyOf(batch));
  }
}

function keyOf({ topic, partition, producer }: SentBatch): string {
  return `${producer.producerId}/${producer.producerEpoch}/${partition}/${topic.slice(0, TOPIC_LENGTH_MAX)}`;
}
