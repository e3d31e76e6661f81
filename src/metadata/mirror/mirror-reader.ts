/** Reads a mirror for a restore: lists its snapshots, and reads and verifies the log after one of them. */

import type { LogRow } from "../../io/sql/sql-store.ts";
import { listAll, type ObjectStore } from "../../io/storage/object-store.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { isPicoError } from "../../lib/errors.ts";
import { decodeLogChunk, type LogChunk } from "./chunk-format.ts";
import { logPrefix, parseLogKey, parseSnapshotKey, snapshotPrefix } from "./object-format.ts";

/** Mirror objects that a restore reads concurrently. */
const MIRROR_READS_MAX = 8;

interface MirroredChunk {
  readonly key: string;
  readonly first: number;
  readonly repair: number;
}

export interface MirrorContents {
  /** Indexes of the snapshots that have a manifest, newest first. */
  readonly snapshots: readonly number[];
  /** Sorted by first row, ascending. */
  readonly chunks: readonly MirroredChunk[];
}

export interface CorruptChunk {
  readonly first: number;
  readonly reason: string;
}

/** Where the contiguous part of the mirrored log ends. */
export interface MirroredLogEnd {
  /** Index of the last row delivered, or `from - 1` if there was none. */
  readonly lastIndex: number;
  /** The unreadable chunks. Other chunks may hold the same rows. */
  readonly corruptChunks: readonly CorruptChunk[];
  /** The first row after a gap, or null if the log simply ends at `lastIndex`. */
  readonly resumesAt: number | null;
}

export async function findMirror(store: ObjectStore, clusterId: string): Promise<MirrorContents> {
  const snapshots: number[] = [];
  for await (const { key } of listAll(store, snapshotPrefix(clusterId))) {
    const name = parseSnapshotKey(clusterId, key);
    if (name?.isManifest) snapshots.push(name.index);
  }
  const chunks: MirroredChunk[] = [];
  for await (const { key } of listAll(store, logPrefix(clusterId))) {
    const name = parseLogKey(clusterId, key);
    if (name !== null) chunks.push({ key, ...name });
  }
  snapshots.sort((left, right) => right - left);
  chunks.sort((left, right) => left.first - right.first || left.repair - right.repair);
  return { snapshots, chunks };
}

/**
 * Delivers the rows from index `from` onwards, in order and without gaps, a few thousand at a time. Chunks may overlap, which
 * is safe because rows are immutable. Throws `incompatible`, and propagates store errors.
 */
export async function readMirroredLog(
  store: ObjectStore,
  clusterId: string,
  chunks: readonly MirroredChunk[],
  from: number,
  onRows: (rows: readonly LogRow[], clusterIdentity: string) => Promise<void>,
): Promise<MirroredLogEnd> {
  const start = chunks.findLast(({ first }) => first <= from)?.first ?? from;
  const wanted = chunks.filter(({ first }) => first >= start);
  const corruptChunks: CorruptChunk[] = [];
  let next = from;
  for (let at = 0; at < wanted.length; at += MIRROR_READS_MAX) {
    const read = await mapConcurrently(wanted.slice(at, at + MIRROR_READS_MAX), MIRROR_READS_MAX, (chunk) =>
      readChunk(store, clusterId, chunk),
    );
    for (const chunk of read) {
      if ("reason" in chunk) {
        corruptChunks.push(chunk);
        continue;
      }
      const rows = chunk.rows.filter(({ index }) => index >= next);
      if (rows.length === 0) continue;
      if ((rows[0]?.index ?? 0) > next) return { lastIndex: next - 1, corruptChunks, resumesAt: rows[0]?.index ?? null };
      await onRows(rows, chunk.clusterIdentity);
      next += rows.length;
    }
  }
  return { lastIndex: next - 1, corruptChunks, resumesAt: null };
}

async function readChunk(
  store: ObjectStore,
  clusterId: string,
  { key, first }: MirroredChunk,
): Promise<(LogChunk & { readonly clusterIdentity: string }) | CorruptChunk> {
  const bytes = await store.read(key);
  if (bytes === null) return { first, reason: `${key} is listed but missing` };
  try {
    return decodeLogChunk(bytes, clusterId, first, key);
  } catch (error) {
    if (isPicoError(error, "corrupt")) return { first, reason: error.message };
    throw error;
  }
}
