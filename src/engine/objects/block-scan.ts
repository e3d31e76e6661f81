/**
 * The blocks of one section of a data object, in order, each checked against its index entry. What comes next is known
 * from the index before any block is read: a block that nobody needs is passed over unread. Many are read at once, and
 * one that is larger than such a window is in memory only while it is worked on.
 */
import { assert } from "../../lib/assert.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { readU32, readU64 } from "../records/record-batch-view.ts";
import { DIRECTORY_ENTRY_BYTES, type IndexEntry, PART_COUNT_BYTES } from "./format.ts";
import { corrupt, type ScannedObject } from "./scan-source.ts";

/** A part of a stream in a block. */
interface BlockPart {
  readonly streamId: number;
  readonly start: number;
  readonly end: number;
}

/** A block that is read and checked. */
interface OpenBlock {
  readonly bytes: Uint8Array;
  readonly parts: readonly BlockPart[];
  /** For errors. */
  readonly entry: IndexEntry;
  partAt: number;
}

/** The blocks of one section. It stands on a part, or before a block that is not read yet. */
export class BlockScan {
  #at = 0;
  #block: OpenBlock | null = null;
  /** Bytes read ahead, of the entries `[firstAt, endAt)`. */
  #window: { readonly bytes: Uint8Array; readonly start: number; readonly endAt: number } | null = null;

  constructor(
    readonly object: ScannedObject,
    private readonly entries: readonly IndexEntry[],
    private readonly lastStreamId: number,
    private readonly windowBytes: number,
  ) {}

  /** Of what comes next; null at the end. */
  get streamId(): number | null {
    if (this.#block !== null) return this.#block.parts[this.#block.partAt]?.streamId ?? null;
    return this.entries[this.#at]?.streamId ?? null;
  }

  /** The entry of the block that comes next and is not read; null where one is open, or at the end. */
  get unread(): IndexEntry | null {
    return this.#block === null ? (this.entries[this.#at] ?? null) : null;
  }

  /** Passes over a block that is not read. */
  passUnread(): void {
    assert(this.#block === null, "the block is not read");
    this.#at += 1;
  }

  /** The block that comes next holds nothing but the stream that it begins with. */
  get isUnreadOfOneStream(): boolean {
    const entry = this.unread;
    if (entry === null) return false;
    return (this.entries[this.#at + 1]?.streamId ?? this.lastStreamId) === entry.streamId;
  }

  /** Offset that the block behind the one that comes next begins with, where that is of the same stream; else null. */
  get offsetBehindUnread(): number | null {
    const next = this.entries[this.#at + 1];
    return next !== undefined && next.streamId === this.unread?.streamId ? next.offset : null;
  }

  /** The open block and the part it stands on; reads the block where that is not done. */
  async part(): Promise<{ readonly block: OpenBlock; readonly part: BlockPart }> {
    this.#block ??= await this.#open();
    const part = this.#block.parts[this.#block.partAt];
    assert(part !== undefined, "a scan stands on a part");
    return { block: this.#block, part };
  }

  /** Steps behind the part that it stands on. */
  next(): void {
    const block = this.#block;
    assert(block !== null, "the block is read");
    block.partAt += 1;
    if (block.partAt < block.parts.length) return;
    this.#block = null;
    this.#at += 1;
  }

  async #open(): Promise<OpenBlock> {
    const entry = this.entries[this.#at];
    assert(entry !== undefined, "a scan is not at its end");
    const { position, length, checksum } = entry;
    if (this.#window === null || this.#at >= this.#window.endAt) this.#window = await this.#readWindow(entry);
    const bytes = this.#window.bytes.subarray(position - this.#window.start, position - this.#window.start + length);
    if (this.#at + 1 >= this.#window.endAt) this.#window = null;
    return this.object.checked(position, position + length, (what) => {
      if (checksum64(bytes) !== checksum) throw corrupt(what, "the checksum does not match");
      const parts = partsOf(bytes, what);
      if (parts[0]?.streamId !== entry.streamId) throw corrupt(what, "a block begins with another stream than its index says");
      const following = this.entries[this.#at + 1]?.streamId ?? this.lastStreamId;
      if ((parts.at(-1)?.streamId ?? 0) > following) throw corrupt(what, "a block ends with a stream that comes later");
      return { bytes, parts, entry, partAt: 0 };
    });
  }

  /** The block and the ones behind it, as many as a window takes. */
  async #readWindow(first: IndexEntry) {
    let end = first.position;
    let endAt = this.#at;
    for (let entry = this.entries[endAt]; entry !== undefined && entry.position === end; entry = this.entries[endAt]) {
      if (endAt > this.#at && end + entry.length - first.position > this.windowBytes) break;
      end += entry.length;
      endAt += 1;
    }
    return { bytes: await this.object.read(first.position, end), start: first.position, endAt };
  }
}

/** The directory of a block. Throws `corrupt` where it makes no sense. */
function partsOf(block: Uint8Array, what: string): readonly BlockPart[] {
  const count = block.length < PART_COUNT_BYTES ? 0 : readU32(block, block.length - PART_COUNT_BYTES);
  const directoryStart = block.length - PART_COUNT_BYTES - count * DIRECTORY_ENTRY_BYTES;
  if (count < 1 || directoryStart < 0) throw corrupt(what, "a block without a directory");
  const parts: BlockPart[] = [];
  for (let at = 0; at < count; at++) {
    const entryAt = directoryStart + at * DIRECTORY_ENTRY_BYTES;
    const streamId = readU64(block, entryAt);
    const start = readU32(block, entryAt + 8);
    const end = at + 1 === count ? directoryStart : readU32(block, entryAt + DIRECTORY_ENTRY_BYTES + 8);
    const before = parts.at(-1);
    if (start !== (before?.end ?? 0) || end <= start || end > directoryStart)
      throw corrupt(what, "a block's parts do not follow each other");
    if (before !== undefined && streamId <= before.streamId) throw corrupt(what, "a block's parts are out of order");
    parts.push({ streamId, start, end });
  }
  return parts;
}
