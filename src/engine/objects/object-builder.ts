/** One data object while it is built: its blocks, and then its index and footer. `writer.ts` decides what goes into it. */

import { assert } from "../../lib/assert.ts";
import { ByteWriter, utf8Encoder } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { freeBuffer } from "../../lib/memory.ts";
import { KIB } from "../../lib/units.ts";
import type { ObjectSummary, RecordPosition } from "../../metadata/commands/command.ts";
import type { BlockCompressor } from "./block-codec.ts";
import { BlockSectionWriter } from "./block-section-writer.ts";
import { BloomFilter } from "./bloom-filter.ts";
import {
  COMPRESSION_VERSION,
  DATA_OBJECT_MAGIC,
  type DataObjectFooter,
  encodeFooter,
  encodeIndexEntry,
  INDEX_ENTRY_BYTES_MAX,
  type IndexEntry,
  indexEntryBytes,
  isCompressed,
} from "./format.ts";

/** Size limit of a data object's top-level index. */
const INDEX_TOP_BYTES_MAX = 64 * KIB;
/** Upper bound for the footer (without the cluster id), the filter's fixed part and other overhead. */
export const OBJECT_FIXED_BYTES = 256;
export const FILTER_BYTES_PER_STREAM = 2;

/** An object's final bytes and the summary that a commit records. */
export interface SealedDataObject {
  /** Exactly the object; shares memory with the draft. */
  readonly bytes: Uint8Array;
  readonly summary: ObjectSummary;
}

/** A complete object that has no id yet. */
export class DataObjectDraft {
  constructor(
    private readonly out: ByteWriter,
    private readonly footer: Omit<DataObjectFooter, "objectId">,
    private readonly footerStart = out.length,
  ) {}

  /** Bytes without the footer. */
  get byteLength(): number {
    return this.footerStart;
  }

  /** The buffer that holds the object. */
  get buffer(): Uint8Array {
    return this.out.buffer;
  }

  seal(objectId: number): SealedDataObject {
    const { level, streamCount, recordCount, first, last } = this.footer;
    this.out.length = this.footerStart;
    encodeFooter(this.out, { ...this.footer, objectId });
    const bytes = this.out.written();
    return { bytes, summary: { objectId, level, sizeBytes: bytes.length, streamCount, recordCount, first, last } };
  }
}

export class ObjectBuilder {
  readonly out = new ByteWriter();
  readonly records: BlockSectionWriter;
  /** A separate buffer, appended after the record blocks when the object is built. */
  readonly states = new BlockSectionWriter(new ByteWriter(4096));
  readonly streamIds: number[] = [];
  /** The lowest version that can hold the batches. */
  version = 1;
  first: RecordPosition | null = null;
  last: RecordPosition | null = null;

  constructor(compressor: BlockCompressor | null) {
    this.out.bytes(utf8Encoder.encode(DATA_OBJECT_MAGIC));
    this.records = new BlockSectionWriter(this.out, compressor);
  }

  get isEmpty(): boolean {
    return this.first === null;
  }

  extendRange(streamId: number, firstOffset: number, lastOffset: number): void {
    this.first ??= { streamId, offset: firstOffset };
    this.last = { streamId, offset: lastOffset };
    if (this.streamIds.at(-1) !== streamId) this.streamIds.push(streamId);
  }

  /** Upper bound of the object's length if it were finished now. The open record block counts as full. */
  bytesBound(blockBytesTarget: number): number {
    const openBlock = this.records.blockBytes;
    const blockCount = this.records.blockCount + this.states.blockCount + 2;
    return (
      this.out.length +
      Math.max(0, blockBytesTarget - openBlock) +
      this.states.out.length +
      this.states.blockBytes +
      blockCount * 2 * INDEX_ENTRY_BYTES_MAX +
      this.streamIds.length * FILTER_BYTES_PER_STREAM +
      OBJECT_FIXED_BYTES
    );
  }

  /** Appends the state blocks and the index. Every block must have ended and be in its stored form. */
  build(clusterId: string, level: number, leafBytes: number): DataObjectDraft {
    const { out, records, states, first, last } = this;
    assert(first !== null && last !== null, "an object holds a stream");
    assert(records.waitingBytes === 0, "an object's blocks are compressed before it is taken");
    const version = records.entries.some(isCompressed) ? COMPRESSION_VERSION : this.version;
    const statesStart = out.length;
    out.bytes(states.out.written());
    freeBuffer(states.out.buffer);
    const stateEntries = states.entries.map((entry) => ({ ...entry, position: entry.position + statesStart }));
    const recordLeaves = writeLeaves(out, records.entries, leafBytes, version);
    const stateLeaves = writeLeaves(out, stateEntries, leafBytes, version);
    const filterPosition = out.length;
    if (level === 0) BloomFilter.of(this.streamIds).encode(out);
    const filterLength = out.length - filterPosition;
    for (const leaf of [...recordLeaves, ...stateLeaves]) encodeIndexEntry(out, leaf, version);
    const topLength = out.length - filterPosition - filterLength;
    assert(topLength <= INDEX_TOP_BYTES_MAX, "the top index is within its limit");
    return new DataObjectDraft(out, {
      level,
      streamCount: this.streamIds.length,
      recordCount: records.entries.reduce((sum, { recordCount }) => sum + recordCount, 0),
      first,
      last,
      recordLeafCount: recordLeaves.length,
      stateLeafCount: stateLeaves.length,
      filterPosition,
      filterLength,
      topLength,
      headChecksum: checksum64(out.buffer.subarray(filterPosition, out.length)),
      clusterId,
      version,
    });
  }
}

/** Writes index entries in leaves and returns one entry for each leaf. */
function writeLeaves(out: ByteWriter, entries: readonly IndexEntry[], leafBytes: number, version: number): IndexEntry[] {
  const entriesPerLeaf = Math.max(1, Math.floor(leafBytes / indexEntryBytes(version)));
  const leaves: IndexEntry[] = [];
  for (let from = 0; from < entries.length; from += entriesPerLeaf) {
    const position = out.length;
    const first = entries[from];
    assert(first !== undefined, "a leaf has an entry");
    for (const entry of entries.slice(from, from + entriesPerLeaf)) encodeIndexEntry(out, entry, version);
    const length = out.length - position;
    const checksum = checksum64(out.buffer.subarray(position, out.length));
    leaves.push({ streamId: first.streamId, offset: first.offset, position, length, checksum, logicalLength: length, recordCount: 0 });
  }
  return leaves;
}
