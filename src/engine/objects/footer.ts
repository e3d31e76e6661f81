/**
 * The metadata at the end of a data object, called its head: the filter, top index and footer, which locate everything
 * else. It is read and validated once per object, cached as one buffer, and decoded in place.
 */
import { ByteReader } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { PicoError } from "../../lib/errors.ts";
import { BloomFilter } from "./bloom-filter.ts";
import { type DataObjectFooter, decodeFooter, IndexEntries, indexEntryBytes } from "./format.ts";

/** The identity and size of an object according to the cluster metadata. */
export interface ObjectIdentity {
  readonly clusterId: string;
  readonly objectId: number;
  readonly sizeBytes: number;
}

export class DataObjectHead {
  readonly footer: DataObjectFooter;
  /** Index entries of the leaves. */
  readonly recordLeaves: IndexEntries;
  readonly stateLeaves: IndexEntries;
  readonly #filter: BloomFilter | null;

  /** `bytes` is the object from its filter to its end, already validated by `checkHead`. */
  constructor(bytes: Uint8Array, what: string) {
    const { footer } = decodeFooter(bytes, what);
    const { filterLength, recordLeafCount, stateLeafCount } = footer;
    const entryBytes = indexEntryBytes(footer.version);
    this.footer = footer;
    this.#filter = filterLength === 0 ? null : BloomFilter.decode(new ByteReader(bytes, 0, filterLength, what));
    this.recordLeaves = new IndexEntries(bytes, filterLength, recordLeafCount, entryBytes);
    this.stateLeaves = new IndexEntries(bytes, filterLength + recordLeafCount * entryBytes, stateLeafCount, entryBytes);
  }

  /** False only if the object holds neither records nor the tail state of the stream. */
  mayContain(streamId: number): boolean {
    const { first, last } = this.footer;
    if (streamId < first.streamId || streamId > last.streamId) return false;
    return this.#filter === null || this.#filter.mayContain(streamId);
  }
}

/**
 * Returns the position of the head in the object, according to the footer at the end of `bytes`. Throws `corrupt` if the
 * footer is corrupt or belongs to another object.
 */
export function headStart(bytes: Uint8Array, identity: ObjectIdentity, what: string): number {
  const { footer, footerLength } = decodeFooter(bytes, what);
  if (footer.objectId !== identity.objectId || footer.clusterId !== identity.clusterId) {
    const message = `${what}: holds object ${footer.objectId} of cluster ${footer.clusterId}, not object ${identity.objectId} of ${identity.clusterId}`;
    throw new PicoError("corrupt", message, { where: what });
  }
  const topLength = (footer.recordLeafCount + footer.stateLeafCount) * indexEntryBytes(footer.version);
  const end = footer.filterPosition + footer.filterLength + footer.topLength + footerLength;
  if (footer.topLength !== topLength || end !== identity.sizeBytes) {
    throw new PicoError("corrupt", `${what}: its sections do not add up to its size of ${identity.sizeBytes} bytes`, { where: what });
  }
  return footer.filterPosition;
}

/** Throws `corrupt` if the filter and top index do not match their checksum. */
export function checkHead(bytes: Uint8Array, what: string): void {
  const { footer } = decodeFooter(bytes, what);
  if (checksum64(bytes.subarray(0, footer.filterLength + footer.topLength)) !== footer.headChecksum) {
    throw new PicoError("corrupt", `${what}: the filter or the top index is corrupt`, { where: what });
  }
}
