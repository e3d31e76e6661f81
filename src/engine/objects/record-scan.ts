/** The records of a data object in order, batch by batch. */
import { assert } from "../../lib/assert.ts";
import { RecordBatchView } from "../records/record-batch-view.ts";
import type { BlockScan } from "./block-scan.ts";
import { corrupt } from "./scan-source.ts";

export class RecordScan {
  /** Where the batch that comes next begins in the part; 0: at its begin. */
  #batchAt = 0;
  #batch: RecordBatchView | null = null;
  /** Behind the last batch passed. */
  #passed = { streamId: -1, offset: 0 };

  constructor(private readonly blocks: BlockScan) {}

  /** Of the records that come next; null at the end. */
  get streamId(): number | null {
    return this.blocks.streamId;
  }

  /** Offset of the records that come next. A block that is not read is not read for it. */
  async offset(): Promise<number> {
    return this.blocks.unread?.offset ?? (await this.batch()).baseOffset;
  }

  /** The batch that comes next. */
  async batch(): Promise<RecordBatchView> {
    if (this.#batch !== null) return this.#batch;
    const isFirstOfBlock = this.blocks.unread !== null;
    const { block, part } = await this.blocks.part();
    const { entry } = block;
    this.#batch = this.blocks.object.checked(entry.position, entry.position + entry.length, (what) => {
      const batch = new RecordBatchView(block.bytes, part.start + this.#batchAt);
      if (batch.end > part.end) throw corrupt(what, "a batch reaches into another part");
      if (isFirstOfBlock && batch.baseOffset !== entry.offset)
        throw corrupt(what, "a block begins with another offset than its index says");
      const { streamId, offset } = this.#passed;
      if (part.streamId < streamId || (part.streamId === streamId && batch.baseOffset < offset)) {
        throw corrupt(what, `the records of stream ${part.streamId} are out of order`);
      }
      return batch;
    });
    return this.#batch;
  }

  /** Steps behind the batch that `batch` gave. */
  async next(): Promise<void> {
    const batch = this.#batch;
    assert(batch !== null, "the batch was looked at");
    const { part } = await this.blocks.part();
    this.#passed = { streamId: part.streamId, offset: batch.endOffset };
    this.#batch = null;
    this.#batchAt = batch.end - part.start;
    if (batch.end < part.end) return;
    this.#batchAt = 0;
    this.blocks.next();
  }

  /** Passes the records of the stream that lie below `offset`, but for a batch that reaches over it; unread where that can be. */
  async skipBelow(streamId: number, offset: number): Promise<void> {
    while (this.streamId === streamId) {
      if (this.blocks.unread !== null) {
        const isPassed = this.blocks.isUnreadOfOneStream && (this.blocks.offsetBehindUnread ?? Number.POSITIVE_INFINITY) <= offset;
        const isAll = offset === Number.POSITIVE_INFINITY && this.blocks.isUnreadOfOneStream;
        if (isPassed || isAll) {
          this.blocks.passUnread();
          continue;
        }
      }
      if ((await this.batch()).endOffset > offset) return;
      await this.next();
    }
  }

  /** Passes what is left of the stream. */
  skipStream(streamId: number): Promise<void> {
    return this.skipBelow(streamId, Number.POSITIVE_INFINITY);
  }
}
