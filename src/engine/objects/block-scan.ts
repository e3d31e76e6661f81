/**
 * Iterates over the blocks of one section of a data object, validating each against its index entry. The index shows what
 * comes next, so unneeded blocks are skipped without being read. Blocks are read a window at a time, and the next window is
 * prefetched. A block larger than the window is not prefetched, and stays in memory only while it is processed.
 */
import { assert } from "../../lib/assert.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { freeBuffer } from "../../lib/memory.ts";
import { readU32, readU64 } from "../records/record-batch-view.ts";
import { DIRECTORY_ENTRY_BYTES, type IndexEntry, isCompressed, PART_COUNT_BYTES, partCountOf } from "./format.ts";
import { corrupt, type ScanSource } from "./scan-source.ts";

/** One stream's part of a block. */
interface BlockPart {
  readonly streamId: number;
  readonly start: number;
  readonly end: number;
}

/** A block that has been read and validated. */
interface OpenBlock {
  readonly bytes: Uint8Array;
  readonly parts: readonly BlockPart[];
  readonly entry: IndexEntry;
  /** Names the block in errors. */
  readonly what: string;
  partAt: number;
}

/** The blocks from the object position `start` up to the block at index `endAt`. */
interface Window<Bytes> {
  readonly start: number;
  readonly endAt: number;
  readonly bytes: Bytes;
}

/** A cursor over one section. It is either on a part of an open block or before an unread block. */
export class BlockScan {
  #at = 0;
  #block: OpenBlock | null = null;
  #window: Window<Uint8Array> | null = null;
  #prefetched: Window<Promise<Uint8Array>> | null = null;
  /** The last window that was read, unless one of its blocks was decompressed. */
  #releasable: Uint8Array | null = null;

  constructor(
    readonly object: ScanSource,
    private readonly entries: readonly IndexEntry[],
    private readonly lastStreamId: number,
    private readonly windowBytes: number,
    /** Gets a window once the scan has moved on to the next. Only what the caller took from it may still refer to it. */
    private readonly release?: (window: Uint8Array) => void,
  ) {}

