/** Reads and verifies a mirrored snapshot. */

import type { SnapshotRow } from "../../io/sql/sql-store.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { PicoError } from "../../lib/errors.ts";
import { RowSum } from "../state/state-hash.ts";
import { checksumOf, corruptObject, manifestKey, partKey } from "./object-format.ts";
import { decodeSnapshotManifest, decodeSnapshotPart, type SnapshotManifest } from "./snapshot-format.ts";

/** Decoded at once, the rows of a part would take several times its size. */
const PAGE_ROWS = 4096;

/** Returns null if there is no manifest. Throws `corrupt` or `incompatible`, and propagates store errors. */
export async function readSnapshotManifest(
  store: ObjectStore,
  clusterId: string,
  index: number,
): Promise<(SnapshotManifest & { readonly clusterIdentity: string }) | null> {
  const bytes = await store.read(manifestKey(clusterId, index));
  return bytes === null ? null : decodeSnapshotManifest(bytes, clusterId, index);
}

/**
 * Yields pages of rows, holding one part in memory at a time. Throws `corrupt` if a part is missing or corrupt, or, after the last
 * part, if the rows do not match the manifest's count and sum. The caller must then discard everything yielded.
 */
export async function* mirroredRows(
  store: ObjectStore,
  clusterId: string,
  manifest: SnapshotManifest,
): AsyncGenerator<readonly SnapshotRow[]> {
  const { head, parts } = manifest;
  const sum = new RowSum();
  for (const [part, { bytes, checksum }] of parts.entries()) {
    const key = partKey(clusterId, head.index, part);
    const found = await store.read(key);
    if (found === null) throw new PicoError("corrupt", `${key} is listed in its manifest but missing`, { where: key });
    if (found.length !== bytes || checksumOf(found) !== checksum) throw corruptObject(key, "it does not match its manifest");
    let page: SnapshotRow[] = [];
    for (const row of decodeSnapshotPart(found, clusterId, head.index, part)) {
      sum.add(row.key, row.value);
      page.push(row);
      if (page.length < PAGE_ROWS) continue;
      yield page;
      page = [];
    }
    if (page.length > 0) yield page;
  }
  if (sum.rowCount === head.rowCount && sum.rowSum === head.rowSum) return;
  throw corruptObject(manifestKey(clusterId, head.index), `expected ${head.rowCount} rows, found ${sum.rowCount} with a different sum`);
}

/** Reads the whole snapshot back. Throws the same errors as `mirroredRows`, and `storage_failed` if the stored manifest differs. */
export async function verifyMirroredSnapshot(store: ObjectStore, clusterId: string, manifest: SnapshotManifest): Promise<void> {
  const { index, rowId, rowSum } = manifest.head;
  const stored = await readSnapshotManifest(store, clusterId, index);
  if (stored === null || stored.head.rowId !== rowId || stored.head.rowSum !== rowSum) {
    throw new PicoError("storage_failed", `${manifestKey(clusterId, index)} does not read back as it was written`, {});
  }
  for await (const _ of mirroredRows(store, clusterId, manifest)) {
    // Iterating performs the verification.
  }
}
