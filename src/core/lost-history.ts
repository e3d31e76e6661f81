/**
 * Going on with a database that lacks commands which its cluster had: an operator gives them up, where no newer database is left.
 *
 * 1. Lives that the commands began, and whose WAL is there, are registered again, as behind a restore.
 * 2. The registration of this node comes with ids above all that the commands can have given out, in one row of the log; so does each of those.
 * 3. A marker of the log as it is now takes the place of those that name the lost commands, which go last. So the database that was
 *    given up is refused from then on.
 *
 * Until the last of these markers is gone a start is refused that does not give them up as well, and every step can be repeated.
 * Nothing is recovered or served before.
 */
import { findLostMarkers } from "../engine/gc/lost-markers.ts";
import { listMarkers, markerKey } from "../engine/gc/markers.ts";
import { decodeWalEntries } from "../engine/wal/entry.ts";
import { decodeSegment, describeSegment } from "../engine/wal/segment-format.ts";
import type { WalStore } from "../engine/wal/wal-store.ts";
import { isPicoError, PicoError } from "../lib/errors.ts";
import type { Command } from "../metadata/commands/command.ts";
import { compareObjects } from "../restore/objects.ts";
import { raiseIds } from "../restore/registrations.ts";
import type { NodeUnits } from "./components.ts";

/**
 * What goes with the registration, so that no id is given out again: the ids that it comes with itself may have been. Tells of data objects
 * that are gone: since the state that the database has they were merged into others, which it does not know.
 */
export async function idsBehindLostHistory({ wal, metadata, store, settings, log }: NodeUnits): Promise<readonly Command[]> {
  const { clusterId } = settings;
  const { objectIdMax, losses } = await compareObjects({ store, clusterId, onProgress: () => undefined }, { metadata });
  for (const lost of losses) log.error("data objects that the database names are gone, and the records in them cannot be read", { lost });
  return [raiseIds(metadata, { streamIdMax: await highestStreamId(wal), objectIdMax }), { type: "reserve_ids" }];
}

/** Of the streams in any WAL that is here. What cannot be read is the recovery's to judge. */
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

/** Rejects as the stores do: to be called again then. */
export async function replaceLostMarkers({ metadata, removalGate, store, settings: { clusterId } }: NodeUnits): Promise<void> {
  const indexes = await listMarkers(store, clusterId);
  // A marker is created once: ours goes to an index where none of the lost history stands.
  while (indexes.includes(metadata.view.appliedIndex)) {
    await metadata.propose({ type: "raise_ids", nextStreamId: 0, nextObjectId: 0 }).outcome;
  }
  if (!(await removalGate.mark())) {
    throw new PicoError("unavailable", "the command log is not in its mirror yet", { retryAfterSeconds: 1 });
  }
  const { clusterIdentity } = metadata;
  const found = await findLostMarkers({ store, clusterId, clusterIdentity, metadata }, await listMarkers(store, clusterId));
  const lost = found.map(({ index }) => markerKey(clusterId, index));
  for (const outcome of lost.length === 0 ? [] : await store.delete(lost)) {
    if (outcome.deleted) continue;
    const { key, code, message } = outcome;
    throw new PicoError(
      "storage_failed",
      `${store.description} does not delete ${key}, which names commands that are given up: ${message}`,
      {
        key,
        code,
      },
    );
  }
}
