/**
 * Starts a node on a database that has lost commands, when no newer database exists and the operator accepts the loss.
 *
 * 1. Registrations that the lost commands created, and whose WAL still exists, are registered again, as in a restore.
 * 2. Each of those registrations, and this node's own, shares a log row with a command that raises the ids above any that the lost
 *    commands could have assigned.
 * 3. The lost commands are deleted from the mirror, if there is one.
 * 4. A marker for the current log is written, and then the markers of the lost commands are deleted. From then on, nodes refuse to
 *    start on the abandoned database.
 *
 * Until the last old marker is deleted, a node starts only with `--accept-missing`, and every step can be repeated. Nothing is
 * recovered or served before that.
 */
import { findLostMarkers } from "../../engine/gc/lost-markers.ts";
import { listMarkers, markerKey, unmirroredScope } from "../../engine/gc/markers.ts";
import { decodeWalEntries } from "../../engine/wal/entry.ts";
import { decodeSegment, describeSegment } from "../../engine/wal/segment-format.ts";
import type { WalStore } from "../../engine/wal/wal-store.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Command } from "../../metadata/commands/command.ts";
import { compareObjects } from "../ops/restore/objects.ts";
import { raiseIds } from "../ops/restore/registrations.ts";
import type { NodeContext } from "./components.ts";

/**
 * Returns the commands to apply together with the registration so that no id is reused; the ids that the registration itself
 * reserves may already have been used. Also logs missing data objects, which were merged into objects that this database does
 * not know.
 */
export async function skipPossiblyUsedIds({
  wal,
  metadata,
  store,
  settings,
  log,
}: Pick<NodeContext, "wal" | "metadata" | "store" | "settings" | "log">): Promise<readonly Command[]> {
  const { clusterId } = settings;
  const { objectIdMax, obstacles } = await compareObjects({ store, clusterId, onProgress: () => undefined }, { metadata });
  for (const { message: lost } of obstacles)
    log.error("data objects that the database references are missing; their records cannot be read", { lost });
  return [raiseIds(metadata, { streamIdMax: await highestStreamId(wal), objectIdMax }), { type: "reserve_ids" }];
}

/** Returns the highest stream id in any WAL in the store. Skips corrupt segments, which recovery deals with. */
async function highestStreamId(wal: WalStore): Promise<number> {
  let highest = 0;
  for (const registration of await wal.registrations()) {
    for (const number of await wal.list(registration, 0)) {
      const bytes = await wal.read(registration, number);
      if (bytes === null) continue;
      try {
        const { body } = decodeSegment(bytes, registration, number);
        for (const { streamId } of decodeWalEntries(body, describeSegment(registration, number))) highest = Math.max(highest, streamId);
      } catch (error) {
        if (!isPicoError(error, "corrupt")) throw error;
      }
    }
  }
  return highest;
}

/** Store errors are rethrown; the caller retries. */
export async function replaceLostMarkers({
  metadata,
  deleteGuard,
  store,
  settings: { clusterId },
}: Pick<NodeContext, "metadata" | "deleteGuard" | "store" | "settings">): Promise<void> {
  const indexes = await listMarkers(store, clusterId);
  // A marker cannot be overwritten, so advance the log to an index that has no marker from the lost history.
  while (indexes.includes(metadata.view.appliedIndex)) {
    await metadata.propose({ type: "raise_ids", nextStreamId: 0, nextObjectId: 0 }).outcome;
  }
  if (!(await deleteGuard.mark())) {
    throw new PicoError("unavailable", "the command log has not been mirrored yet", { retryAfterSeconds: 1 });
  }
  await deleteLostMarkers({ metadata, store }, clusterId);
  if (deleteGuard.unmirrored !== null) await deleteLostMarkers({ metadata, store }, unmirroredScope(clusterId));
}

async function deleteLostMarkers({ metadata, store }: Pick<NodeContext, "metadata" | "store">, clusterId: string): Promise<void> {
  const { clusterIdentity } = metadata;
  const found = await findLostMarkers({ store, clusterId, clusterIdentity, metadata }, await listMarkers(store, clusterId));
  const lost = found.map(({ index }) => markerKey(clusterId, index));
  for (const outcome of lost.length === 0 ? [] : await store.delete(lost)) {
    if (outcome.deleted) continue;
    const { key, code, message } = outcome;
    throw new PicoError("storage_failed", `failed to delete ${key}, a marker of the lost commands, from ${store.description}: ${message}`, {
      key,
      code,
    });
  }
}
