/**
 * The format of a mirrored log chunk: consecutive rows, with everything needed to insert them again. After the common header
 * (`object-format.ts`):
 *
 *     u64     index of the first row
 *     u64     start of the mirror's contiguous log when this chunk was written: 1, or the index at which
 *             mirroring resumed after a gap left by truncation
 *     varint  count of rows, at least 1
 *     rows    varint time in ms, 16 row id, i32 node id, varint node epoch, varint batch, varint length and payload
 */
import type { LogRow } from "../../io/sql/sql-store.ts";
import { beginMirrorObject, corruptObject, logKey, type MirroredCluster, openMirrorObject, sealMirrorObject } from "./object-format.ts";

export interface LogChunk {
  /** Ascending without gaps; at least one. */
  readonly rows: readonly LogRow[];
  /** The mirror holds every row from this index to the last row of this chunk. */
  readonly contiguousFrom: number;
}

export function encodeLogChunk(cluster: MirroredCluster, { rows, contiguousFrom }: LogChunk): Uint8Array {
  const out = beginMirrorObject("log", cluster);
  out.u64(rows[0]?.index ?? 0);
  out.u64(contiguousFrom);
  out.varint(rows.length);
  for (const row of rows) {
    out.varint(row.atMs);
    out.bytes(Uint8Array.fromHex(row.rowId));
    out.i32(row.proposer.nodeId);
    out.varint(row.proposer.nodeEpoch);
    out.varint(row.batch);
    out.lengthPrefixed(row.payload);
  }
  return sealMirrorObject(out);
}

/** Throws the same errors as `openMirrorObject`. */
export function decodeLogChunk(
  bytes: Uint8Array,
  clusterId: string,
  first: number,
  key = logKey(clusterId, first),
): LogChunk & { readonly clusterIdentity: string } {
  const { reader, clusterIdentity } = openMirrorObject(bytes, "log", clusterId, key);
  if (reader.u64() !== first) throw corruptObject(key, "its first row does not match its key");
  const contiguousFrom = reader.u64();
  const count = reader.varint();
  if (count === 0 || count > reader.remaining) throw corruptObject(key, `invalid row count ${count}`);
  const rows: LogRow[] = [];
  for (let at = 0; at < count; at++) {
    rows.push({
      index: first + at,
      atMs: reader.varint(),
      rowId: reader.bytes(16).toHex(),
      proposer: { nodeId: reader.i32(), nodeEpoch: reader.varint() },
      batch: reader.varint(),
      payload: reader.lengthPrefixed().slice(),
    });
  }
  reader.expectEnd();
  return { rows, contiguousFrom, clusterIdentity };
}