  /** Stream id of the next part, or null at the end. */
  get streamId(): number | null {
    if (this.#block !== null) return this.#block.parts[this.#block.partAt]?.streamId ?? null;
    return this.entries[this.#at]?.streamId ?? null;
  }

  /** The index entry of the next, unread block. Null if a block is open or the scan has ended. */
  get unread(): IndexEntry | null {
    return this.#block === null ? (this.entries[this.#at] ?? null) : null;
  }

  /** Skips the next block without reading it. */
  skipUnread(): void {
    assert(this.#block === null, "the block is not read");
    this.#at += 1;
  }

  /** True if the next block is unread and contains only one stream. */
  get isUnreadOfOneStream(): boolean {
    const entry = this.unread;
    if (entry === null) return false;
    return (this.entries[this.#at + 1]?.streamId ?? this.lastStreamId) === entry.streamId;
  }

  /** True if the next block is unread, and contains only streams with lower ids. */
  isUnreadBelow(streamId: number): boolean {
    return this.unread !== null && (this.entries[this.#at + 1]?.streamId ?? this.lastStreamId) < streamId;
  }

  /** First offset of the block after the next one, or null if that block starts with another stream. */
  get offsetAfterUnread(): number | null {
    const next = this.entries[this.#at + 1];
    return next !== undefined && next.streamId === this.unread?.streamId ? next.offset : null;
  }

  get isOpen(): boolean {
    return this.#block !== null;
  }

  /** Estimates the stored size of the current part. If the next block continues it, that is likely to add as much, up to half a block. */
  estimatePartBytes(): number {
    const { entry } = this.block;
    const { streamId, start, end } = this.part;
    const bytes = ((end - start) * entry.length) / entry.logicalLength;
    const next = this.entries[this.#at + 1];
    return next?.streamId === streamId ? bytes + Math.min(bytes, next.length / 2) : bytes;
  }

  /** Starts reading the window that begins with the block at index `at`. A failure is thrown only if the window is needed. */
  prefetch(at = this.#at): void {
    const first = this.entries[at];
    if (first === undefined || first.length > this.windowBytes) return;
    this.#prefetched = this.#fetchWindow(at, first);
    this.#prefetched.bytes.catch(() => {});
  }

  /** Reads the next block, unless one is open. */
  async open(): Promise<void> {
    this.#block ??= await this.#read();
  }

  get block(): OpenBlock {
    assert(this.#block !== null, "the block is read");
    return this.#block;
  }

  /** The current part of the open block. */
  get part(): BlockPart {
    const { parts, partAt } = this.block;
    const part = parts[partAt];
    assert(part !== undefined, "the scan is on a part");
    return part;
  }

  /** Runs a check on the open block, and names the block in any error. */
  checked<Result>(check: (what: string) => Result): Result {
    const { entry, what } = this.block;
    return this.object.checked(entry.position, entry.position + entry.length, check, what);
  }

  /** Advances past the current part. */
  next(): void {
    const { block } = this;
    block.partAt += 1;
    if (block.partAt < block.parts.length) return;
    if (this.object.deps.freesBlocks === true && isCompressed(block.entry)) freeBuffer(block.bytes);
    this.#block = null;
    this.#at += 1;
  }

  /** Consumes the next block, which must be unread, and returns it as it is stored. */
  async takeStored(): Promise<Uint8Array> {
    const entry = this.unread;
    assert(entry !== null, "the block is not read");
    const stored = await this.#readStored(entry);
    this.#at += 1;
    return stored;
  }

  async #readStored(entry: IndexEntry): Promise<Uint8Array> {
    const { position, length, checksum } = entry;
    if (this.#window === null || this.#at >= this.#window.endAt) this.#window = await this.#readWindow(entry);
    const bytes = this.#window.bytes.subarray(position - this.#window.start, position - this.#window.start + length);
    if (this.#at + 1 >= this.#window.endAt) this.#window = null;
    return this.object.checked(position, position + length, (what) => {
      if (checksum64(bytes) !== checksum) throw corrupt(what, "the checksum does not match");
      return bytes;
    });
  }

  async #read(): Promise<OpenBlock> {
    const entry = this.entries[this.#at];
    assert(entry !== undefined, "a scan is not at its end");
    const stored = await this.#readStored(entry);
    // Decompression leaves more garbage than the window, so a collection is needed anyway.
    if (isCompressed(entry)) this.#releasable = null;
    const bytes = isCompressed(entry) ? await this.object.decompress(entry, stored) : stored;
    return this.object.checked(entry.position, entry.position + entry.length, (what) => {
      const parts = partsOf(bytes, what);
      if (parts[0]?.streamId !== entry.streamId) throw corrupt(what, "a block's first stream does not match its index entry");
      const following = this.entries[this.#at + 1]?.streamId ?? this.lastStreamId;
      if ((parts.at(-1)?.streamId ?? 0) > following) throw corrupt(what, "a block's last stream is out of order");
      return { bytes, parts, entry, what, partAt: 0 };
    });
  }

  async #readWindow(first: IndexEntry): Promise<Window<Uint8Array>> {
    if (this.#releasable !== null) this.release?.(this.#releasable);
    this.#releasable = null;
    const prefetched = this.#prefetched;
    this.#prefetched = null;
    const window = prefetched !== null && this.#at < prefetched.endAt ? prefetched : this.#fetchWindow(this.#at, first);
    const bytes = await this.object.deps.idle(window.bytes);
    this.prefetch(window.endAt);
    if (bytes.length <= this.windowBytes && window.endAt < this.entries.length) this.#releasable = bytes;
    return { ...window, bytes };
  }

  /** Starts reading the block at index `at` and as many following blocks as fit into a window. */
  #fetchWindow(at: number, { position: start }: IndexEntry): Window<Promise<Uint8Array>> {
    let end = start;
    let endAt = at;
    for (let entry = this.entries[endAt]; entry !== undefined && entry.position === end; entry = this.entries[endAt]) {
      if (endAt > at && end + entry.length - start > this.windowBytes) break;
      end += entry.length;
      endAt += 1;
    }
    return { start, endAt, bytes: this.object.fetch(start, end) };
  }
}

/** Decodes a block's directory. Throws `corrupt` if it is malformed. */
function partsOf(block: Uint8Array, what: string): readonly BlockPart[] {
  const count = partCountOf(block);
  const directoryStart = block.length - PART_COUNT_BYTES - count * DIRECTORY_ENTRY_BYTES;
  if (count < 1 || directoryStart < 0) throw corrupt(what, "a block without a directory");
  const parts: BlockPart[] = [];
  for (let at = 0; at < count; at++) {
    const entryAt = directoryStart + at * DIRECTORY_ENTRY_BYTES;
    const streamId = readU64(block, entryAt);
    const start = readU32(block, entryAt + 8);
    const end = at + 1 === count ? directoryStart : readU32(block, entryAt + DIRECTORY_ENTRY_BYTES + 8);
    const before = parts.at(-1);
    if (start !== (before?.end ?? 0) || end <= start || end > directoryStart) throw corrupt(what, "a block's parts are not contiguous");
    if (before !== undefined && streamId <= before.streamId) throw corrupt(what, "a block's parts are out of order");
    parts.push({ streamId, start, end });
  }
  return parts;
}
