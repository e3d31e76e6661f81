/**
 * The format of a mirrored snapshot: parts that hold the rows, and a manifest, written last, that lists the parts with their
 * checksums. After the common header (`object-format.ts`):
 *
 *     part      u64 index, varint number of the part from 0, varint count of rows, rows: text key, varint length
 *               and value
 *     manifest  u64 index, 16 row id at the index, varint count of rows, u64 their sum, varint count of parts,
 *               for each: varint bytes, u64 its checksum
 */
import type { SnapshotHead, SnapshotRow, SnapshotRows } from "../../io/sql/sql-store.ts";
import { freeBuffer } from "../../lib/memory.ts";
import {
  beginMirrorObject,
  corruptObject,
  type MirroredCluster,
  manifestKey,
  openMirrorObject,
  partKey,
  sealMirrorObject,
} from "./object-format.ts";

/** Enough for the two lengths that precede a row's key and value. */
const ROW_LENGTHS_BYTES = 6;

export interface SnapshotManifest {
  readonly head: SnapshotHead;
  readonly parts: readonly { readonly bytes: number; readonly checksum: bigint }[];
}

export function encodeSnapshotPart(cluster: MirroredCluster, index: number, part: number, rows: SnapshotRows): Uint8Array {
  const out = beginMirrorObject("part", cluster);
  out.u64(index);
  out.varint(part);
  out.varint(rows.length);
  // Growing by doubling would take four times the part's size.
  let bytes = 0;
  for (const { key, value } of rows) bytes += key.length + value.length + ROW_LENGTHS_BYTES;
  out.reserve(bytes);
  for (const { key, value } of rows) {
    out.text(key);
    out.lengthPrefixed(value);
  }
  const sealed = sealMirrorObject(out);
  freeBuffer(out.buffer);
  return sealed;
}

/** Decodes each row when an iteration reaches it. That throws the same errors as `openMirrorObject`. */
export function* decodeSnapshotPart(bytes: Uint8Array, clusterId: string, index: number, part: number): Generator<SnapshotRow> {
  const key = partKey(clusterId, index, part);
  const { reader } = openMirrorObject(bytes, "part", clusterId, key);
  if (reader.u64() !== index || reader.varint() !== part) throw corruptObject(key, "its index or part number does not match its key");
  const count = reader.varint();
  if (count > reader.remaining) throw corruptObject(key, `invalid row count ${count}`);
  for (let at = 0; at < count; at++) yield { key: reader.text(), value: reader.lengthPrefixed().slice() };
  reader.expectEnd();
}

export function encodeSnapshotManifest(cluster: MirroredCluster, { head, parts }: SnapshotManifest): Uint8Array {
  const out = beginMirrorObject("manifest", cluster);
  out.u64(head.index);
  out.bytes(Uint8Array.fromHex(head.rowId));
  out.varint(head.rowCount);
  out.bigU64(head.rowSum);
  out.varint(parts.length);
  for (const { bytes, checksum } of parts) {
    out.varint(bytes);
    out.bigU64(checksum);
  }
  return sealMirrorObject(out);
}

/** Throws the same errors as `openMirrorObject`. */
export function decodeSnapshotManifest(
  bytes: Uint8Array,
  clusterId: string,
  index: number,
): SnapshotManifest & { readonly clusterIdentity: string } {
  const key = manifestKey(clusterId, index);
  const { reader, clusterIdentity } = openMirrorObject(bytes, "manifest", clusterId, key);
  if (reader.u64() !== index) throw corruptObject(key, "its index does not match its key");
  const head = { index, rowId: reader.bytes(16).toHex(), rowCount: reader.varint(), rowSum: reader.bigU64() };
  const count = reader.varint();
  if (count > reader.remaining) throw corruptObject(key, `invalid part count ${count}`);
  const parts = Array.from({ length: count }, () => ({ bytes: reader.varint(), checksum: reader.bigU64() }));
  reader.expectEnd();
  return { head, parts, clusterIdentity };
}
