/**
 * Appends the batches of an import exactly once, however often the import is run. It keeps no local state:
 *
 * - The producer id is a hash of all batches, and batch n has sequence n. Different input can never be taken for a duplicate.
 * - Batch n is sent only after all earlier ones are durable. So if the server has seen n, the import can skip to n.
 * - The epoch is the partition count that the first run routed by. A later run must use the same count even if the topic has grown, or
 *   it would send stored records to partitions that have not seen them.
 *
 * The client's producers cannot do this, because their batches depend on timing.
 */
import { isStreamError } from "../../client/core/stream-error.ts";
import type { PicoTopic } from "../../client/pico/topic.ts";
import type { TopicState } from "../../client/topic/handle.ts";
import { assert } from "../../lib/assert.ts";
import { OFFSET_MAX } from "../../lib/limits.ts";
import type { Batch } from "./batches.ts";

/** 128 bits. The id then fits one of a stream's producer slots. */
const ID_DIGITS = 32;
const ELASTIC_EPOCH = 0;

export function producerIdOf(digests: readonly string[], label: string): string {
  const hasher = new Bun.CryptoHasher("sha256").update(JSON.stringify(label));
  for (const digest of digests) hasher.update(digest);
  return `pico-import-${hasher.digest("hex").slice(0, ID_DIGITS)}`;
}

export class BatchProducer {
  readonly #topic: PicoTopic;
  readonly #id: string;
  /** Null for an elastic topic. */
  readonly #partitions: number | null;
  readonly #signal: AbortSignal;
  /** Every batch below this is known to be durable. */
  #durableCount = 0;

  private constructor(topic: PicoTopic, id: string, partitions: number | null, signal: AbortSignal) {
    this.#topic = topic;
    this.#id = id;
    this.#partitions = partitions;
    this.#signal = signal;
  }

  static async open(topic: PicoTopic, { partitions }: TopicState, id: string, signal: AbortSignal): Promise<BatchProducer> {
    const earlier = partitions === null || partitions === 1 ? null : await findEpoch(topic, id, partitions, signal);
    return new BatchProducer(topic, id, earlier ?? partitions, signal);
  }

  /** Resolves, once the batch is durable, with the number of its records that were not stored before. Call it for one batch at a time. */
  async append(batch: Batch, seq: number): Promise<number> {
    if (seq < this.#durableCount) return 0;
    const partitions = this.#partitions;
    const options = { producer: { id: this.#id, epoch: partitions ?? ELASTIC_EPOCH, seq }, signal: this.#signal };
    // A row also has its place in the file, and the client rejects members that it cannot store.
    const records = batch.map(({ key, headers, body }) => ({ key, headers, body }));
    if (partitions === 1) {
      const { isDuplicate, producerSeq } = await this.#topic.partition(0).append(records, options);
      this.#durableCount = (producerSeq ?? seq) + 1;
      return isDuplicate ? 0 : batch.length;
    }
    try {
      const { parts } = await this.#topic.append(records, partitions === null ? options : { ...options, partitions });
      return parts.reduce((count, { start, next }) => count + next - (start ?? next), 0);
    } catch (error) {
      if (!isStreamError(error, "stale_sequence")) throw error;
      // The last batch that this segment has seen may be missing from others, so it is sent again.
      this.#durableCount = (error.facts.expectedSeq ?? 1) - 1;
      return 0;
    }
  }
}

/**
 * Returns the epoch of an earlier run, or null if no partition knows the producer. The request stores nothing: a partition that knows
 * the producer rejects epoch 0 and reports its own, and any other rejects a first sequence above 0.
 */
async function findEpoch(topic: PicoTopic, id: string, partitions: number, signal: AbortSignal): Promise<number | null> {
  for (let partition = 0; partition < partitions; partition++) {
    const rejection = await topic
      .partition(partition)
      .append("", { producer: { id, epoch: 0, seq: OFFSET_MAX }, signal })
      .then(
        () => null,
        (error: unknown) => error,
      );
    assert(rejection !== null, "the server accepted an append with an impossible producer sequence");
    if (isStreamError(rejection, "fenced") && rejection.facts.producerEpoch !== undefined) return rejection.facts.producerEpoch;
    if (!isStreamError(rejection) || rejection.facts.expectedSeq !== 0) throw rejection;
  }
  return null;
}
