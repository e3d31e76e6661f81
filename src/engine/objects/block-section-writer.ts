/**
 * Writes consecutive blocks of a data object and collects their index entries. See `format.ts` for the layout. Parts must
 * be written in ascending order of stream id.
 *
 * With a compressor, each block starts to be compressed as soon as it ends, while the next ones are written. `compress` then replaces
 * the blocks in the buffer and closes the gaps. Until then they stay unchanged, because another thread may be reading them.
 */
import { assert } from "../../lib/assert.ts";
import type { ByteWriter } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import type { BlockCompressor } from "./block-codec.ts";
import { DIRECTORY_ENTRY_BYTES, type IndexEntry, PART_COUNT_BYTES } from "./format.ts";
import { COMPRESSED_BLOCK_BYTES_MAX } from "./limits.ts";

/** A block that would keep more than this share of its size is stored as it is, which saves every reader the decompression. */
const COMPRESSED_SHARE_MAX = 7 / 8;
/** Wrapped batches are otherwise served as they are stored, so decompression would multiply the cost of a fetch. */
const WRAPPED_SHARE_MAX = 1 / 2;
const SAMPLE_BYTES = 2048;
const COMPRESSED_BLOCK_BYTES_MIN = 128;
/** Once this many blocks of a stream in a row have gained too little, only one in as many is tried. */
const FUTILE_BLOCKS = 8;

/** A block that has ended, but whose stored form is not decided yet. */
interface WaitingBlock {
  readonly entry: Omit<IndexEntry, "checksum">;
  /** Null, or resolves to null, if the block stays as it is. */
  readonly frame: Promise<Uint8Array | null> | null;
}

export class BlockSectionWriter {
  /** Index entries of the blocks that are in their stored form. Positions are relative to the start of `out`. */
  readonly entries: IndexEntry[] = [];
  /** The size of the ended blocks before compression. */
  logicalBytes = 0;
  /** The size of the blocks that wait for `compress`. */
  waitingBytes = 0;
  #waiting: WaitingBlock[] = [];
  #blockStart: number;
  #firstOffset = 0;
  #recordCount = 0;
  /** The bytes of wrapped batches in the open block, and those of them that their producer has compressed. */
  #wrappedBytes = 0;
  #precompressedBytes = 0;
  /** The latest attempts that gained too little. */
  #futile = { streamId: -1, count: 0 };
  /** The open block's directory. */
  #streamIds: number[] = [];
  #starts: number[] = [];

  constructor(
    readonly out: ByteWriter,
    private readonly compressor: BlockCompressor | null = null,
  ) {
    this.#blockStart = out.length;
  }

  /** The number of ended blocks. */
  get blockCount(): number {
    return this.entries.length + this.#waiting.length;
  }

  /** Current size of the open block including its directory, or 0 if no block is open. */
  get blockBytes(): number {
    if (this.#starts.length === 0) return 0;
    return this.out.length - this.#blockStart + this.#starts.length * DIRECTORY_ENTRY_BYTES + PART_COUNT_BYTES;
  }

  /** The number of offsets that the open block covers. */
  get blockOffsetCount(): number {
    return this.#recordCount;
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

  /** Counts records that were written to the open block. */
  noteRecords(count: number): void {
    this.#recordCount += count;
  }

  noteWrapped(bytes: number, isCompressed: boolean): void {
    this.#wrappedBytes += bytes;
    if (isCompressed) this.#precompressedBytes += bytes;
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
    const entry = { streamId, offset: this.#firstOffset, position, length, logicalLength: length, recordCount: this.#recordCount };
    this.#push(entry, this.#startCompressing(streamId, this.out.buffer.subarray(position, this.out.length)));
    this.#streamIds = [];
    this.#starts = [];
    this.#recordCount = 0;
    this.#wrappedBytes = 0;
    this.#precompressedBytes = 0;
  }

  /** Appends a block of another object as it is stored there. */
  copyBlock(entry: IndexEntry, stored: Uint8Array): void {
    assert(this.#starts.length === 0, "no block is open");
    const position = this.out.length;
    this.out.bytes(stored);
    this.#push({ ...entry, position }, null);
  }

  /** Brings the ended blocks into their stored form. Nothing may be written until this resolves. */
  async compress(): Promise<void> {
    const waiting = this.#waiting;
    const start = waiting[0]?.entry.position;
    if (start === undefined) return;
    const { length: end } = this.out;
    const frames = await Promise.all(waiting.map(({ frame }) => frame));
    assert(this.out.length === end && this.#waiting === waiting, "nothing is written during compression");
    const { buffer } = this.out;
    let position = start;
    for (const [at, { entry }] of waiting.entries()) {
      const frame = frames[at] ?? null;
      if (frame !== null) buffer.set(frame, position);
      else if (position !== entry.position) buffer.copyWithin(position, entry.position, entry.position + entry.length);
      const length = frame?.length ?? entry.length;
      this.#index({ ...entry, position, length });
      position += length;
    }
    // What follows the waiting blocks is the open block.
    const savedBytes = start + this.waitingBytes - position;
    buffer.copyWithin(position, position + savedBytes, end);
    this.#blockStart -= savedBytes;
    this.out.length -= savedBytes;
    this.#waiting = [];
    this.waitingBytes = 0;
  }

  #startCompressing(streamId: number, block: Uint8Array): WaitingBlock["frame"] {
    const { length } = block;
    if (this.compressor === null || length < COMPRESSED_BLOCK_BYTES_MIN || length > COMPRESSED_BLOCK_BYTES_MAX) return null;
    if (this.#precompressedBytes > length / 2) return null;
    const isFutile = this.#futile.streamId === streamId && this.#futile.count >= FUTILE_BLOCKS;
    if (isFutile && this.blockCount % FUTILE_BLOCKS !== 0) return null;
    const isWrapped = this.#wrappedBytes > length / 2;
    if (isWrapped && !seemsCompressible(block)) {
      this.#noteAttempt(streamId, false);
      return null;
    }
    const bytesMax = length * (isWrapped ? WRAPPED_SHARE_MAX : COMPRESSED_SHARE_MAX);
    const judge = (frame: Uint8Array): Uint8Array | null => {
      const isGain = frame.length <= bytesMax;
      this.#noteAttempt(streamId, isGain);
      return isGain ? frame : null;
    };
    // A compressor that has run out of memory must not stop an upload: the block is just as valid uncompressed.
    return this.compressor.compress(block).then(judge, () => null);
  }

  #noteAttempt(streamId: number, isGain: boolean): void {
    const earlierCount = this.#futile.streamId === streamId ? this.#futile.count : 0;
    this.#futile = { streamId, count: isGain ? 0 : earlierCount + 1 };
  }

  #push(entry: WaitingBlock["entry"], frame: WaitingBlock["frame"]): void {
    this.logicalBytes += entry.logicalLength;
    if (frame === null && this.#waiting.length === 0) {
      this.#index(entry);
      return;
    }
    this.#waiting.push({ entry, frame });
    this.waitingBytes += entry.length;
  }

  #index(entry: WaitingBlock["entry"]): void {
    this.entries.push({ ...entry, checksum: checksum64(this.out.buffer.subarray(entry.position, entry.position + entry.length)) });
  }
}

/** Judges a block of wrapped batches by a sample, because the results of real attempts arrive too late to spare the next blocks. */
function seemsCompressible(block: Uint8Array): boolean {
  const sample = block.subarray(block.length >> 1).subarray(0, SAMPLE_BYTES);
  return Bun.zstdCompressSync(sample, { level: 1 }).length <= sample.length * WRAPPED_SHARE_MAX;
}
