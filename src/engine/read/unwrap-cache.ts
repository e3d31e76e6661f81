/**
 * The native form of recently read wrapped batches. Readers at a tail, and readers whose pages are smaller than a batch, then share
 * one decompression. Only durable batches are read, so a stream and an offset always name the same one.
 */

import { AMPLE_BUDGETS } from "../../domain/memory/memory-budgets.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import { unwrapBatch } from "../kafka-batch/wrapping.ts";
import type { RecordBatchView } from "../records/record-batch-view.ts";

/** The memory that an entry takes in addition to its bytes. */
const ENTRY_OVERHEAD_BYTES = 512;

export class UnwrapCache {
  readonly #entries = new LruMap<string, readonly RecordBatchView[]>(Number.POSITIVE_INFINITY);
  #sizeBytes = 0;

  constructor(private readonly bytesMax: number = AMPLE_BUDGETS.unwrapCacheBytes) {}

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  find(streamId: number, batch: RecordBatchView): readonly RecordBatchView[] | undefined {
    const key = keyOf(streamId, batch);
    const batches = this.#entries.get(key);
    if (batches !== undefined) this.#entries.set(key, batches);
    return batches;
  }

  /** Unwraps a batch that `find` did not find. `streamId` is the stream that wrote it. Throws `corrupt`. */
  add(streamId: number, batch: RecordBatchView): readonly RecordBatchView[] {
    const batches = unwrapBatch(batch);
    this.#entries.set(keyOf(streamId, batch), batches);
    this.#sizeBytes += costOf(batches);
    for (let key = this.#entries.oldestKey; key !== undefined && this.#sizeBytes > this.bytesMax; key = this.#entries.oldestKey) {
      this.#sizeBytes -= costOf(this.#entries.get(key) ?? []);
      this.#entries.delete(key);
    }
    return batches;
  }
}

function keyOf(streamId: number, { baseOffset }: RecordBatchView): string {
  return `${streamId}:${baseOffset}`;
}

/** The batches share one buffer. */
function costOf(batches: readonly RecordBatchView[]): number {
  return ENTRY_OVERHEAD_BYTES + (batches[0]?.bytes.length ?? 0);
}
