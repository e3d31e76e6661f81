/**
 * Scans a whole data object in order, for merging. It reads the index first, then record and state blocks on demand.
 * See `scan-source.ts` for the errors.
 */
import { concatBytes } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import { BlockScan } from "./block-scan.ts";
import { checkHead, DataObjectHead, headStart } from "./footer.ts";
import { type DataObjectFooter, IndexEntries, type IndexEntry } from "./format.ts";
import { OBJECT_HEAD_READ_BYTES } from "./limits.ts";
import { RecordScan } from "./record-scan.ts";
import { corrupt, type ScanDeps, ScanSource } from "./scan-source.ts";
import { StateScan } from "./state-scan.ts";

export class ObjectScan {
  private constructor(
    readonly entry: ObjectEntry,
    readonly footer: DataObjectFooter,
    /** Index entries of the record blocks and of the state blocks, in order. */
    readonly recordEntries: readonly IndexEntry[],
    readonly stateEntries: readonly IndexEntry[],
    readonly records: RecordScan,
    readonly states: StateScan,
  ) {}

  /** Reads the object's head and leaves. `windowBytes` limits how many bytes of blocks one request reads. */
  static async open(deps: ScanDeps, entry: ObjectEntry, windowBytes: number): Promise<ObjectScan> {
    const object = new ScanSource(deps, entry);
    const readFrom = Math.max(0, object.sizeBytes - OBJECT_HEAD_READ_BYTES);
    let end = await object.read(readFrom, object.sizeBytes);
    let from = readFrom;
    const extendTo = async (position: number) => {
      if (position >= from) return;
      end = concatBytes([await object.read(position, from), end]);
      from = position;
    };
    const identity = { clusterId: deps.clusterId, objectId: object.objectId, sizeBytes: object.sizeBytes };
    const start = object.checked(from, object.sizeBytes, (what) => headStart(end, identity, what));
    await extendTo(start);
    const head = object.checked(start, object.sizeBytes, (what) => {
      const bytes = end.subarray(start - from);
      checkHead(bytes, what);
      return new DataObjectHead(bytes, what);
    });
    const { footer } = head;
    await extendTo(leavesStart(head, start));
    const leaf = ({ position, length, checksum }: IndexEntry) =>
      object.checked(position, position + length, (what) => {
        const bytes = end.subarray(position - from, position - from + length);
        if (position < from || bytes.length !== length || checksum64(bytes) !== checksum)
          throw corrupt(what, "a leaf's checksum does not match");
        return [...all(IndexEntries.ofLeaf(bytes, footer.version))];
      });
    const recordEntries = [...all(head.recordLeaves)].flatMap(leaf);
    const stateEntries = [...all(head.stateLeaves)].flatMap(leaf);
    const records = new RecordScan(new BlockScan(object, recordEntries, footer.last.streamId, windowBytes, deps.releaseRecords));
    const states = new StateScan(new BlockScan(object, stateEntries, footer.last.streamId, windowBytes));
    return new ObjectScan(entry, footer, recordEntries, stateEntries, records, states);
  }
}

function leavesStart(head: DataObjectHead, start: number): number {
  return [...all(head.recordLeaves), ...all(head.stateLeaves)].reduce((lowest, { position }) => Math.min(lowest, position), start);
}

function* all(entries: IndexEntries): Generator<IndexEntry> {
  for (let at = 0; at < entries.count; at++) yield entries.at(at);
}
