/**
 * Writes consecutive blocks of a data object and collects their index entries. See `format.ts` for the layout. Parts must
 * be written in ascending order of stream id.
 */
import { assert } from "../../lib/assert.ts";
import type { ByteWriter } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { DIRECTORY_ENTRY_BYTES, type IndexEntry, PART_COUNT_BYTES } from "./format.ts";

export class BlockSectionWriter {
  /** Index entries of the finished blocks. Positions are relative to the start of `out`. */
  readonly entries: IndexEntry[] = [];
  #blockStart: number;
  #firstOffset = 0;
  /** The open block's directory. */
  #streamIds: number[] = [];
  #starts: number[] = [];

  constructor(readonly out: ByteWriter) {
    this.#blockStart = out.length;
  }

  /** Current size of the open block including its directory, or 0 if no block is open. */
  get blockBytes(): number {
    if (this.#starts.length === 0) return 0;
    return this.out.length - this.#blockStart + this.#starts.length * DIRECTORY_ENTRY_BYTES + PART_COUNT_BYTES;
  }

  /** Assigns the bytes written to `out` from now on to the stream. `offset` is that of the first record. */
  startPart(streamId: number, offset: number): void {
    const last = this.#streamIds.at(-1);
    if (last === streamId) return;
    assert(last === undefined || last < streamId, "the parts of a block are in the order of stream ids");
    if (last === undefined) {
      this.#blockStart = this.out.length;
      this.#firstOffset = offset;
    }
    this.#streamIds.push(streamId);
    this.#starts.push(this.out.length - this.#blockStart);
  }

  /** Ends the open block, if there is one. */
  endBlock(): void {
    const [streamId] = this.#streamIds;
    if (streamId === undefined) return;
    for (const [i, start] of this.#starts.entries()) {
      this.out.u64(this.#streamIds[i] ?? 0);
      this.out.u32(start);
    }
    this.out.u32(this.#starts.length);
    const position = this.#blockStart;
    const length = this.out.length - position;
    const checksum = checksum64(this.out.buffer.subarray(position, this.out.length));
    this.entries.push({ streamId, offset: this.#firstOffset, position, length, checksum });
    this.#streamIds = [];
    this.#starts = [];
  }
}
