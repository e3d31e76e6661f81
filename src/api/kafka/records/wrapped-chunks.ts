/** Turns wrapped batches into the chunks of a response. Those in pooled memory are moved together, so that one write sends many. */

import { kafkaBytesOf } from "../../../engine/kafka-batch/wrapping.ts";
import type { RecordBatchView } from "../../../engine/records/record-batch-view.ts";
import { assert } from "../../../lib/assert.ts";
import type { Loan } from "../../../lib/buffer-pool.ts";

/** The size of the Kafka batch inside a wrapped one. */
export function sentBytesOf(batch: RecordBatchView): number {
  return batch.end - batch.bodiesStart;
}

/** If the `loan` holds some of the batches, they are moved within its memory, which destroys their headers. Otherwise all are copied to it. */
export function chunksOfWrapped(batches: readonly RecordBatchView[], loan?: Loan): readonly Uint8Array[] {
  if (loan === undefined || batches.length === 0) return batches.map(kafkaBytesOf);
  return batches.some(({ bytes }) => loan.holds(bytes)) ? joinInPlace(loan, batches) : [joinInto(loan, batches)];
}

/** Batches outside the loan's memory belong to a cache, so they stay as they are. */
function joinInPlace(loan: Loan, batches: readonly RecordBatchView[]): Uint8Array[] {
  const chunks: Uint8Array[] = [];
  for (let at = 0, first = batches[0]; first !== undefined; first = batches[at]) {
    if (!loan.holds(first.bytes)) {
      chunks.push(kafkaBytesOf(first));
      at += 1;
      continue;
    }
    const memory = new Uint8Array(first.bytes.buffer);
    const start = first.bytes.byteOffset + first.bodiesStart;
    let end = start;
    for (let batch = batches[at]; batch?.bytes.buffer === memory.buffer; batch = batches[++at]) {
      const { byteOffset } = batch.bytes;
      assert(byteOffset + batch.bodiesStart >= end, "the batches of a page are stored in order");
      memory.copyWithin(end, byteOffset + batch.bodiesStart, byteOffset + batch.end);
      end += sentBytesOf(batch);
    }
    chunks.push(memory.subarray(start, end));
  }
  return chunks;
}

function joinInto(loan: Loan, batches: readonly RecordBatchView[]): Uint8Array {
  const joined = loan.take(batches.reduce((sum, batch) => sum + sentBytesOf(batch), 0));
  let at = 0;
  for (const batch of batches) {
    joined.set(kafkaBytesOf(batch), at);
    at += sentBytesOf(batch);
  }
  return joined;
}
