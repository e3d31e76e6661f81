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
  readonly #entries: LruMap<string, readonly RecordBatchView[]>;

  constructor(bytesMax: number = AMPLE_BUDGETS.unwrapCacheBytes) {
    this.#entries = new LruMap(bytesMax);
  }

  get sizeBytes(): number {
    return this.#entries.weight;
  }

  resize(bytesMax: number): void {
    this.#entries.resize(bytesMax);
  }

  find(streamId: number, batch: RecordBatchView): readonly RecordBatchView[] | undefined {
    return this.#entries.touch(keyOf(streamId, batch));
  }

  /** Unwraps a batch that `find` did not find. `streamId` is the stream that wrote it. Throws `corrupt`. */
  add(streamId: number, batch: RecordBatchView): readonly RecordBatchView[] {
    const batches = unwrapBatch(batch);
    this.#entries.set(keyOf(streamId, batch), batches, costOf(batches));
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
