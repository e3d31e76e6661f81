/** Iterates over the record batches of a data object in order. */
import { assert } from "../../lib/assert.ts";
import { RecordBatchView } from "../records/record-batch-view.ts";
import type { BlockScan } from "./block-scan.ts";
import { type IndexEntry, isCompressed } from "./format.ts";
import { BLOCK_BYTES_TARGET } from "./limits.ts";
import { corrupt } from "./scan-source.ts";

export class RecordScan {
  /** Position of the next batch, relative to the start of its part. */
  #batchAt = 0;
  #batch: RecordBatchView | null = null;
  /** The record position after the last batch consumed. */
  #consumed = { streamId: -1, offset: 0 };

  constructor(private readonly blocks: BlockScan) {}

  /** Stream id of the next batch, or null at the end. */
  get streamId(): number | null {
    return this.blocks.streamId;
  }

  /** False if `open` must be awaited before `batch`. An await for each batch would cost more than merging a small one. */
  get isOpen(): boolean {
    return this.blocks.isOpen;
  }

  /** True if the next block is unread, and other streams may follow its first. A block above the target size has only one batch. */
  get isBeforeSharedBlock(): boolean {
    const entry = this.blocks.unread;
    return entry !== null && !this.blocks.isUnreadOfOneStream && entry.logicalLength <= BLOCK_BYTES_TARGET;
  }

  /** Estimates the stream's stored bytes in the blocks that it shares with others. The first of them must be open. */
  estimateSharedBytes(): number {
    return this.blocks.estimatePartBytes();
  }

  /** Starts reading the first blocks. */
  prefetch(): void {
    this.blocks.prefetch();
  }

  open(): Promise<void> {
    return this.blocks.open();
  }

  /** Returns the offset of the next batch, without reading an unread block. */
  offset(): number {
    return this.blocks.unread?.offset ?? this.batch().baseOffset;
  }

  /** Returns the next batch without consuming it. Its block must be open. */
  batch(): RecordBatchView {
    if (this.#batch !== null) return this.#batch;
    const { block, part } = this.blocks;
    const { entry } = block;
    const isFirstOfBlock = block.partAt === 0 && this.#batchAt === 0;
    this.#batch = this.blocks.checked((what) => {
      const batch = new RecordBatchView(block.bytes, part.start + this.#batchAt);
      if (batch.end > part.end) throw corrupt(what, "a batch extends past its part");
      if (isFirstOfBlock && batch.baseOffset !== entry.offset) throw corrupt(what, "a block's first offset does not match its index entry");
      const { streamId, offset } = this.#consumed;
      if (part.streamId < streamId || (part.streamId === streamId && batch.baseOffset < offset)) {
        throw corrupt(what, `the records of stream ${part.streamId} are out of order`);
      }
      return batch;
    });
    return this.#batch;
  }

  /** Advances past the batch that `batch` returned. */
  next(): void {
    const batch = this.#batch;
    assert(batch !== null, "the batch has been read");
    const { part } = this.blocks;
    this.#consumed = { streamId: part.streamId, offset: batch.endOffset };
    this.#batch = null;
    this.#batchAt = batch.end - part.start;
    if (batch.end < part.end) return;
    this.#batchAt = 0;
    this.blocks.next();
  }

  /** The next block, if it is unread and compressed, and the index shows that it holds consecutive records of one stream. */
  get copyableBlock(): IndexEntry | null {
    const entry = this.blocks.unread;
    return entry !== null && isCompressed(entry) && this.blocks.offsetAfterUnread === entry.offset + entry.recordCount ? entry : null;
  }

  /** Consumes `copyableBlock`, and returns it without decompressing it. */
  takeBlock(): Promise<Uint8Array> {
    const entry = this.copyableBlock;
    assert(entry !== null, "the block can be copied");
    this.#consumed = { streamId: entry.streamId, offset: entry.offset + entry.recordCount };
    return this.blocks.takeStored();
  }

  /** Skips the stream's batches that lie entirely below `offset`, without reading blocks if possible. */
  async skipBelow(streamId: number, offset: number): Promise<void> {
    while (this.streamId === streamId) {
      if (this.blocks.unread !== null) {
        const isBelow = this.blocks.isUnreadOfOneStream && (this.blocks.offsetAfterUnread ?? Number.POSITIVE_INFINITY) <= offset;
        const isAll = offset === Number.POSITIVE_INFINITY && this.blocks.isUnreadOfOneStream;
        if (isBelow || isAll) {
          this.blocks.skipUnread();
          continue;
        }
      }
      if (!this.isOpen) await this.open();
      if (this.batch().endOffset > offset) return;
      this.next();
    }
  }

  /** Skips the streams with lower ids. Reads only the one block that they may share with the given stream. */
  async skipToStream(streamId: number): Promise<void> {
    while ((this.streamId ?? streamId) < streamId) {
      if (this.blocks.isUnreadBelow(streamId)) {
        this.blocks.skipUnread();
        continue;
      }
      if (!this.isOpen) await this.open();
      this.batch();
      this.next();
    }
  }

  /** Skips the rest of the stream. */
  skipStream(streamId: number): Promise<void> {
    return this.skipBelow(streamId, Number.POSITIVE_INFINITY);
  }
}
