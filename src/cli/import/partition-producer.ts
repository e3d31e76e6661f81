/**
 * Appends the batches of one part to the partitions that its exported rows came from, exactly once. See `batch-producer.ts`.
 *
 * A partition takes no gaps in a producer's sequence, so each counts the batches that have records for it. That count never exceeds the
 * batch's own number, so if any partition has seen sequence n, all batches before n are durable.
 */
import type { PicoTopic } from "../../client/pico/topic.ts";
import type { ImportProducer } from "../../domain/import-producer.ts";
import { type Batch, toAppended } from "./batches.ts";
import { EncodedBatch } from "./encoded-batch.ts";

/** Marks the producers that append in this way. The epochs of the others are partition counts, which are far lower. */
export const PARTITION_EPOCH = 1_000_000;

interface PartitionProgress {
  nextSeq: number;
  /** Every sequence below this is known to be durable. */
  durableCount: number;
}

export class PartitionProducer {
  readonly #progress = new Map<number, PartitionProgress>();

  /** `earlier` is what the server knows about this id. */
  constructor(
    private readonly topic: PicoTopic,
    private readonly id: string,
    private readonly earlier: ImportProducer | null,
    private readonly signal: AbortSignal,
  ) {}

  /** Like `BatchProducer.append`. It must get every batch, in order. */
  async append(batch: Batch | EncodedBatch, batchNumber: number): Promise<number> {
    const isDurable = batchNumber < (this.earlier?.lastSeq ?? 0);
    const records = batch instanceof EncodedBatch ? batch.decode() : batch;
    const appends = [...Map.groupBy(records, ({ origin }) => origin?.segment ?? 0)].map(async ([partition, rows]) => {
      const progress = this.#progress.get(partition) ?? { nextSeq: 0, durableCount: 0 };
      this.#progress.set(partition, progress);
      const seq = progress.nextSeq++;
      if (isDurable || seq < progress.durableCount) return 0;
      const options = { producer: { id: this.id, epoch: PARTITION_EPOCH, seq }, signal: this.signal };
      const { isDuplicate, producerSeq } = await this.topic.partition(partition).append(rows.map(toAppended), options);
      progress.durableCount = (producerSeq ?? seq) + 1;
      return isDuplicate ? 0 : rows.length;
    });
    // No request may outlive a failure.
    await Promise.allSettled(appends);
    return (await Promise.all(appends)).reduce((sum, count) => sum + count, 0);
  }
}
